//! Decides which services run, and with which options, if they can't all have what they ask for.
//!
//! Two nodes can't share a name, and two instances of one service can't share an address and port, since a drain of one would
//! leave the other serving there. Whoever has a name, an address or one of the places keeps it.

use std::collections::BTreeMap;

use cluster_core::NodeName;
use cluster_sdk::config::ConfigError;
use libcluster_engine::limits::SERVICES_MAX;

use crate::config::NodeConfig;

/// A service that asks for a place.
#[derive(Debug)]
pub(super) struct Applicant<'a> {
    /// The name of its table or file.
    pub(super) name: &'a str,
    pub(super) seniority: Seniority,
    /// Its current options, unless they have errors.
    pub(super) wanted: Option<&'a NodeConfig>,
    /// The options that it has run with.
    pub(super) last_good: Option<&'a NodeConfig>,
}

/// Who goes first, if all else is equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Seniority {
    Running,
    /// It ran before the daemon restarted.
    Saved,
    NewTable,
    NewFile,
}

/// What has become of an applicant.
#[derive(Debug, Clone, Default)]
pub(super) struct Admission {
    /// The options that it runs with, if it runs.
    pub(super) options: Option<Options>,
    /// What keeps it from having the ones that it wants, apart from their own errors.
    pub(super) clash: Option<ConfigError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Options {
    Wanted,
    LastGood,
}

/// Something that only one node can have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Name(NodeName),
    Endpoint { service: String, host: String, port: u16 },
}

/// The claims that have been granted, each with its service's name, or `None` for `[node]`.
#[derive(Debug, Default)]
struct Granted<'a> {
    claims: BTreeMap<Claim, Option<&'a str>>,
    services: usize,
}

/// Returns each applicant's admission. The daemon can't run without its `own` node, so that always wins.
pub(super) fn admit(own: Option<&NodeConfig>, applicants: &[Applicant<'_>]) -> Vec<Admission> {
    let mut entries = Vec::from_iter(applicants.iter().map(|applicant| (applicant, Admission::default())));

    // Two services may swap their ports, so one that changes lets go of what it had. If it's refused, it needs that back from
    // whoever has taken it since, and so we start over.
    while !try_admit(own, &mut entries) {}
    entries.into_iter().map(|(_, admission)| admission).collect()
}

/// Goes through the applicants once. Returns `false` as soon as a running one is refused a change.
fn try_admit(own: Option<&NodeConfig>, entries: &mut [(&Applicant<'_>, Admission)]) -> bool {
    let mut granted = Granted::default();
    if let Some(own) = own {
        granted.add(None, own);
    }

    let mut queue = Vec::from_iter(entries);
    queue.sort_by_cached_key(|(applicant, admission)| {
        (admission.clash.is_none() && applicant.claims_more(), applicant.seniority)
    });
    for (applicant, admission) in queue {
        admission.options = None;
        if let Some(wanted) = applicant.wanted
            && admission.clash.is_none()
        {
            match granted.admit(applicant.name, wanted) {
                Ok(()) => admission.options = Some(Options::Wanted),
                Err(clash) => admission.clash = Some(clash),
            }
            if admission.options.is_some() {
                continue;
            }
            if applicant.last_good.is_some() {
                return false;
            }
        }

        if let Some(last_good) = applicant.last_good {
            match granted.admit(applicant.name, last_good) {
                Ok(()) => admission.options = Some(Options::LastGood),
                Err(clash) => admission.clash = Some(clash),
            }
        }
    }
    true
}

impl Applicant<'_> {
    /// Whether it asks for anything that it doesn't have.
    fn claims_more(&self) -> bool {
        let Some(last_good) = self.last_good else { return true };
        let had = claims(last_good);
        self.wanted.is_some_and(|wanted| claims(wanted).iter().any(|claim| !had.contains(claim)))
    }
}

impl<'a> Granted<'a> {
    fn add(&mut self, name: Option<&'a str>, node: &NodeConfig) {
        self.claims.extend(claims(node).into_iter().map(|claim| (claim, name)));
    }

    /// Grants all of a service's claims, or returns why it can't run next to the earlier nodes.
    fn admit(&mut self, name: &'a str, service: &NodeConfig) -> Result<(), ConfigError> {
        if self.services >= SERVICES_MAX {
            return Err(too_many_services(""));
        }
        for claim in claims(service) {
            let Some(other) = self.claims.get(&claim) else { continue };
            let other = other.map_or_else(|| "[node]".to_owned(), |name| format!("the service {name}"));
            let error = match claim {
                Claim::Name(name) => ConfigError::new("node.name", format!("{other} is named {name} too")),
                Claim::Endpoint { .. } => ConfigError::new("node.port", format!("{other} has the same port")),
            };
            return Err(error.with_help("give each instance its own"));
        }

        self.add(Some(name), service);
        self.services += 1;
        Ok(())
    }
}

/// Returns the error for services beyond the limit. The `consequence` continues its sentence.
pub(super) fn too_many_services(consequence: &str) -> ConfigError {
    ConfigError::new("node", format!("a daemon runs at most {SERVICES_MAX} services{consequence}"))
        .with_help("remove some")
}

fn claims(node: &NodeConfig) -> Vec<Claim> {
    let service = node.service_name();
    let endpoints =
        node.endpoints().map(|(host, port)| Claim::Endpoint { service: service.clone(), host, port });
    [Claim::Name(node.name.clone())].into_iter().chain(endpoints).collect()
}
