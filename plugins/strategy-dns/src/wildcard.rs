//! Detects wildcards (RFC 4592). A wildcard answers for every name that doesn't exist, which includes the nodes' name
//! as soon as its records are deleted.
//!
//! The test compares a name's records with those of made-up names in the same zone, so it has limits. It treats a name as
//! missing if its own records are the same as the wildcard's, and it can miss a wildcard that rotates through more than
//! 16 addresses. The targets of SRV records aren't tested.

use std::collections::VecDeque;

use hickory_resolver::proto::rr::{Name, RData};

/// A load balancer answers each name with only some of its addresses. With this many made-up names per known record,
/// and one record per answer, fewer than one test in 10,000 misses a record.
const NAMES_PER_RECORD: usize = 16;
/// The maximum number of made-up names per test.
const INVENTED_NAMES_MAX: usize = 256;
/// The maximum number of records to remember.
const RECORDS_MAX: usize = 256;

/// The records that made-up names returned in earlier tests, oldest first. They let a test recognize a known wildcard
/// even if its own lookups fail.
#[derive(Debug, Default)]
pub(crate) struct Wildcard(VecDeque<RData>);

/// Where a name's records come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Own,
    Wildcard,
    /// Looking up a made-up name failed.
    Unknown,
}

/// Returns siblings of `name` that no zone should have. They all differ, because a cache would repeat its answer.
pub(crate) fn invented_names(name: &Name) -> impl Iterator<Item = Name> {
    (0..INVENTED_NAMES_MAX).map_while(|number| {
        name.base_name().prepend_label(format!("cluster-host-wildcard-test-{number}")).ok()
    })
}

impl Wildcard {
    /// Returns how many made-up names a test needs to find all records.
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
