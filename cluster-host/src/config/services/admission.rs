//! Decides which services run, and with which options, if they can't all have what they ask for.
//!
//! Whoever has a name, an address or one of the places keeps it.

use cluster_core::LocalKey;
use cluster_sdk::config::ConfigError;
use libcluster_engine::{Claim, Claims, Clash};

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
    let mut granted = Claims::default();
    if let Some(own) = own {
        granted.add(&LocalKey::ANCHOR, claims(own));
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
            match grant(&mut granted, applicant.name, wanted) {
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
            match grant(&mut granted, applicant.name, last_good) {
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

fn grant(granted: &mut Claims, name: &str, service: &NodeConfig) -> Result<(), ConfigError> {
    granted.grant(&LocalKey::service(name), claims(service)).map_err(|clash| {
        let key = match clash {
            Clash::Full | Clash::Key(_) => "node",
            Clash::Name(..) => "node.name",
            Clash::Port(_) => "node.port",
        };
        ConfigError::new(key, clash.to_string()).with_help(clash.help())
    })
}

fn claims(node: &NodeConfig) -> Vec<Claim> {
    // The services that it finds make their own claims.
    if node.finder.is_some() {
        return Vec::new();
    }
    Claim::all(&node.name, &node.addresses, &node.attributes)
}
