//! Signed requests to an AWS service.

use std::time::SystemTime;

use aws_config::Region;
use aws_credential_types::{Credentials, provider::ProvideCredentials as _};
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4::SigningParams,
};
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use cluster_sdk::{
    Result,
    anyhow::Context as _,
    http::{HttpClient, Response},
};

const NO_REGION: &str = "no region: set `regions`, or AWS_REGION, or `region` in the profile";
const NO_CREDENTIALS: &str = "no AWS credentials: tried AWS_ACCESS_KEY_ID, the profile in ~/.aws, \
     AWS_WEB_IDENTITY_TOKEN_FILE, AWS_CONTAINER_CREDENTIALS_RELATIVE_URI and _FULL_URI, the instance's metadata";

/// One service's API in one region.
pub(crate) struct Api<'a> {
    pub(crate) region: String,
    service: &'static str,
    url: String,
    credentials: Credentials,
    http: &'a HttpClient,
}

impl<'a> Api<'a> {
    /// Loads the credentials and returns the API for each region. The default region and endpoint come from the AWS
    /// settings.
    pub(crate) async fn in_regions(
        service: &'static str,
        regions: &[String],
        endpoint: Option<&str>,
        http: &'a HttpClient,
    ) -> Result<Vec<Self>> {
        let client = aws_smithy_http_client::Builder::new().tls_provider(Provider::Rustls(CryptoMode::Ring));
        let mut loader = aws_config::from_env().http_client(client.build_https());
        if let Some(region) = regions.first() {
            // Without a region, the loader waits for the metadata service, which exists only on EC2.
            loader = loader.region(Region::new(region.clone()));
        }
        let settings = loader.load().await;
        let provider = settings.credentials_provider().context(NO_CREDENTIALS)?;
        let credentials = provider.provide_credentials().await.context(NO_CREDENTIALS)?;

        let mut regions = regions.to_vec();
        if regions.is_empty() {
            regions.push(settings.region().context(NO_REGION)?.to_string());
        }
        let apis = regions.into_iter().map(|region| {
            let url = match endpoint.or(settings.endpoint_url()) {
                Some(endpoint) => endpoint.replace("{region}", &region),
                None => format!("https://{service}.{region}.amazonaws.com"),
            };
            Self { region, service, url, credentials: credentials.clone(), http }
        });
        Ok(apis.collect())
    }

    /// Signs and sends a request. It must be read-only, because it is retried after a failure.
    pub(crate) async fn post(
        &self,
        headers: &[(&str, &str)],
        content_type: &'static str,
        body: String,
    ) -> Result<Response> {
        let identity = self.credentials.clone().into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(self.service)
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()?;
        let content = SignableBody::Bytes(body.as_bytes());
        let unsigned = SignableRequest::new("POST", &self.url, headers.iter().copied(), content)?;
        let (signature, _) = sign(unsigned, &parameters.into())?.into_parts();

        let request = self.http.post(&self.url).headers(headers.iter().copied()).headers(signature.headers());
        Ok(request.body(content_type, body).repeatable().send().await?)
    }
}
