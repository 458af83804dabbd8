//! Runs a round of lookups. All three strategies share this code.

use std::{collections::BTreeMap, mem, time::Duration};

use cluster_sdk::{Completeness, Context, Reason, Result, View, anyhow::Context as _};
use futures_util::{StreamExt as _, stream};
use hickory_resolver::proto::rr::RecordType;
use tokio::time::Instant;
use tracing::info;

use crate::{
    basename::Basename,
    discovery::{Discovery, DiscoveryResult},
    naming::Naming,
    options::CommonOptions,
    query::Query,
    resolver::{CONCURRENT_LOOKUPS_MAX, InUse, Lookup, Resolver},
    resolver_config::create_resolver,
    schedule::Schedule,
    selection::Selection,
};

/// The names to look up, their settings, and the state that carries over between rounds.
#[derive(Debug)]
pub(crate) struct Poller {
    queries: Vec<Query>,
    naming: Naming,
    coverage: Coverage,
    schedule: Schedule,
    /// One per query.
    histories: Vec<History>,
    /// How long until the first of the last round's answers expires.
    ttl: Duration,
    /// Whether the last answers had no records. We track this so that only changes are logged.
    is_empty: bool,
}

/// How many of a name's records an answer contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// All records, because the name is a headless Kubernetes Service.
    Service,
    /// All records, unless the answer is a [`Selection`].
    AllOrSelection,
    /// An unknown fraction, so a node never counts as missing.
    Unknown,
}

/// Per-query state that carries over between rounds.
#[derive(Debug, Default)]
struct History {
    in_use: InUse,
    selections: BTreeMap<RecordType, Selection>,
}

impl Poller {
    pub(crate) fn new(
        queries: Vec<Query>,
        naming: Naming,
        coverage: Coverage,
        options: CommonOptions<'_>,
    ) -> Self {
        Self {
            histories: queries.iter().map(|_| History::default()).collect(),
            queries,
            naming,
            coverage,
            schedule: Schedule::new(options.polling_interval.get(), options.max_ttl.get()),
            ttl: Duration::ZERO,
            is_empty: false,
        }
    }

    /// Looks up all names. Each name is a part with its own view: the last view is returned, and the others are
    /// reported. If any name fails, all views are reported and this returns an error.
    pub(crate) async fn discover(&mut self, options: CommonOptions<'_>, ctx: &Context) -> Result<View> {
        let DiscoveryResult { mut views, reason, note, ttl } = self.look_up_all(options, ctx).await?;
        self.ttl = ttl.unwrap_or_default();
        self.log_change(&views);
        // A node that has moved to another name, or was restored, must not go missing before its name is reported.
        if views.len() > 1 {
            for mut view in views.iter().filter(|view| view.completeness == Completeness::Complete).cloned() {
                view.completeness = Completeness::Partial;
                ctx.report(view)?;
            }
        }
        let last = ttl.and_then(|_| views.pop());
        for view in views {
            ctx.report(view)?;
        }
        match (reason, note) {
            (Some(reason), _) => ctx.degraded(reason),
            (None, Some(note)) => ctx.healthy_with_note(note),
            (None, None) => {}
        }
        last.context("the lookup failed")
    }

    pub(crate) fn next_delay(&self, failures: u32, default: Duration) -> Duration {
        match failures {
            0 => default.max(self.schedule.until_expiry(self.ttl, fastrand::f64())),
            _ => self.schedule.after_failures(failures, fastrand::f64()),
        }
    }

    async fn look_up_all(&mut self, options: CommonOptions<'_>, ctx: &Context) -> Result<DiscoveryResult> {
        let local = local_basename(ctx);
        let basenames = self.queries.iter().map(|query| query.basename.as_ref().or(local.as_ref()));
        let Some(basenames) = basenames.collect::<Option<Vec<_>>>() else {
            let reason = Reason::new(
                "cannot name the nodes: node_basename is not set, and the local node has no name",
            );
            return Err(reason.with_help("set node_basename, or give the local node a name").into());
        };
        let resolver = create_resolver(options).await?;

        let mut histories = mem::take(&mut self.histories);
        let pending = self
            .queries
            .iter()
            .zip(&mut histories)
            .map(|(query, history)| self.look_up(&resolver, query, history));
        let lookups: Vec<_> = stream::iter(pending).buffered(CONCURRENT_LOOKUPS_MAX).collect().await;
        self.histories = histories;

        let mut discovery = Discovery::default();
        for ((query, basename), lookup) in self.queries.iter().zip(basenames).zip(lookups) {
            let part = (self.queries.len() > 1).then(|| query.to_string());
            discovery.add_lookup(part.as_deref(), &lookup, &self.naming, basename);
        }
        Ok(discovery.finish())
    }

    async fn look_up(&self, resolver: &Resolver, query: &Query, history: &mut History) -> Lookup {
        let is_service = self.coverage == Coverage::Service;
        let candidates = resolver.search.candidates(query.domain.name(), is_service);
        let before = history.in_use.name.clone();
        let mut lookup =
            resolver.lookup(query.domain.name(), candidates, self.naming.types(), &mut history.in_use).await;
        if history.in_use.name != before {
            history.selections.clear();
        }
        if is_service || lookup.name.as_ref().is_some_and(|name| resolver.search.is_in_cluster(name)) {
            match resolver.check_headless(&lookup).await {
                Err(error) if is_service => return Lookup { failures: vec![error], ..Lookup::default() },
                // With `dns`, each node may have a Service of its own.
                result => lookup.doubt = if self.queries.len() == 1 { result.err() } else { None },
            }
        }
        match self.coverage {
            Coverage::Service => {}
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

    fn log_change(&mut self, views: &[View]) {
        let is_empty =
            views.iter().all(|view| view.completeness == Completeness::Complete && view.nodes.is_empty());
        if views.is_empty() || mem::replace(&mut self.is_empty, is_empty) == is_empty {
            return;
        }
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
