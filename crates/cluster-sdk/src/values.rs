//! Plain values that plugins, hosts and the `libcluster` library all use. They need no ABI and no runtime.

pub(crate) mod builders;
pub(crate) mod config_error;
pub(crate) mod export_kind;
pub(crate) mod jitter;
pub(crate) mod list_limit;
pub(crate) mod local;
pub(crate) mod properties;
pub(crate) mod report_error;
pub(crate) mod requests;
pub(crate) mod secret;
pub(crate) mod suggestion;
pub(crate) mod text;
