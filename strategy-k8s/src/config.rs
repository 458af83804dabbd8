//! Options of the `kubernetes` strategy.

use std::{net::IpAddr, path::PathBuf};

use cluster_sdk::{
    ConfigDuration, ConfigError, LocalNode,
    config::{OneOrMany, one_or_many},
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, Serialize, de},
};

/// Maximum number of namespaces in one topology.
pub const NAMESPACES_MAX: usize = 64;
/// Directory of the service account in a pod.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Faster polling would burden the API server. A watch is faster anyway.
const POLLING_INTERVAL_MIN: ConfigDuration = ConfigDuration::from_millis(500);

/// Watches Services' EndpointSlices, or pods, through the Kubernetes API.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KubernetesConfig {
    /// Node names' part before the `@`. Default: the local node's service, or else its basename.
    pub kubernetes_node_basename: Option<String>,
    /// Selects Services by their own labels, or pods in lookup mode "pods". Required without `kubernetes_service_name`.
    pub kubernetes_selector: Option<String>,
    /// Up to 64 namespaces, or "*", which needs a ClusterRole. Default: the service account's or context's.
    #[schemars(with = "Option<OneOrMany<String>>")]
    pub kubernetes_namespace: Option<Namespaces>,
    /// The Service to list, unless there's a selector. Required with `mode` "hostname".
    pub kubernetes_service_name: Option<String>,
    /// Directory with `token`, `ca.crt` and `namespace`.
    #[serde(default = "service_account")]
    #[schemars(extend("format" = "path"))]
    pub kubernetes_service_account_path: PathBuf,
    /// The API server's address or URL. A name without a port or final dot gets the cluster domain if it lacks it.
    /// Default: `$KUBERNETES_SERVICE_HOST` and `$KUBERNETES_SERVICE_PORT`, or "kubernetes.default.svc".
    pub kubernetes_master: Option<String>,
    /// The cluster domain without ".local". Default "cluster". `$CLUSTER_DOMAIN` overrides it, even in node names,
    /// unlike in libcluster.
    pub kubernetes_cluster_name: Option<String>,
    /// Where addresses come from. The first two both read EndpointSlices, or Endpoints if those are refused.
    #[serde(default)]
    pub kubernetes_ip_lookup_mode: LookupMode,
    /// Take the first list from the API server's cache, which is cheaper but may be stale.
    #[serde(default)]
    pub kubernetes_use_cached_resources: bool,
    /// Node names' host: "ip", "dns" (`10-1-2-3.NAMESPACE.pod.cluster.local`) or "hostname"
    /// (`HOSTNAME.SERVICE.NAMESPACE.svc.cluster.local`).
    #[serde(default)]
    pub mode: Mode,
    /// Time between lists when not watching, at least "500ms".
    #[serde(default = "polling_interval")]
    pub polling_interval: ConfigDuration,

    /// Poll instead of watching.
    #[serde(default)]
    pub poll: bool,
    /// Pods that count as ready: published as "ready" (default), "serving" their readiness probe, or "all" that haven't
    /// ended (default in lookup mode "pods").
    pub include: Option<Include>,
    /// A dual-stack pod's family. Default with "pods": its primary one. With Services: that of the local node's name,
    /// `pod_ip` or `$KUBERNETES_SERVICE_HOST`, or "ipv4".
    pub prefer: Option<IpFamily>,
    /// Field selector, such as "spec.nodeName!=node-7".
    pub field_selector: Option<String>,
    /// Cluster domain, which overrides `$CLUSTER_DOMAIN` and `kubernetes_cluster_name`.
    pub cluster_domain: Option<String>,
    /// A kubeconfig file, instead of the service account.
    #[schemars(extend("format" = "path"))]
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig context. Default: the current one.
    pub context: Option<String>,
    /// PEM file of the API server's CAs. Default: the service account's or kubeconfig's.
    #[schemars(extend("format" = "path"))]
    pub ca_file: Option<PathBuf>,
    /// PEM file of the API server's self-signed certificates. No others are accepted.
    #[schemars(extend("format" = "path"))]
    pub kubernetes_trusted_peer_cert_file: Option<PathBuf>,
    /// HTTP proxy. Default: the kubeconfig's. `$HTTPS_PROXY` is ignored.
    pub proxy_url: Option<String>,
    /// Accept any certificate, and "http://" URLs, as libcluster before 3.5.1 does without `ca.crt`. An attacker can
    /// then read the token and forge nodes.
    #[serde(default)]
    pub insecure_skip_tls_verify: bool,
    /// The daemon's pod, to detect a misnamed local node. Default: `$POD_NAME`, or `$HOSTNAME`.
    pub pod_name: Option<String>,
    /// The daemon's pod's address, as with `pod_name`. Default: `$POD_IP`.
    pub pod_ip: Option<IpAddr>,
}

/// Source of the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Include {
    /// Pods that their Service publishes as ready.
    Ready,
    /// Pods that pass their readiness probe.
    Serving,
    /// All pods that have not ended.
    All,
}

/// IP family of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    /// IPv4.
    Ipv4,
    /// IPv6.
    Ipv6,
}

/// Namespaces of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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
    /// Fills in the default that depends on the local node. The other pods must get the same kind of name as this one.
    pub(crate) fn for_node(&self, local: &LocalNode) -> Self {
        let service = local.attributes.get("service").map(String::as_str);
        let own = service.or_else(|| Some(local.name.as_ref()?.as_str().split_once('@')?.0));
        let basename = self.kubernetes_node_basename.as_deref().or(own);
        Self { kubernetes_node_basename: basename.map(str::to_owned), ..self.clone() }
    }

    pub(crate) fn basename(&self) -> &str {
        self.kubernetes_node_basename.as_deref().unwrap_or_default()
    }

    /// Returns the errors that deserialization can't catch.
    pub(crate) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = self.name_errors();
        let mut error = |path: &str, message: &str| errors.push(ConfigError::new(path, message));

        match (&self.kubernetes_selector, &self.kubernetes_service_name) {
            (None, None) => error(
                "kubernetes_selector",
                "is required, for example \"app=myapp\"; or set kubernetes_service_name",
            ),
            (None, Some(_)) if self.kubernetes_ip_lookup_mode == LookupMode::Pods => {
                error("kubernetes_selector", "is required, for example \"app=myapp\"");
            }
            (Some(selector), _) if selector.trim().is_empty() => error(
                "kubernetes_selector",
                "is empty, which would select all objects of the namespace; write a label, for example \"app=myapp\"",
            ),
            _ => {}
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
        let basename = self.basename();
        if self.kubernetes_node_basename.is_none() {
            let help = "write the part of the node names before the @, or give the local node a `service`";
            errors.push(ConfigError::new("kubernetes_node_basename", "is required").with_help(help));
        } else if basename.is_empty() || basename.contains('@') || basename.chars().any(char::is_whitespace) {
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
        match self.cluster_domain.as_deref().or(environment) {
            Some(domain) => domain.trim_matches('.').to_owned(),
            None => format!("{}.local", self.kubernetes_cluster_name.as_deref().unwrap_or("cluster")),
        }
    }

    /// Returns the path of a file of the service account.
    pub(crate) fn service_account(&self, file: &str) -> PathBuf {
        self.kubernetes_service_account_path.join(file)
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
