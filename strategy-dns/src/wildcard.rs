//! Test for a wildcard (RFC 4592). A wildcard answers for each name that does not exist, and so for the name of
//! the nodes as soon as its records are deleted.

use hickory_resolver::proto::rr::{Name, RecordType};

use crate::resolver::{Lookup, Resolver};

/// Maximum number of invented names in one test. A load balancer answers each name with some of its addresses.
/// With one of four addresses in each answer, one test in 10,000 misses an address.
const INVENTED_NAMES_MAX: usize = 32;

/// Where the records of a name come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Own,
    Wildcard,
    /// The lookup of an invented name failed.
    Unknown,
}

/// Tests whether invented names next to `name` have all of its records. Without a wildcard, that takes one lookup.
pub(crate) async fn origin(
    resolver: &Resolver,
    name: &Name,
    lookup: &Lookup,
    kinds: &[RecordType],
) -> Origin {
    let mut unmatched: Vec<_> = lookup.records().collect();
    // The names differ, because a cache would repeat its answer.
    for number in 0..INVENTED_NAMES_MAX {
        let Ok(invented) = name.base_name().prepend_label(format!("cluster-host-wildcard-test-{number}"))
        else {
            break;
        };
        let other = resolver.lookup_absolute(&invented, kinds).await;
        unmatched.retain(|record| other.records().all(|it| it != *record));
        if unmatched.is_empty() {
            return Origin::Wildcard;
        }
        if other.has_failed() {
            return Origin::Unknown;
        }
        if other.name.is_none() {
            break;
        }
    }
    Origin::Own
}
