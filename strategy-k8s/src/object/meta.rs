//! Object metadata without the fields we don't use. `managedFields` alone makes up a third of a list.

use std::collections::BTreeMap;

use kube::core::ObjectMeta;
use serde::{Deserialize, Deserializer, de::IgnoredAny};

/// The annotation that marks truncated Endpoints.
pub(super) const OVER_CAPACITY: &str = "endpoints.kubernetes.io/over-capacity";

/// Metadata of an object.
#[derive(Debug, Clone, Default)]
pub(crate) struct Meta {
    pub(crate) object: ObjectMeta,
    /// Whether the object is being deleted.
    pub(crate) is_terminating: bool,
}

impl<'de> Deserialize<'de> for Meta {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct RawMeta {
            name: Option<String>,
            namespace: Option<String>,
            uid: Option<String>,
            resource_version: Option<String>,
            labels: Option<BTreeMap<String, String>>,
            annotations: Option<BTreeMap<String, String>>,
            deletion_timestamp: Option<IgnoredAny>,
        }

        let raw = RawMeta::deserialize(deserializer)?;
        let annotations = raw.annotations.map(|mut annotations| {
            annotations.retain(|key, _| key == OVER_CAPACITY);
            annotations
        });
        let object = ObjectMeta {
            name: raw.name,
            namespace: raw.namespace,
            uid: raw.uid,
            resource_version: raw.resource_version,
            labels: raw.labels,
            annotations: annotations.filter(|annotations| !annotations.is_empty()),
            ..ObjectMeta::default()
        };
        Ok(Self { object, is_terminating: raw.deletion_timestamp.is_some() })
    }
}
