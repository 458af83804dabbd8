//! A digest of the living members and their descriptions, with which two daemons notice that they disagree.
//!
//! News about a member can get lost, and comparing whole member lists would be too expensive. So each ack carries this
//! small digest instead. If two differ, [`Digest::differs_only_in`] can often name the member to probe.

use minicbor::{Decode, Encode};

/// Two sums over the living members, including the local node: of their versions, and of each version times its id. A
/// member's *version* is the hash of its description.
///
/// If two digests differ in one member, the differences identify that member. This is the sketch for 1-sparse
/// recovery in Cormode and Firmani, "A unifying framework for l0-sampling algorithms", modulo 2^64.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Digest {
    #[n(0)]
    versions: u64,
    #[n(1)]
    products: u64,
}

impl Digest {
    /// Replaces a member's version. A member that isn't alive has version 0.
    pub(crate) fn replace(&mut self, id: u64, old: u64, new: u64) {
        let change = new.wrapping_sub(old);
        self.versions = self.versions.wrapping_add(change);
        self.products = self.products.wrapping_add(change.wrapping_mul(id));
    }

    /// Given two unequal digests, returns whether this member is their only difference.
    pub(crate) fn differs_only_in(self, other: Self, id: u64) -> bool {
        let change = self.versions.wrapping_sub(other.versions);
        change.wrapping_mul(id) == self.products.wrapping_sub(other.products)
    }
}
