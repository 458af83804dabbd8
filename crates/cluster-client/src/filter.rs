//! Filters members by state, topology and attributes.

use cluster_core::{Member, MemberState, SERVICE_ATTRIBUTE, TopologyName};

use crate::url::encode;

/// A set of conditions, all of which a member must meet. The default filter matches every member.
///
/// ```
/// use cluster_client::MemberFilter;
///
/// let mut filter = MemberFilter::default();
/// filter.add("state", "up,leaving")?;
/// filter.add("attribute", "role=api")?;
/// assert_eq!(filter.query(), "state=up&state=leaving&attribute=role%3Dapi");
/// assert!(filter.add("state", "running").is_err());
/// # Ok::<(), cluster_client::FilterError>(())
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberFilter {
    /// The member must be in one of these states. If empty, any state matches.
    pub states: Vec<MemberState>,
    /// Topologies that must report the member. The local node belongs to every topology.
    pub topologies: Vec<TopologyName>,
    /// Keys and values that the member must have.
    pub attributes: Vec<(String, String)>,
}

/// The error returned for an invalid condition. Its message says how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FilterError(String);

impl MemberFilter {
    /// Adds a condition written as a query parameter: `state=up,leaving`, `topology=NAME`, `service=NAME` or
    /// `attribute=KEY=VALUE`.
    ///
    /// # Errors
    /// Fails if the name is unknown or the value is malformed.
    pub fn add(&mut self, name: &str, value: &str) -> Result<(), FilterError> {
        let invalid = |fix: &str| FilterError(format!("{name} {value:?} is not valid; write {fix}"));
        match name {
            "state" => {
                for text in value.split(',') {
                    let states =
                        [MemberState::Up, MemberState::Down, MemberState::Leaving, MemberState::Discovered];
                    let state = states.into_iter().find(|state| state.as_str() == text);
                    self.states.push(state.ok_or_else(|| invalid("up, down, leaving or discovered"))?);
                }
            }
            "topology" => {
                self.topologies.push(value.parse().map_err(|_invalid| invalid("the name of a topology"))?);
            }
            "service" => self.attributes.push((SERVICE_ATTRIBUTE.to_owned(), value.to_owned())),
            "attribute" => {
                let (key, value) = value.split_once('=').ok_or_else(|| invalid("KEY=VALUE"))?;
                self.attributes.push((key.to_owned(), value.to_owned()));
            }
            _ => {
                return Err(FilterError(format!(
                    "unknown parameter {name:?}; write state, topology, service or attribute"
                )));
            }
        }
        Ok(())
    }

    /// Whether a member meets all conditions.
    #[must_use]
    pub fn matches(&self, member: &Member) -> bool {
        let is_in = |name: &TopologyName| {
            member.is_self || member.topologies.iter().any(|report| report.name == *name)
        };
        (self.states.is_empty() || self.states.contains(&member.state))
            && self.topologies.iter().all(is_in)
            && self.missing_attribute(member).is_none()
    }

    /// Returns the first required key and value that a member lacks. As in DNS, service names are case-insensitive.
    #[must_use]
    pub fn missing_attribute(&self, member: &Member) -> Option<&(String, String)> {
        self.attributes.iter().find(|(key, wanted)| !member.attributes.has(key, wanted))
    }

    /// Returns the query string for `GET /v1/members`, without the `?`.
    #[must_use]
    pub fn query(&self) -> String {
        let states = self.states.iter().map(|state| format!("state={state}"));
        let topologies = self.topologies.iter().map(|name| format!("topology={name}"));
        let attributes = self
            .attributes
            .iter()
            .map(|(key, value)| format!("attribute={}", encode(&format!("{key}={value}"))));
        states.chain(topologies).chain(attributes).collect::<Vec<_>>().join("&")
    }
}
