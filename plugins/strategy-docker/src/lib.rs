//! The strategy `docker`, which lists this machine's labeled containers at their published ports.
//!
//! This is a plugin for [`cluster-host`](https://docs.rs/cluster-host), and belongs in a service's table. It works with Docker,
//! and with Podman's version of Docker's API.
//!
//! ```text
//! engine: events, lists ──► containers: who runs, who stops ──► service: labels and ports ──► daemon
//! ```
//!
//! The list is the truth, and an event is a reason to read it again. But Docker lists a stopping container as running, so
//! only an event reveals a stop.

mod containers;
mod engine;
mod service;
mod signal;

use std::{convert::Infallible, path::PathBuf, pin::pin, time::Duration};

use cluster_sdk::{ConfigDuration, ConfigError, Context, LocalNode, Reason, Result, Strategy, View};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::sleep;

use self::{containers::Containers, engine::Engine};

/// How soon a failed request is repeated. It's short, because containers may stop unnoticed meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest `interval`. A list costs the engine several milliseconds of CPU time.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// This machine's containers, for a service's table. Each one with the label `cluster.service` is an instance at its
/// published port.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DockerConfig {
    /// Socket of Docker, or of Podman. Whoever can use it has the rights of the engine's user, which is usually root.
    #[schemars(extend("format" = "path"))]
    socket: PathBuf,
    /// What the labels begin with. Two tables with different prefixes give two groups of containers their own checks.
    prefix: String,
    /// Time between lists while the engine sends no events.
    interval: ConfigDuration,
}

/// The strategy `docker`.
#[derive(Debug)]
pub struct Docker;

impl Default for DockerConfig {
    fn default() -> Self {
        Self {
            socket: "/var/run/docker.sock".into(),
            prefix: "cluster".to_owned(),
            interval: ConfigDuration::from_secs(10),
        }
    }
}

impl Strategy for Docker {
    const NAME: &'static str = "docker";
    type Config = DockerConfig;

    fn validate(config: &DockerConfig, _: &LocalNode) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        if !config.prefix.split('.').all(service::is_word) {
            let error = ConfigError::new("prefix", "is not the beginning of a label");
            errors.push(
                error.with_help("write a name such as \"cluster\" or \"com.example\", without a final dot"),
            );
        }
        if config.socket.to_string_lossy().contains("://") {
            errors.push(ConfigError::new("socket", "is a URL").with_help("write only the socket's path"));
        }
        if config.interval.get() < INTERVAL_MIN {
            errors.push(ConfigError::new("interval", format!("must be at least {INTERVAL_MIN:?}")));
        }
        errors
    }

    async fn run(config: DockerConfig, ctx: Context) -> Result<()> {
        let engine = Engine::new(&config.socket, &config.prefix);
        loop {
            let Err(error) = follow(&engine, &config, &ctx).await;
            ctx.degraded(error);
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Reports the containers until the stream of events ends.
async fn follow(engine: &Engine, config: &DockerConfig, ctx: &Context) -> Result<Infallible, Reason> {
    // This comes before the first list, so that no change can slip in between.
    let mut events = engine.events().await?;
    let mut containers = Containers::default();
    loop {
        // An engine that shuts down still sends events, but answers no list.
        let mut listing = pin!(engine.list(containers.begin_list()));
        let listed = loop {
            tokio::select! {
                listed = &mut listing => break listed,
                event = events.next() => {
                    if containers.handle_event(&event?) {
                        report(&containers, config, ctx)?;
                    }
                }
            }
        };

        let mut delay = config.interval.get();
        match listed {
            Ok(list) => {
                containers.handle_list(list);
                match report(&containers, config, ctx)? {
                    Some(note) => ctx.healthy_with_note(note),
                    None => ctx.healthy(),
                }
            }
            Err(error) => {
                ctx.degraded(error);
                delay = RETRY_INTERVAL;
            }
        }

        let mut pause = pin!(sleep(delay));
        while !containers.is_outdated() {
            tokio::select! {
                () = &mut pause => break,
                event = events.next() => {
                    if containers.handle_event(&event?) {
                        report(&containers, config, ctx)?;
                    }
                }
            }
        }
    }
}

/// Reports the containers, and returns what is wrong with any of them.
fn report(containers: &Containers, config: &DockerConfig, ctx: &Context) -> Result<Option<Reason>, Reason> {
    let (nodes, note) = service::describe_all(containers.running(), &config.prefix);
    // Even if every container is skipped, those that have stopped have to go.
    ctx.report(View::complete(nodes)).map_err(|error| error.to_string())?;
    Ok(note)
}

cluster_sdk::export_plugin!(strategies: [Docker]);
