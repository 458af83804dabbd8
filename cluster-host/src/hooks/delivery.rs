//! Delivers an event by running a command or sending a POST request.

use std::{fmt, time::Duration};

use cluster_client::Address;
use cluster_sdk::{
    http::{HttpClient, HttpError, Url},
    process::{Command, CommandError},
};

use super::cloud_event::CloudEvent;
use crate::{config::HookConfig, text::prefixed};

const API_VARIABLE: &str = "CLUSTER_HOST_API";
const CONTENT_TYPE: &str = "application/cloudevents+json";

#[derive(Debug)]
pub(super) enum Action {
    Command(Box<HookConfig>),
    Post(HttpClient, Url),
}

/// Why an event was not delivered.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeliveryError {
    #[error("{0}{help}", help = prefixed("; ", .0.help()))]
    Command(#[from] CommandError),
    #[error(transparent)]
    Http(#[from] HttpError),
}

impl DeliveryError {
    /// Returns how long the server has asked us to wait before retrying.
    pub(super) fn retry_after(&self) -> Duration {
        match self {
            Self::Http(error) => error.retry_after().unwrap_or_default(),
            Self::Command(_) => Duration::ZERO,
        }
    }
}

impl Action {
    pub(super) fn new(config: &HookConfig) -> Self {
        match &config.post {
            Some(url) => Self::Post(HttpClient::new(config.http_options()), url.clone()),
            None => Self::Command(Box::new(config.clone())),
        }
    }

    /// Makes one delivery attempt. A command is also given the `api` address, unless its `env` sets one.
    pub(super) async fn deliver(
        &self,
        event: &CloudEvent,
        api: Option<&Address>,
    ) -> Result<(), DeliveryError> {
        match self {
            Self::Command(config) => {
                let words = config.command.as_deref().unwrap_or_default();
                let mut command = Command::new(words, config.environment()).env("CLUSTER_HOOK", &config.name);
                if let Some(api) = api
                    && !config.env.0.contains_key(API_VARIABLE)
                {
                    command = command.env(API_VARIABLE, api.to_string());
                }
                let variables = event.variables.iter();
                let command = variables.fold(command, |command, (name, value)| command.env(name, value));
                // A program that the command leaves in the background must redirect its output. We close the pipes soon
                // after the command exits, so its next write would fail.
                command.input(&event.body).timeout(config.timeout.get()).run().await?;
                Ok(())
            }
            Self::Post(http, url) => {
                // The event id makes duplicates harmless, so the client may reuse its connection.
                let request = http.post(url).body(CONTENT_TYPE, event.body.clone()).repeatable();
                request.send().await?;
                Ok(())
            }
        }
    }
}

impl fmt::Display for Action {
    /// Omits the arguments, path and query, which may contain secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(config) => {
                let program = config.command.iter().flatten().next().map_or("", String::as_str);
                // What follows a space may be arguments that were written into the same item, and those can be secret.
                match program.split_once(char::is_whitespace) {
                    Some((first, _)) => write!(f, "command \"{first} …\""),
                    None => write!(f, "command {program:?}"),
                }
            }
            Self::Post(_, url) => write!(f, "post {url}"),
        }
    }
}
