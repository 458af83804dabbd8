//! The `token` option: a bearer token that is obtained from a URL or a command, and kept fresh.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, time::Duration};

use cluster_sdk::{
    ConfigError, Environment, Reason, Secret,
    config::key_path,
    decode_text,
    http::{HttpClient, HttpOptions, Url},
    process::Command,
    schemars::JsonSchema,
    serde::{Deserialize, Deserializer, de},
    serde_json::{self, Value},
};
use tokio::time::Instant;
use url::form_urlencoded;

use crate::{options::command_errors, poll::FetchError};

/// How long to use a token that has no `expires_in`. A command may print a cached token that is about to expire.
const REUSE_DEFAULT: Duration = Duration::from_secs(60);
/// The longest that a token is used, regardless of its `expires_in`.
const REUSE_MAX: Duration = Duration::from_secs(3600);
/// The maximum size of the command's output. A [`Secret`] has the same limit.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;

/// Source of a bearer token that expires.
#[derive(Debug, Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TokenConfig {
    /// URL that returns the token. It uses the strategy's `timeout`, `retries` and TLS options.
    pub url: Option<Url>,
    /// Headers for `token.url`, instead of `headers`.
    #[serde(default)]
    pub headers: BTreeMap<String, Secret>,
    /// Form to POST to `token.url`, with values written like secrets. Default: a GET.
    #[serde(default)]
    pub form: BTreeMap<String, Secret>,
    /// Command that prints the token within `timeout`.
    #[schemars(extend("format" = "command"))]
    pub command: Option<Vec<String>>,
}

/// The current token, and where to get the next one.
#[derive(Debug)]
pub(super) struct TokenSource {
    config: TokenConfig,
    client: HttpClient,
    current: Option<Token>,
}

#[derive(Debug)]
struct Token {
    secret: Secret,
    renew_at: Instant,
    /// `None` if the source doesn't say. Then only the server knows.
    expires_at: Option<Instant>,
}

impl TokenConfig {
    /// Deserializes the option. A string in its place is probably a token, which the derived error would reveal.
    pub(super) fn deserialize_option<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Self>, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Option<TokenConfig>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a table with url or command")
            }
            fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
                Ok(None)
            }
            fn visit_str<E: de::Error>(self, _: &str) -> Result<Self::Value, E> {
                Err(E::custom("is not a table with url or command; for a fixed token, use bearer"))
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                TokenConfig::deserialize(de::value::MapAccessDeserializer::new(map)).map(Some)
            }
        }
        deserializer.deserialize_any(Visitor)
    }

    pub(super) fn errors(&self) -> Vec<ConfigError> {
        let errors = match (&self.url, &self.command) {
            (Some(_), None) => self.options(HttpOptions::default()).errors(),
            (None, Some(command)) => {
                let mut errors = command_errors(command);
                for (key, values) in [("headers", &self.headers), ("form", &self.form)] {
                    if !values.is_empty() {
                        errors.push(ConfigError::new(key, "has no effect with command; remove the option"));
                    }
                }
                errors
            }
            _ => return vec![ConfigError::new("token", "set exactly one of url and command")],
        };
        errors.into_iter().map(|error| error.within("token")).collect()
    }

    /// Drops the API's headers and socket, because the token may come from a different server.
    fn options(&self, mut options: HttpOptions) -> HttpOptions {
        options.headers = self.headers.clone();
        options.unix_socket = None;
        options
    }
}

impl TokenSource {
    pub(super) fn new(config: TokenConfig, api: HttpOptions) -> Self {
        Self { client: HttpClient::new(config.options(api)), config, current: None }
    }

    /// Returns the current token, unless it's due for renewal.
    pub(super) fn current(&self, now: Instant) -> Option<Secret> {
        self.current.as_ref().filter(|token| now < token.renew_at).map(|token| token.secret.clone())
    }

    /// Returns the last token, unless it's known to have expired.
    pub(super) fn unexpired(&self, now: Instant) -> Option<Secret> {
        let token = self.current.as_ref()?;
        token.expires_at.is_none_or(|end| now < end).then(|| token.secret.clone())
    }

    /// Fetches a new token. If that fails, the old one is kept.
    pub(super) async fn renew(&mut self, now: Instant) -> Result<Secret, FetchError> {
        match self.fetch(now).await {
            Ok(token) => Ok(self.current.insert(token).secret.clone()),
            Err(error) => Err(FetchError { reason: error.reason.context("cannot get a token"), ..error }),
        }
    }

    async fn fetch(&self, now: Instant) -> Result<Token, FetchError> {
        let output = match &self.config.url {
            Some(url) => self.request(url).await?,
            None => self.run().await?,
        };
        Ok(Token::parse(&output, now)?)
    }

    async fn request(&self, url: &Url) -> Result<Vec<u8>, FetchError> {
        let request = if self.config.form.is_empty() {
            self.client.get(url)
        } else {
            self.client.post(url).body("application/x-www-form-urlencoded", self.form()?).repeatable()
        };
        let error = match request.send().await {
            Ok(response) => return Ok(response.bytes().to_vec()),
            Err(error) => error,
        };
        let mut reason = error.reason();
        if let Some(status) = error.status() {
            // The body may contain a token, or echo a secret from the form.
            let method = if self.config.form.is_empty() { "GET" } else { "POST" };
            reason = reason.map_message(|_| format!("{method} {url}: {status}"));
            if !error.is_temporary() {
                reason = reason.with_help("check token.url, token.headers and token.form");
            }
        }
        Err(FetchError { reason, ..error.into() })
    }

    fn form(&self) -> Result<String, Reason> {
        let mut form = form_urlencoded::Serializer::new(String::new());
        for (name, secret) in &self.config.form {
            let unreadable = |error| Reason::from_error(&error).context(key_path("token.form", name));
            form.append_pair(name, &secret.reveal().map_err(unreadable)?);
        }
        Ok(form.finish())
    }

    /// Runs the token command. If it fails, the error quotes its standard error, so it mustn't print secrets there.
    async fn run(&self) -> Result<Vec<u8>, Reason> {
        let environment = Environment { env: &BTreeMap::new(), pass_env: &[] };
        let command = Command::new(self.config.command.as_deref().unwrap_or_default(), environment);
        Ok(command.timeout(self.client.options().timeout.get()).output(OUTPUT_BYTES_MAX).await?)
    }
}

impl Token {
    /// Parses a bare token, or the JSON from [RFC 6749, section 5.1]. Errors never include any of the output.
    ///
    /// [RFC 6749, section 5.1]: https://www.rfc-editor.org/rfc/rfc6749#section-5.1
    fn parse(output: &[u8], requested_at: Instant) -> Result<Self, Reason> {
        let text = decode_text(output).unwrap_or_default();
        let text = text.trim();
        let json: Value = serde_json::from_str(text).unwrap_or_default();
        let token = json.get("access_token").and_then(Value::as_str).unwrap_or(text);
        let is_document = token.starts_with(['{', '[', '"', '<']);
        if token.is_empty() || is_document || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Reason::new("the result is neither a token nor JSON with the key access_token")
                .with_help("correct token.url or token.command"));
        }
        // Azure sends the number as a string.
        let seconds =
            json.get("expires_in").and_then(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok()));
        let lifetime = seconds.map(Duration::from_secs);
        let reuse = lifetime.map_or(REUSE_DEFAULT, |lifetime| lifetime / 2);
        Ok(Self {
            secret: Secret::inline(token),
            renew_at: requested_at + reuse.min(REUSE_MAX),
            expires_at: lifetime.and_then(|lifetime| requested_at.checked_add(lifetime)),
        })
    }
}
