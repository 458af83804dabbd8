//! Keeps each finder's list and health, and decides which of the listed nodes run.

mod list;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_core::{Found, Health, LocalKey, Reason, Report};
use cluster_types::plugin::InstanceStatus;

use self::list::{FoundList, LISTED_MAX, Listed};
use super::mailbox::is_placeholder;
use crate::{
    desired::{Claims, Clash, DesiredFinder, DesiredNode},
    problems::{ProblemKind, Problems, Subjects},
};

/// How long a strategy may take for its first list. Docker needs up to 12 s when it starts.
const FIRST_ANSWER_TIME_MAX: Duration = Duration::from_secs(15);

const FAILING: ProblemKind = ProblemKind {
    label: "source_failing",
    check: "source",
    message: "a source of services is failing, so its last list stands",
    help: "'cluster-host doctor' tests the source",
};
const NOTED: ProblemKind = ProblemKind {
    label: "source_note",
    check: "source",
    message: "a source of services reports a problem",
    help: "correct those entries in the source",
};
const SKIPPED: ProblemKind = ProblemKind {
    label: "skipped_service",
    check: "source",
    message: "found, but skipped",
    help: "correct those entries in the source",
};

type Locals = BTreeMap<LocalKey, DesiredNode>;

/// The finders by name.
#[derive(Debug, Default)]
pub(super) struct Finders(BTreeMap<String, Finder>);

#[derive(Debug)]
pub(super) struct Finder {
    list: FoundList,
    progress: Progress,
    /// What the running strategy says about its source.
    status: Option<InstanceStatus>,
}

#[derive(Debug)]
enum Progress {
    /// The strategy has until this time for its first report.
    Awaited(Instant),
    Answered,
    /// It has exited, or has never answered. Only a report ends that, so that a loop of restarts is one problem.
    Failed(Reason),
}

impl Finders {
    /// Adds, changes and removes finders. Each one that stays keeps its list.
    pub(super) fn configure(&mut self, desired: &BTreeMap<String, DesiredFinder>, now: Instant) {
        self.0.retain(|name, _| desired.contains_key(name));
        for (name, DesiredFinder { template, .. }) in desired {
            if let Some(finder) = self.0.get_mut(name) {
                finder.list.set_template(Arc::clone(template));
                continue;
            }
            let list = FoundList::new(name, Arc::clone(template));
            let progress = Progress::Awaited(now + FIRST_ANSWER_TIME_MAX);
            self.0.insert(name.clone(), Finder { list, progress, status: None });
        }
    }

    /// Hands a finder's list on to the same one under another name.
    pub(super) fn rename(&mut self, old: &str, new: &str) {
        if let Some(mut finder) = self.0.remove(old) {
            finder.list.finder = new.into();
            self.0.insert(new.to_owned(), finder);
        }
    }

    /// Lists a service from before the daemon restarted, if its finder still exists.
    pub(super) fn restore(&mut self, Found { finder, part, node }: &Found) {
        if let Some(finder) = self.get_mut(finder) {
            finder.list.insert(node.clone(), part.clone());
        }
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Finder> {
        self.0.get_mut(name)
    }

    /// Replaces the found services among the local nodes, and returns the nodes that are skipped.
    ///
    /// The configured nodes win any clash, then the `running` ones, and then the first by name.
    pub(super) fn admit(&self, locals: &mut Locals, running: &Locals) -> Subjects {
        locals.retain(|_, node| node.found.is_none());
        let mut claims = Claims::default();
        for (key, node) in &*locals {
            claims.add(key, node.claims());
        }

        let mut queue = Vec::from_iter(self.0.values().flat_map(|finder| finder.list.nodes()));
        queue.sort_by_cached_key(|listed| (!is_running(listed, running), LocalKey::of_found(&listed.found)));
        let mut skipped = Subjects::new();
        for Listed { found, service } in queue {
            let key = LocalKey::of_found(found);
            let subject = format!("{}/{}", found.finder, found.node.name().basename());
            let service = service.clone().or_else(|reason| {
                let kept = last_good(found, running).ok_or_else(|| reason.clone())?;
                let reason = reason.map_message(|why| {
                    format!("only its new options, so it keeps its last good ones: {why}")
                });
                skipped.insert(subject.clone(), Some(reason));
                Ok(kept)
            });
            let granted = service.and_then(|service| {
                claims.grant(&key, service.claims()).map(|()| service).map_err(|clash| explain(&clash))
            });
            match granted {
                Ok(service) => drop(locals.insert(key, service)),
                Err(reason) => drop(skipped.insert(subject, Some(reason))),
            }
        }

        for (name, _) in self.0.iter().filter(|(_, finder)| finder.list.has_overflowed) {
            let reason = Reason::new(format!("the source lists more than {LISTED_MAX} nodes"));
            skipped.insert(
                format!("{name}/…"),
                Some(reason.with_help("make it list only this machine's services")),
            );
        }
        skipped
    }

    /// Whether a finder that has nothing to go by may be about to answer.
    pub(super) fn is_pending(&self) -> bool {
        self.0.values().any(|finder| finder.due().is_some() && finder.list.nodes().next().is_none())
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.values().filter_map(Finder::due).min()
    }

    /// Returns whether a finder has run out of time.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        let is_due = self.poll_timeout().is_some_and(|due| due <= now);
        for finder in self.0.values_mut().filter(|finder| finder.due().is_some_and(|due| due <= now)) {
            finder.progress = Progress::Failed("the strategy hasn't answered yet".into());
        }
        is_due
    }

    /// Returns whether each finder's list is current.
    pub(super) fn are_up(&self) -> impl Iterator<Item = (&String, bool)> {
        self.0.iter().map(|(name, finder)| (name, finder.is_up()))
    }

    pub(super) fn is_up(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(Finder::is_up)
    }

    /// Publishes the finders' own problems.
    pub(super) fn publish_health(&self, problems: &Problems) {
        let collect = |reason: fn(&Finder) -> Option<Reason>| {
            self.0.iter().filter_map(|(name, finder)| Some((name.clone(), Some(reason(finder)?)))).collect()
        };
        problems.replace(&FAILING, collect(Finder::failure));
        problems.replace(&NOTED, collect(Finder::note));
    }

    /// Publishes the result of [`Self::admit`].
    pub(super) fn publish_skipped(skipped: Subjects, problems: &Problems) {
        problems.replace(&SKIPPED, skipped);
    }
}

impl Finder {
    pub(super) fn handle_start(&mut self) {
        self.list.handle_start();
        // Otherwise, a strategy that restarts with other options would look repaired before it has answered.
        if let Some(reason) = self.failure() {
            self.progress = Progress::Failed(reason);
        }
        self.status = None;
    }

    pub(super) fn handle_report(&mut self, report: &Report) {
        self.list.handle_report(report);
        if !is_placeholder(report) {
            self.progress = Progress::Answered;
        }
    }

    pub(super) fn handle_status(&mut self, status: InstanceStatus) {
        // A strategy that only reports changes has no other way to say that there are no nodes.
        if status.health == Health::Running {
            self.progress = Progress::Answered;
        }
        self.status = Some(status);
    }

    pub(super) fn handle_exit(&mut self, reason: Reason) {
        self.progress = Progress::Failed(reason);
        self.status = None;
    }

    fn is_up(&self) -> bool {
        matches!(self.progress, Progress::Answered) && self.failure().is_none()
    }

    fn due(&self) -> Option<Instant> {
        if let (Progress::Awaited(due), None) = (&self.progress, &self.status) { Some(*due) } else { None }
    }

    fn failure(&self) -> Option<Reason> {
        if let Some(status) = &self.status
            && status.health != Health::Running
        {
            return Some(status.reason.clone().unwrap_or_else(|| "the strategy gave no reason".into()));
        }
        if let Progress::Failed(reason) = &self.progress { Some(reason.clone()) } else { None }
    }

    fn note(&self) -> Option<Reason> {
        self.status.as_ref().filter(|status| status.health == Health::Running)?.reason.clone()
    }
}

/// Whether the very same instance runs already.
fn is_running(Listed { found, service }: &Listed, running: &Locals) -> bool {
    let Ok(service) = service else { return last_good(found, running).is_some() };
    let Some(node) = running.get(&LocalKey::of_found(found)) else { return false };
    node.addresses == service.addresses && node.found.as_ref().is_some_and(|it| it.finder == found.finder)
}

/// Returns the options that a node runs with, if its source still has it at the same addresses.
///
/// Only the source's latest entry is saved, so these options don't outlast a restart of the daemon.
fn last_good(found: &Arc<Found>, running: &Locals) -> Option<DesiredNode> {
    let node = running.get(&LocalKey::of_found(found))?;
    let before = node.found.as_ref()?;
    let is_same = before.finder == found.finder && before.node.addresses().eq(found.node.addresses());
    // The source's word on its readiness still counts.
    is_same.then(|| DesiredNode { found: Some(Arc::clone(found)), ..node.clone() })
}

fn explain(clash: &Clash) -> Reason {
    Reason::new(clash.to_string()).with_help(clash.help())
}
