//! Strategies and connectors with one fault each, for tests of `cluster-host`.
//!
//! | strategy | behaviour |
//! |---|---|
//! | `fixed` | reports its nodes once, and waits |
//! | `static_list` | finds the same nodes with each look-up |
//! | `finishes` | reports its nodes once, and ends |
//! | `panics` | reports its nodes, and panics later |
//! | `fails` | reports its nodes, and returns an error later |
//! | `reports_empty` | reports its nodes, and later a complete list without nodes |
//! | `slow` | does nothing, and can be stopped |
//! | `stuck` | blocks its thread, and cannot be stopped |
//! | `noisy` | writes many log lines, and counts |
//! | `too_many` | reports one node, and then many |
//! | `breaks` | ends or damages its process: see [`Fault`] |
//!
//! | connector | behaviour |
//! |---|---|
//! | `attaching` | reads the state of the local node from a file |
//! | `dying-own`, `dying-persistent` | abort when a file contains `die` |

mod attaching;
mod behaving;
mod crashing;
mod failing;

use std::time::Duration;

use cluster_sdk::{Node, Result};
use schemars::JsonSchema;
use serde::Deserialize;

pub use attaching::{Attaching, AttachingConfig};
pub use behaving::{
    Finishes, Fixed, FixedConfig, Noisy, NoisyConfig, Slow, StaticList, TooMany, TooManyConfig,
};
pub use crashing::{Breaks, BreaksConfig, DyingConfig, DyingOwn, DyingPersistent, Fault};
pub use failing::{Fails, Panics, ReportsEmpty, Stuck};

cluster_sdk::export_plugin!(
    strategies: [Fixed, Panics, Fails, ReportsEmpty, Finishes, Slow, Stuck, Noisy, TooMany, Breaks],
    discover: [StaticList],
    connectors: [Attaching, DyingOwn, DyingPersistent],
);

/// No options.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NoOptions {}

/// Nodes to report, and the delay of the fault.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Delayed {
    /// Nodes to report at the start, if there are any
    #[serde(default)]
    nodes: Vec<String>,
    /// Milliseconds from the start to the fault
    #[serde(default)]
    after_ms: u64,
}

impl Delayed {
    /// Reports the nodes, and waits until the fault is due.
    async fn report_and_wait(&self, ctx: &cluster_sdk::Context) -> Result<()> {
        if !self.nodes.is_empty() {
            ctx.report(cluster_sdk::View::complete(nodes(&self.nodes)?))?;
        }
        tokio::time::sleep(Duration::from_millis(self.after_ms)).await;
        Ok(())
    }
}

fn nodes(names: &[String]) -> Result<Vec<Node>> {
    Ok(names.iter().map(|name| Node::try_new(name)).collect::<Result<_, _>>()?)
}
