//! The nodes that a daemon runs itself, and what an operator can do to them.

pub(crate) mod hold;
pub(crate) mod status;
pub(crate) mod update;
