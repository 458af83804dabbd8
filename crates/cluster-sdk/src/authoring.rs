//! What authors implement and call: the four traits, and the contexts through which they report to the host.

pub(crate) mod connector;
pub(crate) mod context;
pub(crate) mod diagnosis;
pub(crate) mod discover;
pub(crate) mod error_reason;
pub(crate) mod host_client;
pub(crate) mod list_limit;
pub(crate) mod parts;
pub(crate) mod registry;
pub(crate) mod strategy;
