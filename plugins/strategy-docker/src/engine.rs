//! The requests to the engine.
//!
//! <https://docs.docker.com/reference/api/engine/version/v1.41/>

use std::{collections::BTreeMap, net::IpAddr, path::Path};

use cluster_sdk::{
    Reason,
    http::{HttpClient, HttpError, HttpErrorKind, HttpOptions, Lines, Request, StatusCode},
};
use serde::Deserialize;
use serde_json::{Value, json};

const ACCESS_HELP: &str = "start Docker, or set `config.socket`; under systemd, the daemon's unit also needs \
     `SupplementaryGroups=docker`, which gives it the rights of root";

pub(crate) struct Engine {
    http: HttpClient,
    /// The label that a container needs.
    label: String,
}

/// The stream of the containers' events.
pub(crate) struct Events(Lines);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Event {
    pub(crate) action: String,
    pub(crate) actor: Actor,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Actor {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "Attributes")]
    pub(crate) attributes: Option<BTreeMap<String, String>>,
}

/// A labeled container that hasn't exited.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) summary: Summary,
    pub(crate) details: Details,
    /// Whether its `HEALTHCHECK` fails, or has yet to pass.
    pub(crate) is_unhealthy: bool,
}

/// An entry in the list.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Summary {
    pub(crate) id: String,
    pub(crate) names: Option<Vec<String>>,
    pub(crate) state: String,
    pub(crate) labels: Option<BTreeMap<String, String>>,
    pub(crate) ports: Option<Vec<Binding>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Binding {
    /// Podman leaves this out for the wildcard.
    #[serde(rename = "IP")]
    ip: Option<String>,
    pub(crate) private_port: u16,
    /// `None` for a port that is only exposed.
    pub(crate) public_port: Option<u16>,
    #[serde(rename = "Type")]
    pub(crate) protocol: String,
}

/// What only inspecting reveals. It can't change while the container exists.
#[derive(Debug, Clone, Default)]
pub(crate) struct Details {
    pub(crate) is_on_host_network: bool,
    /// As it was written, or empty for the default.
    pub(crate) stop_signal: String,
}

impl Engine {
    pub(crate) fn new(socket: &Path, prefix: &str) -> Self {
        let mut options = HttpOptions::default();
        options.unix_socket = Some(socket.to_owned());
        options.retries = 0;
        Self { http: HttpClient::new(options), label: format!("{prefix}.service") }
    }

    pub(crate) async fn events(&self) -> Result<Events, Reason> {
        // Podman can't filter its events by a label without a value.
        let request = self.get("events", &json!({ "type": ["container"] }));
        request.lines().await.map(Events).map_err(|error| explain(&error))
    }

    /// Lists the containers, and inspects those that aren't `known`.
    pub(crate) async fn list(&self, mut known: BTreeMap<String, Details>) -> Result<Vec<Container>, Reason> {
        let mut all = self.summaries(&json!({ "label": [self.label] })).await?;
        all.retain(|summary| matches!(summary.state.as_str(), "running" | "paused" | "stopping"));
        // Podman's list lacks the health. This request comes second, so that it covers a container that has just started.
        let unhealthy =
            self.summaries(&json!({ "label": [self.label], "health": ["starting", "unhealthy"] })).await?;

        let mut containers = Vec::new();
        for summary in all {
            let details = match known.remove(&summary.id) {
                Some(details) => Some(details),
                None => self.inspect(&summary.id).await?,
            };
            let is_unhealthy = unhealthy.iter().any(|it| it.id == summary.id);
            containers.extend(details.map(|details| Container { summary, details, is_unhealthy }));
        }
        Ok(containers)
    }

    async fn summaries(&self, filters: &Value) -> Result<Vec<Summary>, Reason> {
        // Podman only lists paused and stopping containers among all.
        self.get("containers/json", filters).query("all", "1").json().await.map_err(|error| explain(&error))
    }

    /// Returns `None` for a container that has been removed since it was listed.
    async fn inspect(&self, id: &str) -> Result<Option<Details>, Reason> {
        let found: Value = match self.http.get(format!("http://docker/containers/{id}/json")).json().await {
            Ok(found) => found,
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => return Ok(None),
            Err(error) => return Err(explain(&error)),
        };
        let text = |pointer| found.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        Ok(Some(Details {
            is_on_host_network: text("/HostConfig/NetworkMode") == "host",
            stop_signal: text("/Config/StopSignal").to_owned(),
        }))
    }

    fn get(&self, path: &str, filters: &Value) -> Request {
        self.http.get(format!("http://docker/{path}")).query("filters", &filters.to_string())
    }
}

impl Events {
    /// Waits for the next event. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Event, Reason> {
        let line = self.0.next().await.map_err(|error| explain(&error))?;
        line.ok_or("the engine has closed its stream of events")?.json().map_err(|error| explain(&error))
    }
}

impl Binding {
    /// Returns the address that the port is published on, unless it's all of them.
    pub(crate) fn host(&self) -> Option<IpAddr> {
        self.ip.as_ref()?.parse().ok().filter(|ip: &IpAddr| !ip.is_unspecified())
    }

    pub(crate) fn is_ipv6(&self) -> bool {
        self.ip.as_ref().is_some_and(|ip| ip.contains(':'))
    }
}

fn explain(error: &HttpError) -> Reason {
    if error.kind() == HttpErrorKind::Connect {
        error.reason().with_help(ACCESS_HELP)
    } else {
        error.reason()
    }
}
