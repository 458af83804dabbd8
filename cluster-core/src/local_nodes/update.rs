//! Changes to the local node at run time, and their result.

use std::{collections::BTreeMap, sync::Arc};

#[cfg(feature = "schemars")]
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use typed_builder::TypedBuilder;

use crate::members::member::Member;

/// Request of `PATCH /v1/node`: changes of the local node, as in a JSON merge patch (RFC 7396).
///
/// The changes take precedence over the configuration. They survive a reload and a restart of the daemon, and
/// end when the machine reboots. A drain also ends when the application restarts. A hold ends only when it is cancelled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct NodeUpdate {
    /// Whether the node is draining. Other nodes show it as `leaving`, and its connections stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draining: Option<bool>,
    /// Holds this service for a reason, which all daemons show as the attribute `maintenance`. Null cancels that hold, and
    /// affects neither a drain nor the machine's hold.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub hold: Option<Option<String>>,
    /// Attributes to set. Null removes an attribute, and other attributes stay.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Option<String>>,
}

/// Response of `PATCH /v1/node`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, TypedBuilder)]
#[cfg_attr(feature = "schemars", derive(JsonSchema))]
#[non_exhaustive]
pub struct UpdatedNode {
    /// The local node after the change.
    pub member: Arc<Member>,
    /// Whether the failure detector or a strategy sends the change to the other nodes.
    pub announced: bool,
    /// Why the change hasn't reached the state directory. It has taken effect, but a crash of the daemon would undo it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[builder(default)]
    pub save_error: Option<String>,
}

impl NodeUpdate {
    /// Creates an update that starts or cancels a drain.
    #[must_use]
    pub fn draining(is_draining: bool) -> Self {
        Self { draining: Some(is_draining), ..Self::default() }
    }

    /// Creates an update that holds the service until it is [released](Self::release).
    #[must_use]
    pub fn hold(reason: &str) -> Self {
        Self { hold: Some(Some(reason.to_owned())), ..Self::default() }
    }

    /// Creates an update that cancels the service's hold.
    #[must_use]
    pub fn release() -> Self {
        Self { hold: Some(None), ..Self::default() }
    }

    /// Creates an update that sets attributes. `None` removes an attribute.
    #[must_use]
    pub fn attributes<S: Into<String>>(changes: impl IntoIterator<Item = (S, Option<S>)>) -> Self {
        let attributes = changes.into_iter().map(|(key, value)| (key.into(), value.map(Into::into)));
        Self { attributes: attributes.collect(), ..Self::default() }
    }
}

/// Tells a key that is null from one that is absent.
fn present<'de, T: Deserialize<'de>, D: serde::Deserializer<'de>>(value: D) -> Result<Option<T>, D::Error> {
    T::deserialize(value).map(Some)
}
