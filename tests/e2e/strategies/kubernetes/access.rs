//! Access to the API server: token, kubeconfig, proxy and address.

use std::{net::TcpListener, path::PathBuf};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use tempfile::TempDir;
use test_apiserver::Served;

use super::{A, B, Site, TOKEN, config, wait_health};
use crate::harness::{host::private_directory, relay::Relay};

/// A kubeconfig with two contexts: `good`, the current one, and `bad`, whose server does not exist.
pub(super) struct Kubeconfig {
    directory: TempDir,
    text: String,
}

impl Kubeconfig {
    pub(super) fn of(site: &Site) -> Self {
        let text = format!(
            r#"apiVersion: v1
kind: Config
clusters:
- name: good
  cluster:
    server: {}
    certificate-authority-data: {}
- name: bad
  cluster:
    server: https://127.0.0.1:1
contexts:
- name: good
  context: {{ cluster: good, user: me, namespace: demo }}
- name: bad
  context: {{ cluster: bad, user: me }}
current-context: good
users:
- name: me
  user:
    token: {TOKEN}
"#,
            site.served.url(),
            BASE64.encode(site.served.ca_pem()),
        );
        Self { directory: private_directory(), text }
    }

    pub(super) fn without_token(self) -> Self {
        self.with(&format!("    token: {TOKEN}\n"), "    {}\n")
    }

    /// Replaces `text`, which must exist, with `other`.
    pub(super) fn with(mut self, text: &str, other: &str) -> Self {
        assert!(self.text.contains(text), "{text:?} is missing in {}", self.text);
        self.text = self.text.replace(text, other);
        self
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("config")
    }

    /// Writes the file, and returns the option of the strategy with its path.
    pub(super) fn option(&self) -> String {
        std::fs::write(self.path(), &self.text).unwrap();
        format!("kubeconfig = {:?}\n", self.path())
    }
}

/// If the token file is missing or empty, the reason names it, and nothing is requested. The strategy
/// continues as soon as there is a token.
#[test]
fn waits_for_a_token() {
    let site = Site::new();
    site.publish([A, B]);
    site.account.remove("token");
    let host = site.start("");
    wait_health(&host, "degraded", &["token", "automountServiceAccountToken"]);
    site.account.write_token("\n");
    wait_health(&host, "degraded", &["token", "empty"]);
    site.account.write_token(TOKEN);
    host.wait_up(&[A, B]);
    assert_eq!(
        site.api.count(|request| !request.has_token(TOKEN)),
        0,
        "no request was sent without the token"
    );
}

/// The kubeconfig replaces the files of the service account: the server, its CA, the token and the namespace.
#[test]
fn uses_a_kubeconfig() {
    let site = Site::new();
    site.publish([A, B]);
    let kubeconfig = Kubeconfig::of(&site);
    let host = site.start_with_access("", &kubeconfig.option());
    host.wait_up(&[A, B]);
    wait_health(&host, "running", &[]);
    assert_eq!(site.api.requests()[0].namespace.as_deref(), Some("demo"));
    assert_eq!(site.api.count(|request| !request.has_token(TOKEN)), 0);
}

/// The option `context` replaces the current context of the kubeconfig. An unknown context is an error.
#[test]
fn uses_the_chosen_context_of_the_kubeconfig() {
    let site = Site::new();
    site.publish([A, B]);
    let other = Kubeconfig::of(&site).with("current-context: good", "current-context: bad");
    let host = site.start_with_access("", &format!("{}context = \"good\"\n", other.option()));
    host.wait_up(&[A, B]);
    let host = site.start_with_access("", &other.option());
    wait_health(&host, "degraded", &["https://127.0.0.1:1"]);
    let host = site.start_with_access("", &format!("{}context = \"none\"\n", other.option()));
    wait_health(&host, "degraded", &["kubeconfig", "none"]);
}

/// If the kubeconfig is invalid or missing, the reason names the file. The strategy continues as soon as it
/// is valid.
#[test]
fn waits_for_a_valid_kubeconfig() {
    let site = Site::new();
    site.publish([A, B]);
    let good = Kubeconfig::of(&site);
    let option = good.option();
    std::fs::write(good.path(), "clusters: ]\n").unwrap();
    let host = site.start_with_access("", &option);
    wait_health(&host, "degraded", &["kubeconfig", "at line 1 column 11"]);
    std::fs::remove_file(good.path()).unwrap();
    wait_health(&host, "degraded", &["kubeconfig", "No such file"]);
    let certificate = Kubeconfig::of(&site).with(
        &format!("token: {TOKEN}"),
        &format!("client-certificate-data: {0}\n    client-key-data: {0}", BASE64.encode("neither")),
    );
    std::fs::write(good.path(), &certificate.text).unwrap();
    wait_health(&host, "degraded", &["identity"]);
    assert_eq!(good.option(), option);
    host.wait_up(&[A, B]);
}

/// A server without TLS would receive the token unencrypted, so it needs `insecure_skip_tls_verify`.
#[test]
fn refuses_a_kubeconfig_without_tls() {
    let site = Site::new();
    site.publish([A, B]);
    let plain = Served::http(&site.api);
    let kubeconfig = Kubeconfig::of(&site).with(&site.served.url(), &plain.url());
    let host = site.start_with_access("", &kubeconfig.option());
    wait_health(&host, "degraded", &["TLS", "insecure_skip_tls_verify"]);
    assert_eq!(site.api.requests().len(), 0);
    let host =
        site.start_with_access("", &format!("{}insecure_skip_tls_verify = true\n", kubeconfig.option()));
    host.wait_up(&[A, B]);
}

/// The proxy receives the user and the password of its URL, but never the token, because TLS goes through the
/// proxy.
#[test]
fn connects_through_a_proxy() {
    let site = Site::new();
    site.publish([A, B]);
    let proxy = Relay::proxy();
    for (credentials, expected) in [("", None), ("user:pa%40ss@", Some(BASE64.encode("user:pa@ss")))] {
        let host = site.start(&format!("proxy_url = \"http://{credentials}{}\"\n", proxy.address()));
        host.wait_up(&[A, B]);
        wait_health(&host, "running", &[]);
        let head = proxy.heads().pop().unwrap();
        assert!(head.starts_with(&format!("CONNECT {} HTTP/1.1\r\n", site.served.addr())), "{head}");
        let received = head.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case("proxy-authorization").then(|| value.to_owned())
        });
        assert_eq!(received, expected.map(|expected| format!("Basic {expected}")), "{head}");
        assert!(!head.contains(TOKEN), "{head}");
    }
}

/// The option `proxy_url` takes precedence over the proxy of the kubeconfig.
#[test]
fn uses_the_proxy_of_the_kubeconfig() {
    let site = Site::new();
    site.publish([A, B]);
    let (first, second) = (Relay::proxy(), Relay::proxy());
    let server = format!("server: {}", site.served.url());
    let proxied = format!("{server}\n    proxy-url: http://{}", first.address());
    let kubeconfig = Kubeconfig::of(&site).with(&server, &proxied);
    let host = site.start_with_access("", &kubeconfig.option());
    host.wait_up(&[A, B]);
    assert_eq!((first.heads().is_empty(), second.heads().is_empty()), (false, true));
    let before = first.heads().len();
    let option = format!("{}proxy_url = \"http://{}\"\n", kubeconfig.option(), second.address());
    let host = site.start_with_access("", &option);
    host.wait_up(&[A, B]);
    assert_eq!((first.heads().len(), second.heads().is_empty()), (before, false));
}

/// `HTTPS_PROXY` and similar variables have no effect, unless `proxy_url` names them.
#[test]
fn ignores_the_proxy_of_the_environment() {
    let site = Site::new();
    site.publish([A, B]);
    let unused_proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    unused_proxy.set_nonblocking(true).unwrap();
    let url = format!("http://{}", unused_proxy.local_addr().unwrap());
    let variables =
        ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "HTTP_PROXY"].map(|name| (name, url.as_str()));
    let kubeconfig = Kubeconfig::of(&site);
    for options in [site.access_options(), kubeconfig.option()] {
        let host = site.launch(config(A, "connect = \"none\"", &options), &variables);
        host.wait_up(&[A, B]);
        assert!(unused_proxy.accept().is_err(), "{options}");
    }
    let proxy = Relay::proxy();
    let url = format!("http://{}", proxy.address());
    let options = format!("{}proxy_url = \"${{HTTPS_PROXY}}\"\n", site.access_options());
    let host = site.launch(config(A, "connect = \"none\"", &options), &[("HTTPS_PROXY", &url)]);
    host.wait_up(&[A, B]);
    assert!(!proxy.heads().is_empty());
}

/// Kubernetes sets `KUBERNETES_SERVICE_HOST` and `KUBERNETES_SERVICE_PORT` in each pod.
#[test]
fn finds_the_api_server_through_the_environment() {
    let site = Site::new();
    site.publish([A, B]);
    let (host, port) = (site.served.addr().ip().to_string(), site.served.addr().port().to_string());
    let options = format!("kubernetes_service_account_path = {:?}\n", site.account.path());
    let variables = [("KUBERNETES_SERVICE_HOST", host.as_str()), ("KUBERNETES_SERVICE_PORT", port.as_str())];
    let host = site.launch(config(A, "connect = \"none\"", &options), &variables);
    host.wait_up(&[A, B]);
}
