//! A request's method, URL, headers and body.

use bytes::Bytes;
use reqwest::{
    Method,
    header::{self, HeaderMap, HeaderName, HeaderValue},
};

use super::{
    error::{Failure, HttpError, HttpErrorKind},
    options::HttpOptions,
    redact::SentSecrets,
    url::Url,
};
use crate::Secret;

/// A request without its client. Invalid parts are reported when it is sent.
#[derive(Debug, Clone)]
pub(super) struct RequestParts {
    pub(super) method: Method,
    pub(super) url: Result<Url, String>,
    pub(super) headers: Vec<(String, Secret)>,
    pub(super) bearer: Option<Secret>,
    pub(super) body: Result<(Option<&'static str>, Bytes), String>,
    pub(super) is_repeatable: bool,
    pub(super) is_revalidated: bool,
}

impl RequestParts {
    pub(super) fn new(method: Method, url: Result<Url, String>) -> Self {
        Self {
            is_repeatable: method.is_idempotent(),
            method,
            url,
            headers: Vec::new(),
            bearer: None,
            body: Ok((None, Bytes::new())),
            is_revalidated: false,
        }
    }

    pub(super) fn url(&self) -> Result<&Url, HttpError> {
        self.url.as_ref().map_err(|message| {
            HttpError::without_url(&self.method, Failure::new(HttpErrorKind::Request, message.as_str()))
        })
    }

    /// Builds the reqwest request, reading each secret's current value.
    pub(super) fn to_reqwest(
        &self,
        options: &HttpOptions,
        url: &Url,
        secrets: &mut SentSecrets,
    ) -> Result<reqwest::Request, Failure> {
        let (content_type, body) = self.body.as_ref().map_err(|err| {
            Failure::new(HttpErrorKind::Request, format!("the body is not valid JSON: {err}"))
        })?;
        let mut message = reqwest::Request::new(self.method.clone(), url.to_reqwest());
        if !body.is_empty() {
            *message.body_mut() = Some(body.clone().into());
        }
        secrets.add(url.secrets());

        let headers = message.headers_mut();
        for (name, secret) in &options.headers {
            secrets.set_header(headers, name, secret)?;
        }
        if let Some(token) = &options.bearer {
            secrets.set_bearer(headers, token)?;
        }

        default(headers, header::ACCEPT, "application/json, */*;q=0.5");
        default(headers, header::USER_AGENT, concat!("cluster-sdk/", env!("CARGO_PKG_VERSION")));
        if let Some(content_type) = content_type {
            default(headers, header::CONTENT_TYPE, content_type);
        }

        // The request's own headers come last, so that they override the others.
        if let Some(token) = &self.bearer {
            secrets.set_bearer(headers, token)?;
        }
        for (name, secret) in &self.headers {
            secrets.set_header(headers, name, secret)?;
        }
        Ok(message)
    }
}

fn default(headers: &mut HeaderMap, name: HeaderName, value: &'static str) {
    headers.entry(name).or_insert(HeaderValue::from_static(value));
}
