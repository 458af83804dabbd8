//! What to ask the API server for: the kinds of objects, the selectors, and whether to poll.

use std::time::Duration;

use crate::{
    config::{KubernetesConfig, LookupMode},
    object::{ObjectKind, SERVICE_NAME},
};

/// Query of one topology.
#[derive(Debug, Clone)]
pub(crate) struct ObjectQuery {
    /// Kinds of objects, in the order of preference. If one kind is refused, the next one is used.
    pub(crate) kinds: &'static [ObjectKind],
    label_selector: Option<String>,
    /// Service that selects the objects if there is no label selector.
    service: Option<String>,
    field_selector: Option<String>,
    pub(crate) use_cached_resources: bool,
    pub(crate) poll: bool,
    pub(crate) polling_interval: Duration,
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
            label_selector: config.kubernetes_selector.clone(),
            service: config.kubernetes_service_name.clone(),
            field_selector: config.field_selector.clone(),
            use_cached_resources: config.kubernetes_use_cached_resources,
            poll: config.poll,
            polling_interval: config.polling_interval.get(),
            server,
        }
    }

    /// Returns the label selector and the field selector for a kind of object. EndpointSlices have a label
    /// with the name of their Service. Endpoints have no such label, but the name itself.
    pub(crate) fn selectors(&self, kind: ObjectKind) -> (Option<String>, Option<String>) {
        let (labels, name) = match (&self.label_selector, &self.service) {
            (None, Some(service)) if kind == ObjectKind::Endpoints => {
                (None, Some(format!("metadata.name={service}")))
            }
            (None, Some(service)) => (Some(format!("{SERVICE_NAME}={service}")), None),
            (labels, _) => (labels.clone(), None),
        };
        let fields: Vec<String> = name.into_iter().chain(self.field_selector.clone()).collect();
        (labels, (!fields.is_empty()).then(|| fields.join(",")))
    }
}
