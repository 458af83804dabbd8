//! Cluster for a scenario.

use serde_json::{Value, json};
use test_apiserver::ServiceAccount;

use crate::{real::Real, rest::Rest};

/// Namespace of the scenarios.
pub(crate) const NAMESPACE: &str = "demo";
/// User name of the strategy. A token in the file can belong to any user, also to a service account.
const USER: &str = "system:serviceaccount:demo:clusterer";
/// Tokens of the server, with their users.
pub(crate) const USERS: [(&str, &str); 3] = [("token-admin", "admin"), (TOKEN, USER), (NEXT_TOKEN, USER)];
/// First token of the strategy, and the one that replaces it.
pub(crate) const TOKEN: &str = "token-first";
pub(crate) const NEXT_TOKEN: &str = "token-second";

/// Server with an admin client.
pub(crate) struct Cluster {
    // Dropped before the server.
    rest: Rest,
    server: Real,
}

/// Permissions for one kind of object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Permissions {
    pub(crate) group: &'static str,
    pub(crate) resource: &'static str,
    pub(crate) verbs: &'static [&'static str],
}

/// Permissions that the strategy normally needs.
pub(crate) const SLICES: Permissions =
    Permissions::new("discovery.k8s.io", "endpointslices", &["list", "watch"]);
/// Permissions for the fallback to Endpoints.
pub(crate) const ENDPOINTS: Permissions = Permissions::new("", "endpoints", &["list", "watch"]);
/// Permissions for the lookup mode "pods".
pub(crate) const PODS: Permissions = Permissions::new("", "pods", &["list", "watch"]);

impl Permissions {
    pub(crate) const fn new(
        group: &'static str,
        resource: &'static str,
        verbs: &'static [&'static str],
    ) -> Self {
        Self { group, resource, verbs }
    }
}

impl Cluster {
    /// Creates a cluster with a namespace in which the strategy has no permissions.
    pub(crate) fn start() -> Self {
        let server = Real::start();
        let rest = Rest::new(&server.url(), &server.authority(), USERS[0].0);
        rest.wait_until_ready();
        let cluster = Self { rest, server };
        cluster.create_namespace(NAMESPACE);
        cluster
    }

    pub(crate) fn server(&self) -> &Real {
        &self.server
    }

    /// Starts the server again, and waits until it is ready.
    pub(crate) fn start_again(&self) {
        self.server.start_again();
        self.rest.wait_until_ready();
    }

    /// Creates the files of a service account with this token.
    pub(crate) fn account(&self, token: &str) -> ServiceAccount {
        ServiceAccount::with_ca(&self.server.authority(), NAMESPACE, token)
    }

    pub(crate) fn create_namespace(&self, name: &str) {
        self.apply(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    }

    /// Creates or replaces an object of any kind.
    pub(crate) fn apply(&self, object: impl Into<Value>) {
        self.rest.apply(&object.into());
    }

    /// Creates a pod, and sets its status with a second request, as a real server requires.
    pub(crate) fn create_pod(&self, pod: impl Into<Value>) {
        let mut pod = pod.into();
        let status = pod.as_object_mut().unwrap().remove("status").unwrap();
        self.rest.apply(&pod);
        self.patch_pod_status(pod["metadata"]["name"].as_str().unwrap(), &status);
    }

    pub(crate) fn pods(&self) -> Vec<Value> {
        self.rest.get(&format!("/api/v1/namespaces/{NAMESPACE}/pods"))["items"].as_array().unwrap().clone()
    }

    pub(crate) fn patch_pod_status(&self, name: &str, status: &Value) {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}/status");
        self.rest.patch(&path, &json!({ "status": status }));
    }

    /// Deletes a pod with a grace period. The pod stays, because no kubelet runs.
    pub(crate) fn terminate_pod(&self, name: &str) {
        self.rest.delete(&format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}?gracePeriodSeconds=600"));
    }

    /// Deletes a pod immediately.
    pub(crate) fn remove_pod(&self, name: &str) {
        self.rest.delete(&format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}?gracePeriodSeconds=0"));
    }

    pub(crate) fn delete_slice(&self, name: &str) {
        self.rest.delete(&format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices/{name}"));
    }

    /// Sets the permissions of the strategy in a namespace.
    pub(crate) fn grant(&self, namespace: &str, permissions: &[Permissions]) {
        self.grant_as("Role", Some(namespace), permissions);
    }

    /// Sets the permissions of the strategy in all namespaces.
    pub(crate) fn grant_everywhere(&self, permissions: &[Permissions]) {
        self.grant_as("ClusterRole", None, permissions);
    }

    fn grant_as(&self, kind: &str, namespace: Option<&str>, permissions: &[Permissions]) {
        const API: &str = "rbac.authorization.k8s.io";
        let rules: Vec<Value> = permissions
            .iter()
            .map(|permission| json!({"apiGroups": [permission.group], "resources": [permission.resource], "verbs": permission.verbs}))
            .collect();
        let metadata = json!({"name": "granted", "namespace": namespace});
        self.apply(json!({
            "apiVersion": format!("{API}/v1"), "kind": kind, "metadata": metadata, "rules": rules,
        }));
        self.apply(json!({
            "apiVersion": format!("{API}/v1"), "kind": format!("{kind}Binding"), "metadata": metadata,
            "roleRef": {"apiGroup": API, "kind": kind, "name": "granted"},
            "subjects": [{"kind": "ServiceAccount", "namespace": NAMESPACE, "name": "clusterer"}],
        }));
        self.wait_until_granted(namespace, permissions);
    }

    /// Waits until the permissions take effect. A real server watches its Roles, with a small delay.
    fn wait_until_granted(&self, namespace: Option<&str>, permissions: &[Permissions]) {
        let user = Rest::new(&self.server.url(), &self.server.authority(), TOKEN);
        let namespace = namespace.map(|name| format!("namespaces/{name}/")).unwrap_or_default();
        for permission in [SLICES, ENDPOINTS, PODS] {
            let root = if permission.group.is_empty() {
                "/api".to_owned()
            } else {
                format!("/apis/{}", permission.group)
            };
            for (verb, query) in [("list", "limit=1"), ("watch", "watch=true&timeoutSeconds=1")] {
                let is_granted = permissions
                    .iter()
                    .any(|granted| granted.resource == permission.resource && granted.verbs.contains(&verb));
                let path = format!("{root}/v1/{namespace}{}?{query}", permission.resource);
                user.wait_for_status(&path, if is_granted { 200 } else { 403 });
            }
        }
    }
}
