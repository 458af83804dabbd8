//! Builders for objects. Tests only set what is relevant; all other fields have realistic values.

use serde_json::{Value, json};

/// Maximum number of endpoints in a slice, as in a real cluster.
pub const SLICE_ENDPOINTS_MAX: usize = 100;

/// Creates an `EndpointSlice` without endpoints.
#[must_use]
pub fn slice(namespace: &str, name: &str) -> Slice {
    Slice(json!({
        "kind": "EndpointSlice", "apiVersion": "discovery.k8s.io/v1",
        "metadata": {
            "name": name, "namespace": namespace,
            "labels": {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"},
        },
        "addressType": "IPv4", "endpoints": [], "ports": [],
    }))
}

/// Creates an `Endpoints` object without addresses.
#[must_use]
pub fn endpoints(namespace: &str, name: &str) -> Endpoints {
    Endpoints(json!({
        "kind": "Endpoints", "apiVersion": "v1",
        "metadata": {"name": name, "namespace": namespace, "labels": {}}, "subsets": [],
    }))
}

/// Creates a `Pod` that is running and ready, without an address.
#[must_use]
pub fn pod(namespace: &str, name: &str) -> Pod {
    Pod(json!({
        "kind": "Pod", "apiVersion": "v1",
        "metadata": {"name": name, "namespace": namespace, "labels": {}},
        "spec": {"containers": [{"name": "app", "image": "registry.example/myapp:1.0.0"}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }))
}

/// Creates the slices of a Service with `count` ready endpoints. Each slice has up to [`SLICE_ENDPOINTS_MAX`]
/// endpoints.
#[must_use]
pub fn slices_of(namespace: &str, service: &str, count: usize) -> Vec<Slice> {
    let indices: Vec<usize> = (0..count).collect();
    let slices = indices.chunks(SLICE_ENDPOINTS_MAX).enumerate().map(|(number, indices)| {
        let slice = slice(namespace, &format!("{service}-{number:05}")).service(service).port("dist", 9_000);
        slice.endpoints(indices.iter().map(|index| nth_endpoint(service, *index)))
    });
    slices.collect()
}

/// Creates the endpoint number `index` of a Service. Each one has its own address and pod.
#[must_use]
pub fn nth_endpoint(service: &str, index: usize) -> Endpoint {
    Endpoint::ready(&nth_address(index))
        .pod(&format!("{service}-{index}"))
        .node(&format!("node-{}", index % 50))
        .zone(&format!("zone-{}", index % 3))
}

/// Returns the address number `index` in 10.0.0.0/8.
#[must_use]
pub fn nth_address(index: usize) -> String {
    format!("10.{}.{}.{}", index / 62_500, index / 250 % 250, index % 250 + 1)
}

/// An `EndpointSlice`.
#[derive(Debug, Clone, PartialEq)]
pub struct Slice(Value);

/// An `Endpoints` object.
#[derive(Debug, Clone, PartialEq)]
pub struct Endpoints(Value);

/// A `Pod`.
#[derive(Debug, Clone, PartialEq)]
pub struct Pod(Value);

/// An endpoint of a slice, or an address of an `Endpoints` object.
#[derive(Debug, Clone, PartialEq)]
pub struct Endpoint(Value);

impl Slice {
    /// Sets the Service of the slice.
    #[must_use]
    pub fn service(self, service: &str) -> Self {
        self.label("kubernetes.io/service-name", service)
    }

    /// Sets a label.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        set_label(&mut self.0, key, value);
        self
    }

    /// Sets `addressType` to `IPv6`.
    #[must_use]
    pub fn ipv6(mut self) -> Self {
        self.0["addressType"] = "IPv6".into();
        self
    }

    /// Adds a port.
    #[must_use]
    pub fn port(mut self, name: &str, port: u16) -> Self {
        push(&mut self.0["ports"], json!({"name": name, "port": port, "protocol": "TCP"}));
        self
    }

    /// Adds an endpoint.
    #[must_use]
    pub fn endpoint(mut self, mut endpoint: Endpoint) -> Self {
        set_namespace(&mut endpoint.0, &self.0["metadata"]["namespace"]);
        push(&mut self.0["endpoints"], endpoint.0);
        self
    }

    /// Adds endpoints.
    #[must_use]
    pub fn endpoints(self, endpoints: impl IntoIterator<Item = Endpoint>) -> Self {
        endpoints.into_iter().fold(self, Self::endpoint)
    }

    /// Returns the `Endpoints` that a real cluster has for the same Service: with its name and labels, but
    /// without the label `kubernetes.io/service-name`, and without the pods that terminate.
    #[must_use]
    pub fn to_endpoints(&self) -> Endpoints {
        let metadata = &self.0["metadata"];
        let mut labels = metadata["labels"].as_object().expect("the slice must have labels").clone();
        let service = labels.remove("kubernetes.io/service-name").expect("the slice must have a Service");
        labels.remove("endpointslice.kubernetes.io/managed-by");
        labels.insert("endpoints.kubernetes.io/managed-by".to_owned(), "endpoint-controller".into());
        let with = |ready: bool| {
            let endpoints = self.0["endpoints"].as_array().into_iter().flatten();
            let mut endpoints: Vec<_> = endpoints
                .filter(|endpoint| endpoint["conditions"]["ready"] == ready)
                .filter(|endpoint| ready || endpoint["conditions"]["terminating"] != true)
                .map(|endpoint| Endpoint(endpoint.clone()))
                .collect();
            endpoints.sort_by_key(|endpoint| endpoint.0["addresses"][0].to_string());
            endpoints
        };
        let mut endpoints = endpoints(
            metadata["namespace"].as_str().unwrap_or_default(),
            service.as_str().unwrap_or_default(),
        );
        endpoints.0["metadata"]["labels"] = labels.into();
        let (ready, not_ready) = (with(true), with(false));
        if ready.is_empty() && not_ready.is_empty() { endpoints } else { endpoints.subset(ready, not_ready) }
    }
}

impl From<Value> for Slice {
    fn from(value: Value) -> Self {
        Self(value)
    }
}

impl From<Slice> for Value {
    fn from(Slice(value): Slice) -> Self {
        value
    }
}

impl Endpoint {
    /// Creates an endpoint that is ready.
    #[must_use]
    pub fn ready(address: &str) -> Self {
        Self::with(address, &json!({"ready": true, "serving": true, "terminating": false}))
    }

    /// Creates an endpoint that is not ready.
    #[must_use]
    pub fn not_ready(address: &str) -> Self {
        Self::with(address, &json!({"ready": false, "serving": false, "terminating": false}))
    }

    /// Creates an endpoint that terminates, but still serves requests.
    #[must_use]
    pub fn terminating(address: &str) -> Self {
        Self::with(address, &json!({"ready": false, "serving": true, "terminating": true}))
    }

    /// Creates an endpoint that terminates, and no longer serves requests.
    #[must_use]
    pub fn ending(address: &str) -> Self {
        Self::with(address, &json!({"ready": false, "serving": false, "terminating": true}))
    }

    fn with(address: &str, conditions: &Value) -> Self {
        Self(json!({"addresses": [address], "conditions": conditions}))
    }

    /// Sets the pod of the endpoint.
    #[must_use]
    pub fn pod(mut self, name: &str) -> Self {
        self.0["targetRef"] = json!({"kind": "Pod", "name": name});
        self
    }

    /// Sets the cluster node of the endpoint.
    #[must_use]
    pub fn node(self, name: &str) -> Self {
        self.field("nodeName", name)
    }

    /// Sets the zone of the endpoint.
    #[must_use]
    pub fn zone(self, zone: &str) -> Self {
        self.field("zone", zone)
    }

    /// Sets any field.
    #[must_use]
    pub fn field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0[name] = value.into();
        self
    }

    /// Returns the form of an address in an `Endpoints` object: one address, without conditions and zone.
    fn into_address(mut self, namespace: &Value) -> Value {
        set_namespace(&mut self.0, namespace);
        let mut address = json!({"ip": self.0["addresses"][0]});
        for field in ["hostname", "nodeName", "targetRef"] {
            if let Some(value) = self.0.get(field) {
                address[field] = value.clone();
            }
        }
        address
    }
}

impl Endpoints {
    /// Sets a label.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        set_label(&mut self.0, key, value);
        self
    }

    /// Adds a subset with these ready and not ready addresses.
    #[must_use]
    pub fn subset(
        mut self,
        ready: impl IntoIterator<Item = Endpoint>,
        not_ready: impl IntoIterator<Item = Endpoint>,
    ) -> Self {
        let namespace = self.0["metadata"]["namespace"].clone();
        let mut subset = json!({"ports": [{"name": "dist", "port": 9_000, "protocol": "TCP"}]});
        let ready: Vec<Value> = ready.into_iter().map(|one| one.into_address(&namespace)).collect();
        let not_ready: Vec<Value> = not_ready.into_iter().map(|one| one.into_address(&namespace)).collect();
        // A real server omits empty lists.
        for (field, addresses) in [("addresses", ready), ("notReadyAddresses", not_ready)] {
            if !addresses.is_empty() {
                subset[field] = addresses.into();
            }
        }
        push(&mut self.0["subsets"], subset);
        self
    }
}

impl From<Endpoints> for Value {
    fn from(Endpoints(value): Endpoints) -> Self {
        value
    }
}

impl Pod {
    /// Sets a label.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        set_label(&mut self.0, key, value);
        self
    }

    /// Adds an address. The first one is also the main address.
    #[must_use]
    pub fn ip(mut self, ip: &str) -> Self {
        let status = &mut self.0["status"];
        if status["podIP"].is_null() {
            status["podIP"] = ip.into();
        }
        push(&mut status["podIPs"], json!({"ip": ip}));
        self
    }

    /// Sets the phase: `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    #[must_use]
    pub fn phase(mut self, phase: &str) -> Self {
        self.0["status"]["phase"] = phase.into();
        self
    }

    /// Makes the pod not ready.
    #[must_use]
    pub fn not_ready(mut self) -> Self {
        self.0["status"]["conditions"] = json!([{"type": "Ready", "status": "False"}]);
        self
    }

    /// Sets the cluster node of the pod.
    #[must_use]
    pub fn node(mut self, name: &str) -> Self {
        self.0["spec"]["nodeName"] = name.into();
        self
    }
}

impl From<Pod> for Value {
    fn from(Pod(value): Pod) -> Self {
        value
    }
}

fn set_label(object: &mut Value, key: &str, value: &str) {
    object["metadata"]["labels"][key] = value.into();
}

/// Sets the namespace of an endpoint's pod.
fn set_namespace(endpoint: &mut Value, namespace: &Value) {
    if let Some(target) = endpoint.get_mut("targetRef") {
        target["namespace"] = namespace.clone();
    }
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = vec![item].into(),
    }
}
