//! The HTTP client with which the AWS SDK fetches credentials.

use aws_smithy_http_client::{
    Connector,
    proxy::ProxyConfig,
    tls::{Provider, rustls_provider::CryptoMode},
};
use aws_smithy_runtime_api::client::{
    http::{
        HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient, SharedHttpConnector,
        http_client_fn,
    },
    orchestrator::HttpRequest,
    runtime_components::RuntimeComponents,
};

/// Returns a client that applies the proxy variables to STS, but never to the instance's or the container's role.
///
/// A proxy would see those credentials in plain text, and on another machine it would fetch its own role's.
pub(crate) fn new() -> SharedHttpClient {
    http_client_fn(|settings, components| {
        SharedHttpConnector::new(Router { settings: settings.clone(), components: components.clone() })
    })
}

/// Decides for each request whether it may use a proxy. The SDK takes just one client for all sources, and a profile
/// can chain them, for example to assume a role with the instance's credentials.
#[derive(Debug)]
struct Router {
    settings: HttpConnectorSettings,
    components: RuntimeComponents,
}

impl HttpConnector for Router {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        // Every source's address is configurable, but its protocol isn't: STS only gets POST requests, while the
        // metadata service and the container's agent only get GET and PUT.
        let is_for_sts = request.method() == "POST";
        let proxy = if is_for_sts { ProxyConfig::from_env() } else { ProxyConfig::disabled() };

        let mut builder = Connector::builder()
            .tls_provider(Provider::Rustls(CryptoMode::Ring))
            .connector_settings(self.settings.clone())
            .proxy_config(proxy);
        builder.set_sleep_impl(self.components.sleep_impl());
        builder.build().call(request)
    }
}
