//! Combines the lookups from one round.

use std::{sync::Arc, time::Duration};

use cluster_sdk::{Completeness, Node, Reason, View};

use crate::{basename::Basename, error::LookupError, naming::Naming, resolver::Lookup};

/// The maximum number of reasons to report individually.
const REASONS_MAX: usize = 4;

/// One round's lookups, one per name.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    views: Vec<View>,
    has_failed: bool,
    reasons: Vec<Reason>,
    notes: Vec<Reason>,
    /// Seconds until the first answer expires.
    ttl: Option<u32>,
}

/// The result of a round.
#[derive(Debug)]
pub(crate) struct DiscoveryResult {
    /// One view per name. Empty if no name could be looked up.
    pub(crate) views: Vec<View>,
    pub(crate) reason: Option<Reason>,
    /// Errors that didn't affect the views.
    pub(crate) note: Option<Reason>,
    /// How long until the first answer expires. `None` after a failure.
    pub(crate) ttl: Option<Duration>,
}

impl Discovery {
    /// Adds the lookup for one name. If there are several queries, `part` says which one this is.
    pub(crate) fn add_lookup(
        &mut self,
        part: Option<&str>,
        lookup: &Lookup,
        naming: &Naming,
        basename: &Basename,
    ) {
        self.has_failed |= lookup.has_failed();
        self.reasons.extend(lookup.failures.iter().map(LookupError::reason));
        self.notes.extend(lookup.skipped.iter().map(|error| format!("skipped {error}").into()));
        self.notes.extend(lookup.doubt.iter().map(LookupError::reason));
        let mut nodes: Vec<Node> = Vec::new();
        for records in lookup.found.values() {
            self.ttl = Some(self.ttl.map_or(records.ttl, |least| least.min(records.ttl)));
            for data in &records.data {
                match naming.node(basename, data, &records.glue) {
                    Some(Ok(node)) => nodes.push(node),
                    Some(Err(error)) => self.reasons.push(error.to_string().into()),
                    None => {}
                }
            }
        }
        // Several records can lead to the same node: a pod has an SRV record for each of its ports.
        nodes.sort_by(|a, b| a.name().cmp(b.name()));
        nodes.dedup_by(|a, b| a.name() == b.name());
        let mut view = if lookup.has_failed() || lookup.is_partial {
            View::partial(nodes)
        } else {
            View::complete(nodes)
        };
        view.part = part.map(Arc::from);
        self.views.push(view);
    }

    /// Returns the result. If every lookup failed, it has no views.
    pub(crate) fn finish(mut self) -> DiscoveryResult {
        let ttl =
            if self.has_failed { None } else { self.ttl.map(|seconds| Duration::from_secs(seconds.into())) };
        let is_unknown = |view: &View| view.completeness == Completeness::Partial && view.nodes.is_empty();
        if self.has_failed && self.views.iter().all(is_unknown) {
            self.views.clear();
        }
        // Report unknown parts first, or their nodes could be missing from the other parts' reports. Empty parts go
        // last, so that restored nodes count as theirs and stay for `prune.hold`.
        self.views.sort_by_key(|view| (view.completeness == Completeness::Complete, view.nodes.is_empty()));
        DiscoveryResult {
            views: self.views,
            reason: join_reasons(self.reasons),
            note: join_reasons(self.notes),
            ttl,
        }
    }
}

/// Joins the distinct reasons.
fn join_reasons(reasons: Vec<Reason>) -> Option<Reason> {
    let mut different: Vec<Reason> = Vec::new();
    for reason in reasons {
        if !different.contains(&reason) {
            different.push(reason);
        }
    }
    let more = different.len().saturating_sub(REASONS_MAX);
    different.truncate(REASONS_MAX);
    if more > 0 {
        different.push(format!("and {more} more").into());
    }
    Reason::join(different)
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::rr::{Name, RData, RecordType, rdata::A};

    use super::*;
    use crate::{naming::IpFamily, response::Records};

    fn records(lasts: impl IntoIterator<Item = u8>, ttl: u32) -> Records {
        let data = lasts.into_iter().map(|last| RData::A(A::new(10, 0, 0, last))).collect();
        Records { data, ttl, ..Records::default() }
    }

    fn failure(name: &str) -> LookupError {
        LookupError::Servers {
            name: Name::from_ascii(name).unwrap(),
            kinds: vec![RecordType::A],
            errors: Vec::new(),
        }
    }

    fn no_such_name() -> LookupError {
        LookupError::NoSuchName { tried: Vec::new(), server: ([127, 0, 0, 1], 53).into(), found: None }
    }

    fn lookup(found: Vec<Records>, failures: Vec<LookupError>) -> Lookup {
        let found = IpFamily::Both.types().iter().copied().zip(found).collect();
        Lookup { found, failures, ..Lookup::default() }
    }

    fn outcome(lookups: &[(&str, Lookup)]) -> DiscoveryResult {
        let (naming, basename) = (Naming::addresses(&[], IpFamily::Both), "app".parse().unwrap());
        let mut discovery = Discovery::default();
        for (part, lookup) in lookups {
            discovery.add_lookup(
                Some(part).filter(|part| !part.is_empty()).copied(),
                lookup,
                &naming,
                &basename,
            );
        }
        discovery.finish()
    }

    /// Returns `a=12 b=3+`: the last parts of the addresses of each name, and `+` if there may be more.
    fn shown(outcome: &DiscoveryResult) -> String {
        let view = |view: &View| {
            let names = view.names();
            let lasts = names.iter().filter_map(|name| name.rsplit('.').next()).collect::<String>();
            let more = if view.completeness == Completeness::Partial { "+" } else { "" };
            format!("{}={lasts}{more}", view.part.as_deref().unwrap_or_default())
        };
        outcome.views.iter().map(view).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_name_is_complete_for_itself() {
        let known =
            [("a", lookup(vec![records([1, 2], 30)], vec![])), ("b", lookup(vec![records([2], 20)], vec![]))];
        let known = outcome(&known);
        assert_eq!(shown(&known), "a=12 b=2");
        assert_eq!((known.reason, known.ttl), (None, Some(Duration::from_secs(20))));

        let half =
            [("a", lookup(vec![records([1], 30)], vec![])), ("b", lookup(vec![], vec![failure("b.")]))];
        let half = outcome(&half);
        assert_eq!(shown(&half), "b=+ a=1");
        assert_eq!((half.reason, half.ttl), (Some("b. (A)".into()), None));
    }

    #[test]
    fn a_failure_is_not_an_answer() {
        let one_family = outcome(&[("", lookup(vec![records([1], 30)], vec![failure("a.")]))]);
        assert_eq!((shown(&one_family).as_str(), one_family.ttl), ("=1+", None));
        let none = outcome(&[("", lookup(vec![Records::default()], vec![failure("a.")]))]);
        assert_eq!((shown(&none).as_str(), none.ttl), ("", None));
        let many: Vec<_> =
            (0..7).map(|i| ("a", lookup(vec![], vec![failure(&format!("{}.", i % 6))]))).collect();
        assert!(outcome(&many).reason.unwrap().message().ends_with("3. (A); and 2 more"));
    }

    /// The next lookup follows at the usual interval.
    #[test]
    fn a_missing_name_and_missing_records_are_answers() {
        let empty = outcome(&[("", lookup(vec![Records::default(); 2], vec![]))]);
        assert_eq!((shown(&empty).as_str(), empty.ttl), ("=", Some(Duration::ZERO)));
        let gone = outcome(&[("", lookup(vec![Records::default(); 2], vec![no_such_name()]))]);
        assert_eq!((shown(&gone).as_str(), gone.ttl), ("=", Some(Duration::ZERO)));
        assert!(gone.reason.is_some());
    }
}
