//! What to ask the API server for: the kinds of objects, the selectors, and whether to poll.

use crate::{
    config::{KubernetesConfig, LookupMode},
    object::{ObjectKind, SERVICE_NAME},
};

/// Query of one topology.
#[derive(Debug, Clone)]
pub(crate) struct ObjectQuery {
    /// Kinds of objects, in the order of preference. If one kind is refused, the next one is used.
    pub(crate) kinds: &'static [ObjectKind],
    pub(crate) config: KubernetesConfig,
    /// URL of the API server, for messages.
    pub(crate) server: String,
}

impl ObjectQuery {
    pub(crate) fn new(config: &KubernetesConfig, server: String) -> Self {
        Self {
            kinds: match config.kubernetes_ip_lookup_mode {
                LookupMode::Endpoints | LookupMode::EndpointSlices => {
                    &[ObjectKind::EndpointSlices, ObjectKind::Endpoints]
                }
                LookupMode::Pods => &[ObjectKind::Pods],
            },
            config: config.clone(),
            server,
        }
    }

    /// Returns the label selector and the field selector for a kind of object. EndpointSlices have a label
    /// with the name of their Service. Endpoints have no such label, but the name itself.
    pub(crate) fn selectors(&self, kind: ObjectKind) -> (Option<String>, Option<String>) {
        let (labels, name) = match (&self.config.kubernetes_selector, &self.config.kubernetes_service_name) {
            (None, Some(service)) if kind == ObjectKind::Endpoints => {
                (None, Some(format!("metadata.name={service}")))
            }
            (None, Some(service)) => (Some(format!("{SERVICE_NAME}={service}")), None),
            (labels, _) => (labels.clone(), None),
        };
        let fields: Vec<String> = name.into_iter().chain(self.config.field_selector.clone()).collect();
        (labels, (!fields.is_empty()).then(|| fields.join(",")))
    }
}
