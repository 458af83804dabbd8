//! Looks up the parts of a source, so that a slow or failing one holds up only itself.

use std::{collections::BTreeMap, fmt::Display, sync::Arc};

use anyhow::{Result, bail};
use cluster_types::{PARTS_MAX, Reason, View};
use futures_util::{StreamExt as _, stream};

use super::{
    context::Context,
    error_reason::{error_reason, problem_health},
};
use crate::interface::table::HealthCode;

/// How many parts are looked up at once. Each needs a socket or two.
const CONCURRENT_PARTS_MAX: usize = 32;
/// How many of the parts' problems the topology's reason describes.
const REASONS_SHOWN_MAX: usize = 4;

/// Looks up the parts of a source, such as regions or hosts, concurrently. Return its result from
/// [`Discover::discover`](crate::Discover::discover).
///
/// Each part is reported as soon as its lookup ends. One that fails keeps its nodes and degrades the topology, while the
/// others' nodes come and go. A part is known by its `Display` text, and counts as empty once `parts` no longer has it.
///
/// ```
/// use cluster_sdk::{Context, Discover, Node, Result, View, anyhow::bail, discover_parts, testing::TestHost};
///
/// # use cluster_sdk::{schemars, serde};
/// # #[derive(serde::Deserialize, schemars::JsonSchema)]
/// # #[serde(crate = "cluster_sdk::serde")]
/// # #[schemars(crate = "cluster_sdk::schemars")]
/// # struct Config {}
/// struct Cloud;
///
/// impl Discover for Cloud {
///     const NAME: &'static str = "cloud";
///     type Config = Config;
///
///     fn new(_: &Config) -> Result<Self> {
///         Ok(Self)
///     }
///
///     async fn discover(&mut self, _: &Config, ctx: &Context) -> Result<View> {
///         let look_up = async |region| match region {
///             "eu" => Ok(View::complete([Node::try_new("app@10.0.0.7")?])),
///             _ => bail!("the region {region} does not answer"),
///         };
///         discover_parts(ctx, ["eu", "us"], look_up).await
///     }
/// }
///
/// let host = TestHost::discover::<Cloud>(serde_json::json!({}))?;
/// host.wait_for_status(|status| status.reason == Some("the region us does not answer".into()))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
/// Fails if every part does, or if there are more than 4,096.
pub async fn discover_parts<P: Display>(
    ctx: &Context,
    parts: impl IntoIterator<Item = P>,
    look_up: impl AsyncFn(P) -> Result<View>,
) -> Result<View> {
    let parts = BTreeMap::from_iter(parts.into_iter().map(|part| (Arc::from(part.to_string()), part)));
    if parts.len() > PARTS_MAX {
        bail!("the source has {} parts, but the limit is {PARTS_MAX}", parts.len());
    }
    announce(ctx, &parts)?;

    let count = parts.len();
    let look_up = &look_up;
    let lookups = parts.into_iter().map(async |(name, part)| (name, look_up(part).await));
    let mut lookups = stream::iter(lookups).buffer_unordered(CONCURRENT_PARTS_MAX);

    let mut errors = Vec::new();
    // The caller reports the part that ends last. With no parts at all, that's an empty answer.
    let mut last = View::complete([]).of_part("");
    let mut ended = 0;
    while let Some((name, found)) = lookups.next().await {
        ended += 1;
        let found = found.and_then(|view| Ok(ctx.within_limit(view)?.of_part(&name)));
        last = found.unwrap_or_else(|err| {
            ctx.shared().notice_throttling(&err);
            errors.push(error_reason(&err));
            ctx.shared().failure_of(Some(name))
        });
        if ended < count && ctx.shared().is_news(&last) {
            ctx.report(last.clone())?;
        }
    }

    let has_failed = count > 0 && errors.len() == count;
    let reason = merge_health(ctx, errors);
    match reason {
        Some(reason) if has_failed => Err(reason.into()),
        _ => Ok(last),
    }
}

/// Tells the daemon which parts are new, and which are gone.
///
/// It has to know all of them before the first one answers, or it would take that answer for the whole source.
fn announce<P>(ctx: &Context, parts: &BTreeMap<Arc<str>, P>) -> Result<()> {
    let known = ctx.shared().parts();
    if parts.len() > 1 || !known.is_empty() {
        for new in parts.keys().filter(|name| !known.contains(*name)) {
            ctx.report(View::partial([]).of_part(new))?;
        }
    }
    for gone in known.into_iter().filter(|name| !parts.contains_key(name)) {
        ctx.report(View::complete([]).of_part(&gone))?;
        ctx.shared().forget_part(Some(&gone));
    }
    Ok(())
}

/// Combines the parts' errors with whatever they have said about their health, and returns the reason. The worst
/// health wins, and notes only show while there is no problem.
fn merge_health(ctx: &Context, errors: Vec<Reason>) -> Option<Reason> {
    let mut said = ctx.shared().drain_deferred_health();
    said.extend(errors.into_iter().map(|error| (problem_health(&error), Some(error))));
    let worst = [HealthCode::DENIED, HealthCode::DEGRADED, HealthCode::RUNNING]
        .into_iter()
        .find(|worst| said.iter().any(|(health, _)| health == worst))?;
    said.retain(|(health, _)| worst == HealthCode::RUNNING || *health != HealthCode::RUNNING);

    // The parts end in a different order each time, which must not look like a change.
    let mut reasons = Vec::from_iter(said.into_iter().filter_map(|(_, reason)| reason));
    reasons.sort_by(|a, b| a.message().cmp(b.message()));
    reasons.dedup();
    let more = reasons.len().saturating_sub(REASONS_SHOWN_MAX);
    reasons.truncate(REASONS_SHOWN_MAX);
    reasons.extend((more > 0).then(|| format!("and {more} more").into()));

    let reason = Reason::join(reasons);
    ctx.shared().set_health(worst, reason.clone());
    reason
}
