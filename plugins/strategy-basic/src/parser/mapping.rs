//! Options that select the fields of an item.

use std::collections::BTreeMap;

use super::{
    field::{Field, Port},
    path::Selection,
    readiness::ReadyValues,
    template::FieldTemplate,
};

/// Mapping of the fields of an item to a node. A missing option has the default of the config.
#[derive(Debug, Clone, Default)]
pub(crate) struct Mapping {
    pub(crate) select: Option<Selection>,
    pub(crate) name: Option<FieldTemplate>,
    pub(crate) addresses: Option<Vec<Field>>,
    pub(crate) port: Option<Port>,
    pub(crate) attributes: Option<BTreeMap<String, Field>>,
    pub(crate) ready: Option<BTreeMap<Field, ReadyValues>>,
}
