//! What to ask the API server for: the selectors, and whether to poll.

use crate::{
    config::KubernetesConfig,
    object::{Endpoints, Object as _, ObjectKind, SERVICE_NAME},
};

/// Query of one topology.
#[derive(Debug, Clone)]
pub(crate) struct ObjectQuery {
    pub(crate) config: KubernetesConfig,
    /// URL of the API server, for messages.
    pub(crate) server: String,
}

impl ObjectQuery {
    /// Returns the label selector and the field selector for a kind of object. EndpointSlices have a label
    /// with the name of their Service. Endpoints have no such label, but the name itself.
    pub(crate) fn selectors(&self, kind: ObjectKind) -> (Option<String>, Option<String>) {
        let (labels, name) = match (&self.config.kubernetes_selector, &self.config.kubernetes_service_name) {
            (None, Some(service)) if kind == Endpoints::KIND => {
                (None, Some(format!("metadata.name={service}")))
            }
            (None, Some(service)) => (Some(format!("{SERVICE_NAME}={service}")), None),
            (labels, _) => (labels.clone(), None),
        };
        let fields: Vec<String> = name.into_iter().chain(self.config.field_selector.clone()).collect();
        (labels, (!fields.is_empty()).then(|| fields.join(",")))
    }
}
