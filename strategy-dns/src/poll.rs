//! Polling loop of all three strategies: look up, report, wait.

use std::{panic::resume_unwind, sync::Arc, time::Duration};

use cluster_sdk::{Completeness, Context, Result, View};
use hickory_resolver::proto::rr::Name;
use tokio::{task::JoinSet, time::sleep};
use tracing::info;

use crate::{
    discovery::{Discovery, DiscoveryResult},
    naming::Naming,
    resolver::{Lookup, Resolver},
    resolver_config::ResolverConfig,
    schedule::Schedule,
};

/// Maximum number of concurrent lookups.
const CONCURRENT_NAMES_MAX: usize = 8;

/// Names to look up, with all settings.
#[derive(Debug)]
pub(crate) struct Poller {
    pub(crate) names: Vec<Name>,
    pub(crate) naming: Naming,
    pub(crate) resolver_config: ResolverConfig,
    pub(crate) schedule: Schedule,
    /// Whether nodes that are missing from a response are removed.
    pub(crate) prune: bool,
}

impl Poller {
    /// Runs until the topology stops.
    pub(crate) async fn run(mut self, ctx: &Context) -> Result<()> {
        let mut is_empty = false;
        loop {
            let mut result = self.discover().await?;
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
            if !self.prune {
                result.views.iter_mut().for_each(|view| view.completeness = Completeness::Partial);
            }
            let wait = self.wait(&result, fastrand::f64());
            report(ctx, result);
            sleep(wait).await;
        }
    }

    async fn discover(&self) -> Result<DiscoveryResult> {
        let resolver = match self.resolver_config.resolver().await? {
            Ok(resolver) => Arc::new(resolver),
            Err(err) => {
                return Ok(DiscoveryResult { views: Vec::new(), reason: Some(err.reason()), ttl: None });
            }
        };
        let mut discovery = Discovery::default();
        for names in self.names.chunks(CONCURRENT_NAMES_MAX) {
            for (name, lookup) in names.iter().zip(look_up(&resolver, names, &self.naming).await) {
                let part = (self.names.len() > 1).then(|| name.to_ascii());
                discovery.add_lookup(part.as_deref(), &lookup, &self.naming);
            }
        }
        Ok(discovery.finish())
    }

    fn wait(&mut self, result: &DiscoveryResult, random: f64) -> Duration {
        match result.ttl {
            Some(ttl) => self.schedule.handle_success(ttl, random),
            None => self.schedule.handle_failure(random),
        }
    }

    fn log_change(&self, is_empty: bool) {
        let names: Vec<_> = self.names.iter().map(Name::to_ascii).collect();
        let names = names.join(", ");
        if is_empty {
            info!(names, "no DNS records");
        } else {
            info!(names, "DNS records found again");
        }
    }
}

/// Reports the result of a round.
fn report(ctx: &Context, result: DiscoveryResult) {
    let refused = result.views.into_iter().find_map(|view| ctx.report(view).err());
    match refused.map(|refused| refused.to_string().into()).or(result.reason) {
        Some(reason) => ctx.degraded(reason),
        None => ctx.healthy(),
    }
}

/// Looks up several names at the same time. Returns the results in the order of the names.
async fn look_up(resolver: &Arc<Resolver>, names: &[Name], naming: &Naming) -> Vec<Lookup> {
    let (first, second) = naming.types();
    let mut running = JoinSet::new();
    for (index, name) in names.iter().cloned().enumerate() {
        let resolver = Arc::clone(resolver);
        running.spawn(async move { (index, resolver.lookup(&name, first, second).await) });
    }
    let mut lookups = Vec::new();
    while let Some(done) = running.join_next().await {
        match done {
            Ok(lookup) => lookups.push(lookup),
            // No task is cancelled, so the error is a panic. It must end the strategy.
            Err(err) => {
                if let Ok(panic) = err.try_into_panic() {
                    resume_unwind(panic);
                }
            }
        }
    }
    lookups.sort_by_key(|(index, _)| *index);
    lookups.into_iter().map(|(_, lookup)| lookup).collect()
}
