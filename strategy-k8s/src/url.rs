//! Parses the URLs of API servers and proxies. Errors never quote them, since they may contain a password or a token.

use std::net::IpAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use cluster_sdk::Reason;
use http::{HeaderValue, Uri};

/// Returns the URL of an API server. As in libcluster, the cluster domain is appended to a name without a
/// port, unless the name ends with the domain or with a dot.
pub(crate) fn api_server_url(master: &str, domain: &str) -> Result<Uri, Reason> {
    if master.contains('@') {
        return Err(Reason::new(
            "the address of the API server must not contain credentials; write them into a kubeconfig",
        ));
    }
    let text =
        if master.contains("://") { master.to_owned() } else { format!("https://{}", host(master, domain)) };
    match text.parse::<Uri>() {
        Ok(uri) if is_server_url(&uri) => Ok(uri),
        _ => Err(Reason::new(
            "the address of the API server is not valid; write a host, host:port or https://host:port",
        )),
    }
}

fn is_server_url(uri: &Uri) -> bool {
    let has_host = uri.host().is_some_and(|host| !host.is_empty() && !host.starts_with('.'));
    has_host && matches!(uri.scheme_str(), Some("http" | "https")) && uri.query().is_none()
}

fn host(master: &str, domain: &str) -> String {
    if let Ok(IpAddr::V6(address)) = master.parse() {
        return format!("[{address}]");
    }
    let has_port = master.contains(':');
    if has_port || master.parse::<IpAddr>().is_ok() || master == "localhost" {
        return master.to_owned();
    }
    match master.strip_suffix('.') {
        Some(whole) => whole.to_owned(),
        None if master.ends_with(domain) => master.to_owned(),
        None => format!("{master}.{domain}"),
    }
}

/// Parses the URL of a proxy.
pub(crate) fn proxy_url(url: &str) -> Result<Uri, Reason> {
    match url.parse::<Uri>() {
        Ok(uri) if uri.scheme_str() == Some("http") && uri.host().is_some_and(|host| !host.is_empty()) => {
            Ok(uri)
        }
        _ => Err(Reason::new("invalid proxy URL; write one such as http://proxy.example:3128")),
    }
}

/// Returns the `Proxy-Authorization` header for the user and the password in the URL of a proxy.
pub(crate) fn proxy_credentials(url: &Uri) -> Option<HeaderValue> {
    let (user, _) = url.authority()?.as_str().rsplit_once('@')?;
    let decoded: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
    let mut header = HeaderValue::from_str(&format!("Basic {}", BASE64.encode(decoded))).ok()?;
    header.set_sensitive(true);
    Some(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rule for the cluster domain is that of libcluster.
    #[test]
    fn completes_the_address_of_an_api_server() {
        let rows = [
            ("kubernetes.default.svc", "https://kubernetes.default.svc.cluster.local/"),
            ("kubernetes.default.svc.cluster.local", "https://kubernetes.default.svc.cluster.local/"),
            ("api.example.", "https://api.example/"),
            ("localhost:6443", "https://localhost:6443/"),
            ("localhost", "https://localhost/"),
            ("10.0.0.1", "https://10.0.0.1/"),
            ("10.0.0.1:443", "https://10.0.0.1:443/"),
            ("fd00::1", "https://[fd00::1]/"),
            ("[fd00::1]:6443", "https://[fd00::1]:6443/"),
            ("https://api.example:6443", "https://api.example:6443/"),
            ("http://localhost:8001", "http://localhost:8001/"),
            ("https://rancher.example/k8s/clusters/c-1", "https://rancher.example/k8s/clusters/c-1"),
        ];
        for (master, expected) in rows {
            let url = api_server_url(master, "cluster.local").unwrap();
            assert_eq!(url.to_string(), expected, "{master}");
        }
        for invalid in ["", "https://", "ftp://host", "a b", "https://user:secret@host", "https://host/?a=b"]
        {
            let err = api_server_url(invalid, "cluster.local").unwrap_err();
            assert!(!err.to_string().contains("secret"), "{invalid:?}: {err}");
        }
    }

    /// The password is decoded, and never printed.
    #[test]
    fn sends_the_credentials_of_a_proxy_url() {
        let url = proxy_url("http://user:pa%40ss@proxy.example:3128").unwrap();
        let header = proxy_credentials(&url).unwrap();
        assert_eq!(header.to_str().unwrap(), format!("Basic {}", BASE64.encode("user:pa@ss")));
        assert_eq!(format!("{header:?}"), "Sensitive");
        assert_eq!(proxy_credentials(&proxy_url("http://proxy.example:3128").unwrap()), None);
        for invalid in ["", "proxy:3128", "socks5://proxy:1080", "http://"] {
            let message = proxy_url(invalid).unwrap_err().to_string();
            assert_eq!(
                message, "invalid proxy URL; write one such as http://proxy.example:3128",
                "{invalid}"
            );
        }
    }
}
