//! The options that filter members.

use clap::Args;
use cluster_client::{Client, Error as ClientError, FilterError, MemberFilter, Members};
use cluster_core::SERVICE_ATTRIBUTE;

// No doc comment here: it would replace the command's description.
#[derive(Debug, Default, Args)]
pub(super) struct FilterArgs {
    /// Only members in this state, or in one of several: up,leaving
    #[arg(long, value_name = "STATE")]
    pub(super) state: Vec<String>,
    /// Only the local node and the members of this topology
    #[arg(long, value_name = "NAME")]
    pub(super) topology: Option<String>,
    /// Only the instances of this service
    #[arg(long, value_name = "NAME")]
    pub(super) service: Option<String>,
    /// Only members with this attribute; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) attribute: Vec<String>,
}

impl FilterArgs {
    pub(super) fn parse(&self) -> Result<MemberFilter, FilterError> {
        let mut filter = MemberFilter::default();
        for (name, values) in [
            ("state", &*self.state),
            ("topology", self.topology.as_slice()),
            ("attribute", &self.attribute),
            ("service", self.service.as_slice()),
        ] {
            values.iter().try_for_each(|value| filter.add(name, value))?;
        }
        Ok(filter)
    }
}

/// Returns what a member list says about the daemon, such as whether it's isolated, without downloading the members.
pub(super) async fn overview(client: &Client) -> Result<Members, ClientError> {
    client.members_matching(&of_service("")).await
}

/// Returns the filter for a service's instances.
pub(super) fn of_service(name: &str) -> MemberFilter {
    let mut filter = MemberFilter::default();
    filter.attributes.push((SERVICE_ATTRIBUTE.to_owned(), name.to_owned()));
    filter
}
