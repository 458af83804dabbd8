//! Builds the API server's client from its address, certificates, credentials and proxy.

mod auth;
mod kubeconfig;
mod pem;
mod pinned;
mod token;

use std::{
    fmt::Display,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_sdk::{Reason, decode_lines};
use http::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{
        Client as HttpClient,
        connect::{Connect, HttpConnector, proxy::Tunnel},
    },
    rt::{TokioExecutor, TokioIo},
};
use kube::{
    Client, Config,
    client::{Body, ConfigExt as _, RustlsTlsError},
    config::{KubeConfigOptions, KubeconfigError},
};
use rustls::crypto::CryptoProvider;
use tokio::net::TcpStream;
use tower::{
    BoxError, Layer as _, ServiceExt as _, service_fn,
    util::{BoxCloneSyncService, MapErr, option_layer},
};

pub(crate) use self::{
    auth::{AuthService, OutcomeSender, RequestOutcome},
    token::TokenFile,
};
use self::{pem::read_certificates, pinned::PinnedVerifier};
use crate::{
    config::{KubernetesConfig, Namespaces},
    environment::PodEnvironment,
    error::chain,
    url,
};

/// Timeout for a connection attempt.
const CONNECT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Maximum number of bytes that are read from a connection at a time.
const READ_BYTES_MAX: usize = 64 * 1024;

/// Connector for TCP connections to the API server or its proxy.
type TcpConnector = BoxCloneSyncService<Uri, TokioIo<TcpStream>, io::Error>;

/// The client's settings, resolved from the options, the environment and files.
#[derive(Debug, Clone)]
pub(crate) struct ClientConfig {
    config: Config,
    /// Token file of the service account, or the kubeconfig's `tokenFile`.
    token: Option<PathBuf>,
    /// File of `ca_file`, or the service account's `ca.crt`.
    ca: Option<PathBuf>,
    /// File of `kubernetes_trusted_peer_cert_file`.
    pinned: Option<PathBuf>,
    /// Namespace of the service account, or of the kubeconfig's context.
    pub(crate) namespace: Option<String>,
}

impl ClientConfig {
    /// Resolves the settings. Reads files, so a later attempt may succeed once they have appeared.
    pub(crate) async fn resolve(
        config: &KubernetesConfig,
        environment: &PodEnvironment,
    ) -> Result<Self, Reason> {
        let mut resolved = match &config.kubeconfig {
            Some(path) => Self::of_kubeconfig(path, config.context.as_deref()).await?,
            None => Self::of_service_account(config, environment)?,
        };

        if let Some(ca) = &config.ca_file {
            resolved.ca = Some(readable(ca)?);
        }
        if let Some(url) = &config.proxy_url {
            resolved.config.proxy_url = Some(url::proxy_url(url)?);
        }

        // Only our own option can turn verification off. In a kubeconfig, that setting is too easily copied
        // by accident.
        resolved.config.accept_invalid_certs = config.insecure_skip_tls_verify;
        if resolved.config.cluster_url.scheme_str() == Some("http") && !config.insecure_skip_tls_verify {
            let message = format!("{} does not use TLS: others could read the token", resolved.server());
            return Err(
                Reason::new(message).with_help("write https://, or set insecure_skip_tls_verify = true")
            );
        }
        Ok(resolved)
    }

    fn of_service_account(config: &KubernetesConfig, environment: &PodEnvironment) -> Result<Self, Reason> {
        let domain = config.domain(environment.cluster_domain.as_deref());
        let master = config.kubernetes_master.as_deref().or(environment.api_server.as_deref());
        let url = url::api_server_url(master.unwrap_or("kubernetes.default.svc"), &domain)?;

        let mut kube = Config::new(url);
        let pinned = config.kubernetes_trusted_peer_cert_file.clone();
        let mut ca = None;
        if pinned.is_some() {
            // Our own verifier replaces `kube`'s. Without a list of roots, `kube` would still try to load the system's.
            kube.root_cert = Some(Vec::new());
        } else if config.ca_file.is_none() && !config.insecure_skip_tls_verify {
            ca = Some(readable(&config.service_account("ca.crt"))?);
        }

        let namespace = std::fs::read(config.service_account("namespace")).ok();
        let namespace =
            namespace.map(|name| decode_lines(&name).trim().to_owned()).filter(|name| !name.is_empty());
        let token = config.service_account("token");
        if let Err(err) = std::fs::metadata(&token) {
            let message = format!("cannot read `token` in kubernetes_service_account_path: {err}");
            let help = "in a pod, remove automountServiceAccountToken = false; elsewhere, set kubeconfig";
            return Err(Reason::new(message).with_help(help));
        }
        Ok(Self { config: kube, token: Some(token), ca, pinned, namespace })
    }

    async fn of_kubeconfig(path: &Path, context: Option<&str>) -> Result<Self, Reason> {
        let invalid = |err| Reason::new(format!("kubeconfig: {}", kubeconfig_error(&err)));
        let kubeconfig = kubeconfig::read(path, context).map_err(|err| format!("kubeconfig: {err}"))?;

        // Look up the proxy ourselves, because kube would fall back to one from the environment.
        let proxy_url =
            kubeconfig.clusters.first().and_then(|entry| entry.cluster.as_ref()?.proxy_url.clone());

        let options = KubeConfigOptions::default();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(invalid)?;
        config.proxy_url =
            proxy_url.filter(|url| !url.is_empty()).map(|url| url::proxy_url(&url)).transpose()?;
        let namespace = Some(config.default_namespace.clone());

        // A token file that is the only credential is read like the service account's.
        let user = &mut config.auth_info;
        let has_other = user.token.is_some() || user.exec.is_some() || user.username.is_some();
        let token = user.token_file.take_if(|_| !has_other).map(PathBuf::from);
        Ok(Self { config, token, ca: None, pinned: None, namespace })
    }

    /// Returns the namespaces to follow. `None` stands for all namespaces.
    pub(crate) fn namespaces(&self, config: &KubernetesConfig) -> Result<Vec<Option<String>>, Reason> {
        match (&config.kubernetes_namespace, &self.namespace) {
            (Some(Namespaces::All), _) => Ok(vec![None]),
            (Some(Namespaces::Names(names)), _) => Ok(names.iter().cloned().map(Some).collect()),
            (None, Some(own)) => Ok(vec![Some(own.clone())]),
            (None, None) => {
                let message = "no namespace: kubernetes_service_account_path has no file `namespace`";
                Err(Reason::new(message).with_help("set kubernetes_namespace"))
            }
        }
    }

    /// Returns the URL of the API server for messages. Its path and its user are left out, since they may be secret.
    pub(crate) fn server(&self) -> String {
        let url = &self.config.cluster_url;
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{}{port}", url.scheme_str().unwrap_or_default(), url.host().unwrap_or_default())
    }

    /// Wraps a connector in TLS. CA certificates can be rotated while pods run, so we reread them for each connection.
    fn with_tls(
        &self,
        connector: TcpConnector,
    ) -> Result<impl Connect + Clone + Send + Sync + 'static, Reason> {
        let config = self.clone();
        // Building one now reports bad certificates at the start rather than on the first request.
        let first = config.https_connector(connector.clone())?;
        let is_replaced = self.ca.is_some() || self.pinned.is_some();
        Ok(service_fn(move |uri: Uri| {
            let https = match is_replaced {
                true => config.https_connector(connector.clone()),
                false => Ok(first.clone()),
            };
            Box::pin(async move { https?.oneshot(uri).await })
        }))
    }

    fn https_connector(&self, connector: TcpConnector) -> Result<HttpsConnector<TcpConnector>, Reason> {
        // kube only works with the process's default provider. If there is none, rustls would install one or panic.
        if !cfg!(feature = "ring") && CryptoProvider::get_default().is_none() {
            let help = "call CryptoProvider::install_default first, or enable strategy-k8s's `ring` feature";
            return Err(Reason::new("no rustls provider is installed").with_help(help));
        }

        let mut kube = self.config.clone();
        if let Some(path) = &self.ca {
            let certificates = read_certificates(path).map_err(|err| ca_error(&err))?;
            kube.root_cert = Some(certificates.iter().map(|it| it.to_vec()).collect());
        }
        let failed = |err| match (&self.ca, err) {
            // The cause quotes a malformed line, which may be the whole key.
            (_, kube::Error::RustlsTls(RustlsTlsError::InvalidIdentityPem(_))) => {
                Reason::new("kubeconfig: the client's certificate or key is not valid PEM")
            }
            (Some(_), kube::Error::RustlsTls(err)) => ca_error(&err),
            (_, err) => Reason::new(chain(&err)),
        };
        let Some(path) = &self.pinned else {
            return kube.rustls_https_connector_with_connector(connector).map_err(failed);
        };
        let mut tls = kube.rustls_client_config().map_err(failed)?;
        let verifier = PinnedVerifier::read(path)
            .map_err(|err| format!("cannot read kubernetes_trusted_peer_cert_file {path:?}: {err}"))?;
        tls.dangerous().set_certificate_verifier(Arc::new(verifier));
        let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1();
        Ok(https.wrap_connector(connector))
    }

    /// Creates a client with its own connection, which sends each request's outcome to `outcomes`.
    pub(crate) fn build(&self, outcomes: OutcomeSender) -> Result<Client, Reason> {
        let kube = &self.config;
        let failed = |err: kube::Error| chain(&err);
        let mut direct = HttpConnector::new();
        direct.enforce_http(false);
        direct.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let mut builder = HttpClient::builder(TokioExecutor::new());
        // A connection's buffer never shrinks, so keep it from growing.
        builder.http1_max_buf_size(READ_BYTES_MAX);

        let connector = match &kube.proxy_url {
            Some(url) => {
                let tunnel = Tunnel::new(url.clone(), direct);
                let tunnel = match url::proxy_credentials(url) {
                    Some(header) => tunnel.with_auth(header),
                    None => tunnel,
                };
                TcpConnector::new(tunnel.map_err(io::Error::other))
            }
            None => TcpConnector::new(direct.map_err(io::Error::other)),
        };

        let http = builder.build::<_, Body>(self.with_tls(connector)?);
        let http = kube.base_uri_layer().layer(kube.extra_headers_layer().map_err(failed)?.layer(http));
        let http = option_layer(kube.auth_layer().map_err(failed)?).layer(MapErr::new(http, BoxError::from));
        let token = self.token.clone().map(TokenFile::new);
        Ok(Client::new(AuthService::new(http, token, outcomes), &kube.default_namespace))
    }
}

/// Describes an error of a kubeconfig, without quoting a key.
fn kubeconfig_error(err: &KubeconfigError) -> String {
    match err {
        KubeconfigError::LoadClientKey(_) => "cannot load client-key or client-key-data".to_owned(),
        err => err.to_string(),
    }
}

/// Returns the path if the file can be read.
fn readable(path: &Path) -> Result<PathBuf, Reason> {
    match std::fs::read(path) {
        Ok(_) => Ok(path.to_owned()),
        Err(err) => Err(ca_error(&err)),
    }
}

/// Unusable CA certificates are an error, because without them any server could pretend to be the API server.
fn ca_error(err: &impl Display) -> Reason {
    Reason::new(format!(
        "cannot read the API server's CA certificates from ca_file or the service account's ca.crt: {err}"
    ))
    .with_help("mount the service account at kubernetes_service_account_path, or set ca_file")
}

#[cfg(test)]
mod tests {
    use cluster_sdk::config;
    use serde_json::json;

    use super::*;

    #[test]
    fn uses_the_configured_namespace_or_that_of_the_service_account() {
        let account = tempfile::tempdir().unwrap();
        std::fs::write(account.path().join("token"), "t").unwrap();
        let resolve = |namespace: Option<&str>| {
            let mut all = json!({
                "kubernetes_node_basename": "app",
                "kubernetes_service_name": "app",
                "kubernetes_service_account_path": account.path(),
                "insecure_skip_tls_verify": true,
            });
            if let Some(namespace) = namespace {
                all["kubernetes_namespace"] = json!(namespace);
            }
            let config: KubernetesConfig = config::parse(all).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let client_config =
                runtime.block_on(ClientConfig::resolve(&config, &PodEnvironment::default())).unwrap();
            client_config.namespaces(&config).map_err(|err| err.to_string())
        };
        let missing = resolve(None).unwrap_err();
        assert!(missing.contains("no namespace"), "{missing}");
        std::fs::write(account.path().join("namespace"), "own\n").unwrap();
        assert_eq!(resolve(None).unwrap(), [Some("own".to_owned())]);
        assert_eq!(resolve(Some("other")).unwrap(), [Some("other".to_owned())]);
        assert_eq!(resolve(Some("*")).unwrap(), [None]);
    }
}
