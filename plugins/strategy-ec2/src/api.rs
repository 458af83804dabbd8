//! Signed requests to an AWS service.

use std::time::SystemTime;

use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4::SigningParams,
};
use cluster_sdk::{
    Result,
    http::{HttpClient, HttpError, Response, StatusCode},
};

use crate::session::Session;

/// An AWS service, with what a lookup needs to reach it in any region.
#[derive(Clone, Copy)]
pub(crate) struct Service<'a> {
    /// The name in the service's URL and signature, such as `ec2`.
    pub(crate) name: &'static str,
    /// The strategy's `endpoint` option.
    pub(crate) endpoint: Option<&'a str>,
    pub(crate) http: &'a HttpClient,
    pub(crate) session: &'a Session,
}

/// One service's API in one region.
pub(crate) struct Api<'a> {
    service: Service<'a>,
    region: &'a str,
    url: String,
}

impl<'a> Api<'a> {
    pub(crate) async fn new(service: Service<'a>, region: &'a str) -> Result<Self> {
        let url = service.session.endpoints.url(service.name, region, service.endpoint).await?;
        Ok(Self { service, region, url })
    }

    /// Signs and sends a request. It must be read-only, because it is retried after a failure.
    pub(crate) async fn post(
        &self,
        headers: &[(&str, &str)],
        content_type: &'static str,
        body: String,
    ) -> Result<Response> {
        let Service { name, http, session, .. } = self.service;
        let identity = session.credentials.clone().into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(self.region)
            .name(name)
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()?;
        let content = SignableBody::Bytes(body.as_bytes());
        let unsigned = SignableRequest::new("POST", &self.url, headers.iter().copied(), content)?;
        let (signature, _) = sign(unsigned, &parameters.into())?.into_parts();

        let request = http.post(&self.url).headers(headers.iter().copied()).headers(signature.headers());
        let result = request.body(content_type, body).repeatable().send().await;
        if result.as_ref().is_err_and(is_refusal) {
            session.mark_refused();
        }
        Ok(result?)
    }
}

/// Whether the credentials may be to blame. AWS answers expired ones with status 400, as `RequestExpired` in EC2 and
/// `ExpiredTokenException` in ECS.
fn is_refusal(err: &HttpError) -> bool {
    !err.is_throttled() && (err.is_denied() || err.status() == Some(StatusCode::BAD_REQUEST))
}
