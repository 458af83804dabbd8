//! The members as clients see them: one member, all of them with their counts and indexes, and a snapshot of both.

pub(crate) mod census;
pub(crate) mod json;
pub(crate) mod map;
pub(crate) mod member;
pub(crate) mod name_set;
pub(crate) mod snapshot;
pub(crate) mod topology_status;
