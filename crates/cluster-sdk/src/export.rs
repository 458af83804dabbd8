//! The strategies and connectors that a plugin exports, with their types erased.

use std::{fmt, future::Future, pin::Pin};

use anyhow::anyhow;
use schemars::{JsonSchema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::{
    abi::handshake::{ExportKind, is_equal},
    config::{self, ConfigError},
    connector::Connector,
    connector_runtime::{ConnectorRequest, serve},
    context::Context,
    diagnosis::{self, DiagnosisContext},
    discover::{self, Discover},
    lifecycle::{Ended, until_stopped},
    local::LocalNode,
    properties::StrategyProperties,
    registry::{self, Registry},
    strategy::Strategy,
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
    pub(crate) run: fn(Value, Context, mpsc::UnboundedReceiver<ConnectorRequest>) -> Work,
    pub(crate) diagnose: fn(Value, Context, DiagnosisContext) -> Work,
}

/// Lists a plugin's strategies and connectors. [`export_plugin!`](crate::export_plugin) and [`plugin!`](crate::plugin)
/// implement this for you.
pub trait Plugin: 'static {
    /// The plugin's strategies and connectors.
    const EXPORTS: &'static [ExportDef];
}

pub(crate) type Work = Pin<Box<dyn Future<Output = Ended>>>;

impl ExportDef {
    /// Exports a [`Strategy`].
    #[must_use]
    pub const fn strategy<S: Strategy>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: S::NAME,
            describe: || {
                announcing(describe::<S::Config>(ExportKind::Strategy, S::NAME), S::ANNOUNCES_LOCAL_NODE)
            },
            validate: |config, local| validate::<S::Config>(config, local, S::validate),
            properties: |config, local| Some(S::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    let shared = std::sync::Arc::clone(ctx.shared());
                    until_stopped(&shared, async { S::run(parse(config)?, ctx).await }).await
                })
            },
            diagnose: |config, ctx, _| {
                Box::pin(async move {
                    let work = async { Ok(S::diagnose(&parse(config)?, &ctx.local()).await) };
                    diagnosis::run(ctx.shared(), work).await
                })
            },
        }
    }

    /// Exports a [`Discover`].
    #[must_use]
    pub const fn discover<D: Discover>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: D::NAME,
            describe: || describe::<D::Config>(ExportKind::Strategy, D::NAME),
            validate: |config, local| validate::<D::Config>(config, local, D::validate),
            properties: |config, local| Some(D::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    let shared = std::sync::Arc::clone(ctx.shared());
                    until_stopped(&shared, async { discover::poll::<D>(parse(config)?, ctx).await }).await
                })
            },
            diagnose: |config, ctx, _| {
                Box::pin(async move {
                    let work = async { Ok(D::diagnose(&parse(config)?, &ctx.local()).await) };
                    diagnosis::run(ctx.shared(), work).await
                })
            },
        }
    }

    /// Exports a [`Registry`].
    #[must_use]
    pub const fn registry<R: Registry>() -> Self {
        Self {
            kind: ExportKind::Strategy,
            name: R::NAME,
            describe: || announcing(describe::<R::Config>(ExportKind::Strategy, R::NAME), true),
            validate: |config, local| validate::<R::Config>(config, local, R::validate),
            properties: |config, local| Some(R::properties(&parse(config).ok()?, local)),
            run: |config, ctx, _| {
                Box::pin(async move {
                    let shared = std::sync::Arc::clone(ctx.shared());
                    until_stopped(&shared, async { registry::run::<R>(parse(config)?, ctx).await }).await
                })
            },
            diagnose: |config, ctx, _| {
                Box::pin(async move {
                    let work = async { Ok(registry::diagnose::<R>(parse(config)?, ctx.local()).await) };
                    diagnosis::run(ctx.shared(), work).await
                })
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
                let mut export = describe::<C::Config>(ExportKind::Connector, C::NAME);
                if let Some(export) = export.as_object_mut() {
                    export.insert("connections_persist".to_owned(), json!(C::CONNECTIONS_PERSIST));
                    export.insert("uses_addresses".to_owned(), json!(C::USES_ADDRESSES));
                    export.insert("tracks_local_node".to_owned(), json!(C::TRACKS_LOCAL_NODE));
                    export.insert("disconnects_dead_nodes".to_owned(), json!(C::DISCONNECTS_DEAD_NODES));
                    export.insert("uses_attributes".to_owned(), json!(C::USES_ATTRIBUTES));
                }
                export
            },
            validate: |config, local| validate::<C::Config>(config, local, C::validate),
            properties: |_, _| None,
            run: |config, ctx, commands| {
                Box::pin(async move {
                    match parse(config) {
                        Ok(config) => serve::<C>(config, ctx, commands).await,
                        Err(err) => Ended::Returned(Err(err)),
                    }
                })
            },
            diagnose: |config, ctx, question| {
                Box::pin(async move {
                    let work = async {
                        let (config, node) = (parse(config)?, question.node()?);
                        Ok(C::diagnose(&config, node.as_ref(), &ctx.local()).await)
                    };
                    diagnosis::run(ctx.shared(), work).await
                })
            },
        }
    }
}

fn announcing(mut export: Value, announces: bool) -> Value {
    if let Some(export) = export.as_object_mut()
        && announces
    {
        export.insert("announces_local_node".to_owned(), json!(true));
    }
    export
}

impl fmt::Debug for ExportDef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// Returns the answer to `describe`.
pub(crate) fn describe_all(exports: &[ExportDef]) -> Value {
    exports.iter().map(|export| (export.describe)()).collect()
}

fn describe<C: JsonSchema>(kind: ExportKind, name: &str) -> Value {
    let schema = SchemaGenerator::default().into_root_schema_for::<C>();
    let description = schema.get("description").and_then(Value::as_str).unwrap_or_default().to_owned();
    json!({ "kind": kind, "name": name, "description": description, "schema": schema, "diagnoses": true })
}

fn validate<C: DeserializeOwned + JsonSchema>(
    config: Value,
    local: &LocalNode,
    validate: fn(&C, &LocalNode) -> Vec<ConfigError>,
) -> Vec<ConfigError> {
    match config::parse::<C>(config) {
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
    let mut end = 0;
    let mut rest = exports;
    while let [export, after @ ..] = rest {
        check_name(export.name);
        if end > 0 {
            end = put(&mut text, end, b' ');
        }
        end = put(&mut text, end, export.kind.letter());
        end = put(&mut text, end, b':');
        let mut name = export.name.as_bytes();
        while let [letter, letters @ ..] = name {
            end = put(&mut text, end, *letter);
            name = letters;
        }
        let mut others = after;
        while let [other, more @ ..] = others {
            let same = other.kind.letter() == export.kind.letter() && is_equal(other.name, export.name);
            assert!(!same, "two strategies or two connectors of a plugin have the same NAME");
            others = more;
        }
        rest = after;
    }
    text
}

#[expect(clippy::indexing_slicing, reason = "evaluated by the compiler; const code has no get_mut")]
const fn put<const N: usize>(text: &mut [u8; N], at: usize, byte: u8) -> usize {
    assert!(at < N, "the names of all exports of a plugin do not fit in its handshake");
    text[at] = byte;
    at + 1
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
