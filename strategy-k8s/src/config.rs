//! Options of the `kubernetes` strategy.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
};

use cluster_sdk::{
    ConfigDuration, ConfigError,
    config::{OneOrMany, one_or_many},
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, de},
};

/// Maximum number of namespaces in one topology.
pub const NAMESPACES_MAX: usize = 64;
/// Directory of the service account in a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Faster polling would burden the API server. A watch is faster anyway.
const POLLING_INTERVAL_MIN: ConfigDuration = ConfigDuration::from_millis(500);

/// Options of the `kubernetes` strategy, which finds pods with the Kubernetes API. A label selector selects
/// EndpointSlices of Services, or pods. The API server is watched, so a change arrives within milliseconds;
/// libcluster polls. The options `kubernetes_…`, `mode` and `polling_interval` are those of libcluster, and
/// give nodes the same names.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", deny_unknown_fields)]
#[schemars(crate = "cluster_sdk::schemars")]
pub struct KubernetesConfig {
    /// Part of the node names before the `@`. For example, "myapp" gives `myapp@10.1.2.3`. Required unless
    /// `[node]` has a `service`, which is then the default.
    pub kubernetes_node_basename: String,
    /// Label selector for EndpointSlices, which have the labels of their Service, or for pods if
    /// `kubernetes_ip_lookup_mode` is "pods". Required unless `kubernetes_service_name` is set, which then
    /// selects the EndpointSlices of that Service. Example: "app=myapp,tier in (web,api)".
    pub kubernetes_selector: Option<String>,
    /// Namespace, or list of up to 64 namespaces. "*" selects all namespaces, and requires a ClusterRole.
    /// Default: the namespace of the service account or of the kubeconfig's context. libcluster supports one
    /// namespace.
    #[schemars(with = "Option<OneOrMany<String>>")]
    pub kubernetes_namespace: Option<Namespaces>,
    /// Name of the headless Service that gives the pods their host names. Required if `mode` is "hostname":
    /// the name is part of the node names.
    pub kubernetes_service_name: Option<String>,
    /// Directory with the files `token`, `ca.crt` and `namespace` of the service account. The token is read
    /// again for each request. Default "/var/run/secrets/kubernetes.io/serviceaccount".
    #[serde(default = "service_account")]
    pub kubernetes_service_account_path: PathBuf,
    /// Address of the API server, for example `kubernetes.default.svc`, `10.0.0.1:6443` or
    /// `https://api.example:6443`. As in libcluster, the cluster domain is appended to a name without a port,
    /// unless the name ends with the domain or with a dot. Default: the environment variables
    /// `KUBERNETES_SERVICE_HOST` and `KUBERNETES_SERVICE_PORT`, which each pod has, otherwise
    /// "kubernetes.default.svc".
    pub kubernetes_master: Option<String>,
    /// Name of the cluster. The cluster domain is this name followed by ".local". Default "cluster". The
    /// environment variable `CLUSTER_DOMAIN` has priority, also in node names, where libcluster ignores it.
    pub kubernetes_cluster_name: Option<String>,
    /// Source of the addresses: "endpoints" for Services, or "pods". With "endpoints", EndpointSlices are
    /// read, or Endpoints if the API server refuses EndpointSlices. `endpoint_slices` has the same effect.
    /// Default "endpoints".
    #[serde(default)]
    pub kubernetes_ip_lookup_mode: LookupMode,
    /// Whether the API server may return the first list from its cache. This is cheaper, but the list may be
    /// older. Default false.
    #[serde(default)]
    pub kubernetes_use_cached_resources: bool,
    /// Part of the node names after the `@`: "ip", "dns" (`10-1-2-3.NAMESPACE.pod.cluster.local`) or
    /// "hostname" (`HOSTNAME.SERVICE.NAMESPACE.svc.cluster.local`, for a StatefulSet). With "hostname", pods
    /// without a host name are ignored. Default "ip".
    #[serde(default)]
    pub mode: Mode,
    /// Time between two lists if the strategy polls: with `poll`, or if it may list but not watch. Default
    /// "5s", at least "500ms".
    #[serde(default = "polling_interval")]
    pub polling_interval: ConfigDuration,

    /// Whether to poll like libcluster instead of watching. Default false. Not in libcluster.
    #[serde(default)]
    pub poll: bool,
    /// Pods to include: "ready" (the Service publishes them as ready), "serving" (they pass their readiness
    /// probe) or "all". A pod that terminates is leaving while it serves, and with "all" until it is deleted.
    /// Default "ready". If `kubernetes_ip_lookup_mode` is "pods", the default is "all" as in libcluster, but
    /// without pods that have ended.
    pub include: Option<Include>,
    /// IP family of the address if a pod has both: "ipv4" or "ipv6". Default with "pods": the primary address
    /// of each pod, as in libcluster. Default with Services: the family of the address in the name of the
    /// local node, or of `pod_ip`, or of `KUBERNETES_SERVICE_HOST`, otherwise "ipv4". Not in libcluster.
    pub prefer: Option<IpFamily>,
    /// Field selector, for example "metadata.name=myapp-abc", or "spec.nodeName!=node-7" for pods. Not in
    /// libcluster.
    pub field_selector: Option<String>,
    /// Cluster domain. It has priority over `CLUSTER_DOMAIN` and `kubernetes_cluster_name`. Not in
    /// libcluster.
    pub cluster_domain: Option<String>,
    /// Path of a kubeconfig file. It replaces the service account outside of a cluster. Not in libcluster.
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig. Default: its current context. Not in libcluster.
    pub context: Option<String>,
    /// PEM file with the CA certificates for the API server. Default: `ca.crt` of the service account, or the
    /// certificates of the kubeconfig. Not in libcluster.
    pub ca_file: Option<PathBuf>,
    /// PEM file with self-signed certificates of the API server. If it is set, only these certificates are
    /// accepted. The file is read for each connection. If a CA issued the certificate of the server, use
    /// `ca_file` instead.
    pub kubernetes_trusted_peer_cert_file: Option<PathBuf>,
    /// URL of an HTTP proxy, for example `http://proxy.example:3128`. Default: no proxy, or the proxy of the
    /// kubeconfig. The environment variable `HTTPS_PROXY` has no effect; to use it, write `"${HTTPS_PROXY}"`.
    /// Not in libcluster.
    pub proxy_url: Option<String>,
    /// Whether to accept any server certificate, and "http://" URLs. An attacker on the network can then read
    /// the token and change the list of nodes. Default false. libcluster before 3.5.1 does this if `ca.crt`
    /// is missing.
    #[serde(default)]
    pub insecure_skip_tls_verify: bool,
    /// Name of the pod that runs `cluster-host`. It identifies this pod if the local node has another name
    /// than the options give it. Default: the environment variable `POD_NAME`, otherwise `HOSTNAME`. Not in
    /// libcluster.
    pub pod_name: Option<String>,
    /// IP address of the pod that runs `cluster-host`, for the same purpose. Default: the environment
    /// variable `POD_IP`. Not in libcluster.
    pub pod_ip: Option<IpAddr>,
}

/// Source of the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "snake_case")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum LookupMode {
    /// Endpoints of Services.
    #[default]
    Endpoints,
    /// The same.
    EndpointSlices,
    /// Pods.
    Pods,
}

/// Form of the host part of node names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "lowercase")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum Mode {
    /// IP address.
    #[default]
    Ip,
    /// DNS name of the pod, which contains its IP address.
    Dns,
    /// Host name of the pod in its Service.
    Hostname,
}

/// Pods to include.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "lowercase")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum Include {
    /// Pods that their Service publishes as ready.
    Ready,
    /// Pods that pass their readiness probe.
    Serving,
    /// All pods that have not ended.
    All,
}

/// IP family of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(crate = "cluster_sdk::serde", rename_all = "lowercase")]
#[schemars(crate = "cluster_sdk::schemars")]
pub enum IpFamily {
    /// IPv4.
    Ipv4,
    /// IPv6.
    Ipv6,
}

/// Namespaces of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Namespaces {
    /// All namespaces (`"*"`).
    All,
    /// Sorted names without duplicates.
    Names(Vec<String>),
}

fn service_account() -> PathBuf {
    SERVICE_ACCOUNT.into()
}

fn polling_interval() -> ConfigDuration {
    ConfigDuration::from_secs(5)
}

impl KubernetesConfig {
    /// Returns all errors that the types do not exclude.
    pub(crate) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = self.name_errors();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));
        let empty = |text: &Option<String>| text.as_ref().is_some_and(|text| text.trim().is_empty());
        match (&self.kubernetes_selector, &self.kubernetes_service_name) {
            (None, None) => error(
                "kubernetes_selector",
                "is required, for example \"app=myapp\"; or set kubernetes_service_name",
            ),
            (None, Some(_)) if self.kubernetes_ip_lookup_mode == LookupMode::Pods => {
                error("kubernetes_selector", "is required, for example \"app=myapp\"");
            }
            (Some(_), _) if empty(&self.kubernetes_selector) => error(
                "kubernetes_selector",
                "is empty, which would select all objects of the namespace; write a label, for example \"app=myapp\"",
            ),
            (None | Some(_), None | Some(_)) => {}
        }
        if self.polling_interval < POLLING_INTERVAL_MIN {
            let interval = self.polling_interval;
            let message = format!("{interval} is too short; write at least {POLLING_INTERVAL_MIN}");
            error("polling_interval", &message);
        }
        if self.kubeconfig.is_some() && self.kubernetes_master.is_some() {
            error("kubernetes_master", "has no effect together with kubeconfig; remove one of them");
        }
        if self.context.is_some() && self.kubeconfig.is_none() {
            error("context", "has no effect without kubeconfig; set kubeconfig too");
        }
        if self.insecure_skip_tls_verify && self.ca_file.is_some() {
            error("insecure_skip_tls_verify", "makes ca_file ineffective; remove one of them");
        }
        if self.kubernetes_trusted_peer_cert_file.is_some() {
            let others = [
                ("ca_file", self.ca_file.is_some()),
                ("insecure_skip_tls_verify", self.insecure_skip_tls_verify),
                ("kubeconfig", self.kubeconfig.is_some()),
            ];
            for (other, _) in others.iter().filter(|(_, is_set)| *is_set) {
                let message = format!("cannot be combined with {other}; remove one of them");
                error("kubernetes_trusted_peer_cert_file", &message);
            }
        }
        errors.extend(self.url_errors());
        errors
    }

    /// Returns the errors of options that are parts of node names.
    fn name_errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let basename = &self.kubernetes_node_basename;
        if basename.is_empty() || basename.contains('@') || basename.chars().any(char::is_whitespace) {
            let message = format!(
                "{basename:?} cannot be the first part of a node name; write the part before the @, for example \"myapp\""
            );
            errors.push(ConfigError::new("kubernetes_node_basename", message));
        }
        if self.mode == Mode::Hostname && self.kubernetes_service_name.as_deref().is_none_or(str::is_empty) {
            let message = "is required if mode is \"hostname\"; write the `subdomain` of the pods";
            errors.push(ConfigError::new("kubernetes_service_name", message));
        }
        if self.cluster_domain.is_some() && self.kubernetes_cluster_name.is_some() {
            let message = "has no effect together with cluster_domain; remove one of them";
            errors.push(ConfigError::new("kubernetes_cluster_name", message));
        }
        errors
    }

    fn url_errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if let Some(master) = &self.kubernetes_master {
            if master.starts_with("http://") && !self.insecure_skip_tls_verify {
                let message = "does not use TLS, so others could read the token; write https://, or set \
                               insecure_skip_tls_verify = true";
                errors.push(ConfigError::new("kubernetes_master", message));
            } else if let Err(err) = crate::url::api_server_url(master, "cluster.local") {
                errors.push(ConfigError::new("kubernetes_master", err.to_string()));
            }
        }
        if let Some(proxy) = &self.proxy_url
            && crate::url::proxy_url(proxy).is_err()
        {
            // The URL may contain a password.
            let message = "is not a valid proxy URL; write http://host:port";
            errors.push(ConfigError::new("proxy_url", message));
        }
        errors
    }

    /// Returns the pods to include.
    pub(crate) fn include(&self) -> Include {
        self.include.unwrap_or(match self.kubernetes_ip_lookup_mode {
            LookupMode::Endpoints | LookupMode::EndpointSlices => Include::Ready,
            LookupMode::Pods => Include::All,
        })
    }

    /// Returns the cluster domain without a trailing dot.
    pub(crate) fn domain(&self, environment: Option<&str>) -> String {
        let domain =
            self.cluster_domain.as_deref().or_else(|| environment.filter(|domain| !domain.is_empty()));
        let name = || self.kubernetes_cluster_name.as_deref().unwrap_or("cluster");
        domain.map_or_else(|| format!("{}.local", name()), |domain| domain.trim_matches('.').to_owned())
    }

    /// Returns the path of a file of the service account.
    pub(crate) fn service_account(&self, file: &str) -> PathBuf {
        Path::new(&self.kubernetes_service_account_path).join(file)
    }
}

impl IpFamily {
    /// Returns the IP family of an address, or `None` for a DNS name.
    pub(crate) fn of(address: &str) -> Option<Self> {
        match address.parse() {
            Ok(IpAddr::V4(_)) => Some(Self::Ipv4),
            Ok(IpAddr::V6(_)) => Some(Self::Ipv6),
            Err(_) => None,
        }
    }
}

impl<'de> Deserialize<'de> for Namespaces {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut names: Vec<String> = one_or_many(deserializer)?;
        if names == ["*"] {
            return Ok(Self::All);
        }

        let is_name = |name: &String| {
            let label = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
            (1..=63).contains(&name.len()) && name.bytes().all(label)
        };
        if let Some(name) = names.iter().find(|name| !is_name(name)) {
            let message = format!(
                "{name:?} is not a valid namespace; write lower case letters, digits and '-', or only \"*\" for all"
            );
            return Err(de::Error::custom(message));
        }
        names.sort();
        names.dedup();
        if names.is_empty() || names.len() > NAMESPACES_MAX {
            let message = format!(
                "{} namespaces are configured; write 1 to {NAMESPACES_MAX}, or \"*\" for all",
                names.len()
            );
            return Err(de::Error::custom(message));
        }
        Ok(Self::Names(names))
    }
}

#[cfg(test)]
mod tests;
