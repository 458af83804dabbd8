//! The options that select an item's fields.

use std::collections::BTreeMap;

use cluster_sdk::ListLimit;

use super::{
    field::Port, path::Field, readiness::ReadyValues, selection::Selection, template::FieldTemplate,
};

/// How an item's fields map to a node. An unset option has the default that the config documents.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mapping {
    pub(crate) select: Option<Selection>,
    pub(crate) name: Option<FieldTemplate>,
    pub(crate) addresses: Option<Vec<Field>>,
    pub(crate) port: Option<Port>,
    pub(crate) attributes: Option<BTreeMap<String, Field>>,
    pub(crate) ready: Option<BTreeMap<Field, ReadyValues>>,
    /// Where to stop parsing, because the daemon would refuse the list.
    pub(crate) limit: ListLimit,
}
