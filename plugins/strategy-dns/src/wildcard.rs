//! Test for a wildcard (RFC 4592). A wildcard answers for each name that does not exist, and so for the name of
//! the nodes as soon as its records are deleted.

use std::collections::VecDeque;

use hickory_resolver::proto::rr::{Name, RData};

/// A load balancer answers each name with some of its addresses. With this number of invented names for each known
/// record, and one record in each answer, less than one test in 10,000 misses a record.
const NAMES_PER_RECORD: usize = 16;
/// Maximum number of invented names in one test.
const INVENTED_NAMES_MAX: usize = 256;
/// Maximum number of remembered records.
const RECORDS_MAX: usize = 256;

/// Records of invented names in earlier tests, the oldest first. With these records, a test detects a known wildcard
/// also if its own lookups fail.
#[derive(Debug, Default)]
pub(crate) struct Wildcard(VecDeque<RData>);

/// Source of the records of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Own,
    Wildcard,
    /// The lookup of an invented name failed.
    Unknown,
}

/// Returns names next to `name` that no zone is expected to have. They differ, because a cache would repeat its answer.
pub(crate) fn invented_names(name: &Name) -> impl Iterator<Item = Name> {
    (0..INVENTED_NAMES_MAX).map_while(|number| {
        name.base_name().prepend_label(format!("cluster-host-wildcard-test-{number}")).ok()
    })
}

impl Wildcard {
    /// Returns the number of invented names that a test needs to find all records.
    pub(crate) fn names_needed(&self) -> usize {
        NAMES_PER_RECORD * self.0.len()
    }

    pub(crate) fn has(&self, record: &RData) -> bool {
        self.0.contains(record)
    }

    pub(crate) fn remember(&mut self, record: &RData) {
        self.0.retain(|known| known != record);
        self.0.push_back(record.clone());
        if self.0.len() > RECORDS_MAX {
            self.0.pop_front();
        }
    }
}
