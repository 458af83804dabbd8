//! The strategies and connectors that a plugin exports, with their types erased.

use std::{fmt, pin::Pin};

use anyhow::anyhow;
use cluster_types::{DiagnosisContext, LocalNode, StrategyProperties};
use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{
    connector::{ConnectorRequest, serve},
    lifecycle::{Ended, until_stopped},
    polling, registry,
};
use crate::{
    authoring::{
        connector::Connector, context::Context, diagnosis::Check, discover::Discover,
        error_reason::error_reason, registry::Registry, strategy::Strategy,
    },
    interface::handshake::{ExportKind, export_letter, is_equal},
    options::config::{self, ConfigError},
};

/// A strategy or connector that a plugin exports. Created by [`export_plugin!`](crate::export_plugin) and
/// [`plugin!`](crate::plugin).
///
/// # Examples
///
/// ```
/// # use cluster_sdk::{Context, Discover, Node, Result, View, schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// # struct Here;
/// # impl Discover for Here {
/// #     const NAME: &'static str = "here";
/// #     type Config = Config;
/// #     fn new(_: &Config) -> Result<Self> { Ok(Self) }
/// #     async fn discover(&mut self, _: &Config, _: &Context) -> Result<View> {
/// #         Ok(View::complete([Node::try_new("a@h")?]))
/// #     }
/// # }
/// use cluster_sdk::ExportDef;
///
/// // `Here` implements `Discover`.
/// const EXPORT: ExportDef = ExportDef::discover::<Here>();
/// assert_eq!(format!("{EXPORT:?}"), "strategy here");
/// ```
pub struct ExportDef {
    pub(crate) kind: ExportKind,
    pub(crate) name: &'static str,
    describe: fn() -> Value,
    pub(crate) validate: fn(Value, &LocalNode) -> Vec<ConfigError>,
    /// Returns `None` for a connector, or for an invalid config.
    pub(crate) properties: fn(Value, &LocalNode) -> Option<StrategyProperties>,
    pub(crate) run: fn(Value, Context, mpsc::UnboundedReceiver<ConnectorRequest>) -> Work<Ended>,
    pub(crate) diagnose: fn(Value, LocalNode, DiagnosisContext) -> Checks,
}

/// Lists a plugin's strategies and connectors. [`export_plugin!`](crate::export_plugin) and [`plugin!`](crate::plugin)
/// implement this for you.
pub trait Plugin: 'static {
    /// The plugin's strategies and connectors.
    const EXPORTS: &'static [ExportDef];
}

type Work<T> = Pin<Box<dyn Future<Output = T>>>;
type Checks = Work<anyhow::Result<Vec<Check>>>;

impl ExportDef {
    /// Exports a [`Strategy`].
    #[must_use]
    pub const fn strategy<S: Strategy>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: S::NAME,
            describe: || describe_strategy::<S::Config>(S::NAME, S::ANNOUNCES_LOCAL_NODE),
            validate: |config, local| validate(config, local, S::validate),
            properties: |config, local| Some(S::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    until_stopped(ctx.shared(), async { watch::<S>(parse(config)?, &ctx).await }).await
                })
            },
            diagnose: |config, local, _| {
                Box::pin(async move { Ok(S::diagnose(&parse(config)?, &local).await) })
            },
        }
    }

    /// Exports a [`Discover`].
    #[must_use]
    pub const fn discover<D: Discover>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: D::NAME,
            describe: || describe_strategy::<D::Config>(D::NAME, false),
            validate: |config, local| validate(config, local, D::validate),
            properties: |config, local| Some(D::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    until_stopped(ctx.shared(), async {
                        polling::poll::<D>(parse(config)?, ctx.clone()).await
                    })
                    .await
                })
            },
            diagnose: |config, local, _| {
                Box::pin(async move { Ok(D::diagnose(&parse(config)?, &local).await) })
            },
        }
    }

    /// Exports a [`Registry`].
    #[must_use]
    pub const fn registry<R: Registry>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: R::NAME,
            describe: || describe_strategy::<R::Config>(R::NAME, true),
            validate: |config, local| validate(config, local, R::validate),
            properties: |config, local| Some(R::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    until_stopped(ctx.shared(), async {
                        registry::run::<R>(parse(config)?, ctx.clone()).await
                    })
                    .await
                })
            },
            diagnose: |config, local, _| {
                Box::pin(async move { Ok(registry::diagnose::<R>(parse(config)?, local).await) })
            },
        }
    }

    /// Exports a [`Connector`].
    #[must_use]
    pub const fn connector<C: Connector>() -> Self {
        Self {
            kind: ExportKind::Connector,
            name: C::NAME,
            describe: || {
                let capabilities = json!({
                    "connections_persist": C::CONNECTIONS_PERSIST,
                    "uses_addresses": C::USES_ADDRESSES,
                    "tracks_local_node": C::TRACKS_LOCAL_NODE,
                    "disconnects_dead_nodes": C::DISCONNECTS_DEAD_NODES,
                    "keeps_unreachable": C::KEEPS_UNREACHABLE,
                    "is_erlang": C::IS_ERLANG,
                    "uses_attributes": C::USES_ATTRIBUTES,
                });
                describe::<C::Config>(ExportKind::Connector, C::NAME, capabilities)
            },
            validate: |config, local| validate(config, local, C::validate),
            properties: |_, _| None,
            run: |config, ctx, commands| {
                Box::pin(async move {
                    match parse(config) {
                        Ok(config) => serve::<C>(config, ctx, commands).await,
                        Err(err) => Ended::Returned(Err(err)),
                    }
                })
            },
            diagnose: |config, local, question| {
                Box::pin(async move {
                    let config = parse(config)?;
                    let node = question.node()?;
                    Ok(C::diagnose(&config, node.as_ref(), &local).await)
                })
            },
        }
    }
}

impl fmt::Debug for ExportDef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// Runs a [`Strategy`]. If it fails because it was throttled, its exit waits, since the daemon restarts it soon after.
async fn watch<S: Strategy>(config: S::Config, ctx: &Context) -> anyhow::Result<()> {
    let Err(err) = S::run(config, ctx.clone()).await else { return Ok(()) };
    ctx.shared().notice_throttling(&err);
    if let Some(retry_after) = ctx.shared().take_throttling() {
        ctx.degraded(error_reason(&err));
        drop(tokio::time::timeout(retry_after, ctx.shared().stop_requested()).await);
    }
    Err(err)
}

/// Returns the answer to `describe`.
pub(crate) fn describe_all(exports: &[ExportDef]) -> Value {
    exports.iter().map(|export| (export.describe)()).collect()
}

fn describe_strategy<C: JsonSchema>(name: &str, announces: bool) -> Value {
    let capabilities = if announces { json!({ "announces_local_node": true }) } else { json!({}) };
    describe::<C>(ExportKind::Strategy, name, capabilities)
}

/// Describes an export: the keys that every export has, followed by those in `capabilities`.
fn describe<C: JsonSchema>(kind: ExportKind, name: &str, capabilities: Value) -> Value {
    let schema = SchemaGenerator::default().into_root_schema_for::<C>();
    let description = schema.get("description").and_then(Value::as_str).unwrap_or_default();
    let mut export = json!({
        "kind": kind,
        "name": name,
        "description": description,
        "schema": schema,
        "diagnoses": true,
    });

    if let (Value::Object(export), Value::Object(capabilities)) = (&mut export, capabilities) {
        export.extend(capabilities);
    }
    export
}

fn validate<C: DeserializeOwned + JsonSchema>(
    config: Value,
    local: &LocalNode,
    validate: fn(&C, &LocalNode) -> Vec<ConfigError>,
) -> Vec<ConfigError> {
    match config::parse(config) {
        Ok(config) => validate(&config, local),
        Err(errors) => errors,
    }
}

/// Parses the config again on the instance's thread. The host's thread has already validated it, but configs don't have
/// to be `Send`.
fn parse<C: DeserializeOwned + JsonSchema>(config: Value) -> anyhow::Result<C> {
    config::parse(config).map_err(|errors| match errors.first() {
        Some(err) => anyhow!("config: {err}"),
        None => anyhow!("config is not valid"),
    })
}

/// Formats the exports for the handshake, as `s:NAME c:NAME`. Used by the macros.
pub(crate) const fn exports_text<const N: usize>(exports: &[ExportDef]) -> [u8; N] {
    let mut text = [0_u8; N];
    let mut free: &mut [u8] = &mut text;
    let mut rest = exports;
    while let [export, after @ ..] = rest {
        check_name(export.name);
        if free.len() < N {
            free = put(free, b" ");
        }
        free = put(free, &[export_letter(export.kind), b':']);
        free = put(free, export.name.as_bytes());

        let mut others = after;
        while let [other, more @ ..] = others {
            let same =
                export_letter(other.kind) == export_letter(export.kind) && is_equal(other.name, export.name);
            assert!(!same, "two strategies or two connectors of a plugin have the same NAME");
            others = more;
        }
        rest = after;
    }
    text
}

/// Writes `bytes` to the start of `free`, and returns the space that is left.
const fn put<'a>(free: &'a mut [u8], bytes: &[u8]) -> &'a mut [u8] {
    assert!(bytes.len() <= free.len(), "the names of all exports of a plugin do not fit in its handshake");
    let (used, left) = free.split_at_mut(bytes.len());
    used.copy_from_slice(bytes);
    left
}

const fn check_name(name: &str) {
    assert!(!name.is_empty(), "NAME is empty");
    let mut rest = name.as_bytes();
    while let [letter, after @ ..] = rest {
        let allowed =
            letter.is_ascii_lowercase() || letter.is_ascii_digit() || matches!(*letter, b'-' | b'_');
        assert!(allowed, "NAME may have lower case letters, digits, '-' and '_' only");
        rest = after;
    }
}
