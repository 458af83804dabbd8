//! Polling loop of all three strategies: look up, report, wait.

use std::{collections::BTreeMap, time::Duration};

use cluster_sdk::{Completeness, Context, Reason, Result, View};
use futures_util::{StreamExt as _, stream};
use hickory_resolver::proto::rr::{Name, RecordType};
use tokio::time::{Instant, timeout};
use tracing::info;

use crate::{
    basename::Basename,
    discovery::{Discovery, DiscoveryResult},
    naming::Naming,
    query::Query,
    resolver::{CONCURRENT_LOOKUPS_MAX, Lookup, Resolver},
    resolver_config::ResolverConfig,
    schedule::Schedule,
    selection::Selection,
};

/// Names to look up, with all settings.
#[derive(Debug)]
pub(crate) struct Poller {
    pub(crate) queries: Vec<Query>,
    pub(crate) naming: Naming,
    pub(crate) resolver_config: ResolverConfig,
    pub(crate) schedule: Schedule,
    pub(crate) coverage: Coverage,
}

/// How many of the records of a name an answer contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    All,
    /// All records, unless the answer is a [`Selection`].
    AllOrSelection,
    /// An unknown share, so no node is ever missing.
    Unknown,
}

/// State of one query that is kept between rounds.
#[derive(Debug, Default)]
struct History {
    /// Absolute name that last had records.
    name: Option<Name>,
    selections: BTreeMap<RecordType, Selection>,
}

impl Poller {
    /// Runs until the topology stops.
    pub(crate) async fn run(mut self, ctx: &Context) -> Result<()> {
        let mut histories: Vec<_> = self.queries.iter().map(|_| History::default()).collect();
        let mut is_empty = false;
        loop {
            let local = local_basename(ctx);
            let result = self.discover(local.as_ref(), &mut histories).await?;
            ctx.count("rounds", 1);
            ctx.count("failed_rounds", u64::from(result.ttl.is_none()));
            if !result.views.is_empty() {
                let is_empty_view =
                    |view: &View| view.completeness == Completeness::Complete && view.nodes.is_empty();
                let now = result.views.iter().all(is_empty_view);
                if std::mem::replace(&mut is_empty, now) != now {
                    self.log_change(now);
                }
            }
            let wait = self.wait(&result, fastrand::f64());
            report(ctx, result);
            let renamed = async {
                while local_basename(ctx) == local {
                    ctx.local_changed().await;
                }
            };
            let _elapsed = timeout(wait, renamed).await;
        }
    }

    async fn discover(&self, local: Option<&Basename>, histories: &mut [History]) -> Result<DiscoveryResult> {
        let basenames = self.queries.iter().map(|query| query.basename.as_ref().or(local));
        let Some(basenames) = basenames.collect::<Option<Vec<_>>>() else {
            let reason = Reason::new(
                "cannot name the nodes: node_basename is not set, and the local node has no name",
            );
            return Ok(DiscoveryResult::failed(reason.with_help("set node_basename, or [node].name")));
        };
        let resolver = match self.resolver_config.resolver().await? {
            Ok(resolver) => resolver,
            Err(err) => return Ok(DiscoveryResult::failed(err.reason())),
        };
        let lookups = self
            .queries
            .iter()
            .zip(histories)
            .map(|(query, history)| self.look_up(&resolver, query, history));
        let lookups: Vec<_> = stream::iter(lookups).buffered(CONCURRENT_LOOKUPS_MAX).collect().await;
        let mut discovery = Discovery::default();
        for ((query, basename), lookup) in self.queries.iter().zip(basenames).zip(lookups) {
            let part = (self.queries.len() > 1).then(|| query.to_string());
            discovery.add_lookup(part.as_deref(), &lookup, &self.naming, basename);
        }
        Ok(discovery.finish())
    }

    async fn look_up(&self, resolver: &Resolver, query: &Query, history: &mut History) -> Lookup {
        let mut lookup =
            resolver.lookup(query.domain.name(), self.naming.types(), history.name.as_ref()).await;
        if lookup.name.is_some() && lookup.name != history.name {
            *history = History { name: lookup.name.clone(), selections: BTreeMap::new() };
        }
        match self.coverage {
            Coverage::All => {}
            Coverage::AllOrSelection => {
                for (kind, records) in &mut lookup.found {
                    let selection = history.selections.entry(*kind).or_default();
                    lookup.is_partial |=
                        selection.handle_answer(Instant::now().into_std(), records) == Completeness::Partial;
                }
            }
            Coverage::Unknown => lookup.is_partial = true,
        }
        if let Naming::Addresses { family, .. } = &self.naming {
            resolver.resolve_targets(&mut lookup, family.types()).await;
        }
        lookup
    }

    fn wait(&mut self, result: &DiscoveryResult, random: f64) -> Duration {
        match result.ttl {
            Some(ttl) => self.schedule.handle_success(ttl, random),
            None => self.schedule.handle_failure(random),
        }
    }

    fn log_change(&self, is_empty: bool) {
        let names: Vec<_> = self.queries.iter().map(|query| query.domain.to_string()).collect();
        let names = names.join(", ");
        if is_empty {
            info!(names, "no DNS records");
        } else {
            info!(names, "DNS records found again");
        }
    }
}

fn local_basename(ctx: &Context) -> Option<Basename> {
    ctx.local().name?.as_str().split_once('@')?.0.parse().ok()
}

/// Reports the result of a round.
fn report(ctx: &Context, result: DiscoveryResult) {
    let refused = result.views.into_iter().find_map(|view| ctx.report(view).err());
    match (refused.map(|refused| refused.to_string().into()).or(result.reason), result.note) {
        (Some(reason), _) => ctx.degraded(reason),
        (None, Some(note)) => ctx.healthy_with_note(note),
        (None, None) => ctx.healthy(),
    }
}
