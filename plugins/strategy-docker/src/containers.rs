//! Combines the engine's lists with its events. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    engine::{Container, Details, Event},
    signal,
};

/// The containers as of one connection to the engine, by their IDs.
#[derive(Debug, Default)]
pub(crate) struct Containers {
    listed: BTreeMap<String, Container>,
    /// What the events have said about each container since its last start.
    marks: BTreeMap<String, Mark>,
    /// Those that have started or exited since the last list was requested, which may thus have their earlier ports.
    restarted: BTreeSet<String>,
    is_outdated: bool,
}

#[derive(Debug)]
enum Mark {
    /// It was sent these signals. Most of them mean nothing, such as a request to reload.
    Signaled(BTreeSet<u8>),
    /// It has exited, although Docker may still list it as running.
    Dead,
}

/// Whether a container should get requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    Ready,
    Unready,
    Stopping,
}

impl Containers {
    /// Notes that a list is being requested, and returns the details that needn't be asked for again.
    pub(crate) fn begin_list(&mut self) -> BTreeMap<String, Details> {
        self.is_outdated = false;
        self.restarted.clear();
        self.listed.iter().map(|(id, container)| (id.clone(), container.details.clone())).collect()
    }

    pub(crate) fn handle_list(&mut self, list: Vec<Container>) {
        let is_current =
            |id: &String| !self.restarted.contains(id) && !matches!(self.marks.get(id), Some(Mark::Dead));
        self.listed.retain(|id, _| self.restarted.contains(id));
        for container in list.into_iter().filter(|container| is_current(&container.summary.id)) {
            self.listed.insert(container.summary.id.clone(), container);
        }
    }

    /// Returns whether the event may have changed the [running](Self::running) containers.
    pub(crate) fn handle_event(&mut self, Event { action, actor }: &Event) -> bool {
        let id = &actor.id;
        let is_listed = self.listed.contains_key(id);
        // Docker appends the new health after a colon.
        match action.split(':').next().unwrap_or_default() {
            "start" => {
                self.marks.remove(id);
                self.restarted.insert(id.clone());
            }
            "kill" => {
                let sent = actor.attributes.as_ref().and_then(|it| signal::number(it.get("signal")?));
                let mark = self.marks.entry(id.clone()).or_insert(Mark::Signaled(BTreeSet::new()));
                if let Mark::Signaled(signals) = mark {
                    signals.extend(sent);
                }
            }
            "die" => {
                self.marks.insert(id.clone(), Mark::Dead);
                self.listed.remove(id);
            }
            "destroy" | "remove" => {
                self.marks.remove(id);
                self.restarted.insert(id.clone());
                self.listed.remove(id);
            }
            "pause" | "unpause" | "health_status" | "rename" => {}
            _ => return false,
        }
        self.is_outdated = true;
        is_listed
    }

    /// Whether an event has arrived since the last list was requested.
    pub(crate) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (&Container, Condition)> {
        self.listed.values().map(|container| (container, self.condition(container)))
    }

    fn condition(&self, Container { summary, details, is_unhealthy }: &Container) -> Condition {
        let is_told_to_stop = match self.marks.get(&summary.id) {
            Some(Mark::Signaled(signals)) => {
                signals.iter().any(|it| signal::stops(*it, &details.stop_signal))
            }
            Some(Mark::Dead) | None => false,
        };
        if is_told_to_stop || summary.state == "stopping" {
            Condition::Stopping
        } else if *is_unhealthy || summary.state == "paused" {
            Condition::Unready
        } else {
            Condition::Ready
        }
    }
}

#[cfg(test)]
mod tests;
