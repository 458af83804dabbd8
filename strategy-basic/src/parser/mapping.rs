//! Options that select the fields of an item.

use std::collections::BTreeMap;

use cluster_sdk::NameTemplate;

use super::{
    field::{Field, Pointer, Port},
    readiness::ReadyValues,
};

/// Mapping of the fields of an item to a node. A missing option has the default of the config.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mapping {
    pub(crate) pointer: Option<Pointer>,
    pub(crate) name: Option<NameTemplate>,
    pub(crate) addresses: Option<Vec<Field>>,
    pub(crate) port: Option<Port>,
    pub(crate) attributes: Option<BTreeMap<String, Field>>,
    pub(crate) ready: Option<BTreeMap<String, ReadyValues>>,
}
