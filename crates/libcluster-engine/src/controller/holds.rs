//! Applies the holds to the local nodes, and has their changes stored.

use cluster_core::{HoldName, LocalKey};

use super::{
    Controller, Output,
    holders::{Holder, choose_names, move_holds},
};

impl Controller {
    /// Returns the nodes with the names that their holds have now.
    pub(super) fn holders(&self) -> Vec<Holder> {
        let nodes = self.ctx.locals.iter();
        let holders = nodes.filter_map(|(key, tracker)| {
            Some(Holder {
                key: key.clone(),
                node: tracker.local().name.clone()?,
                hold: tracker.hold.name.clone()?,
            })
        });
        holders.collect()
    }

    /// Names the nodes' holds, and moves those that had another name `before`.
    pub(super) fn assign_holds(&mut self, before: &[Holder]) {
        let specific = Vec::from_iter(self.ctx.locals.iter().filter_map(|(key, tracker)| {
            let node = tracker.configured()?;
            let hold = match tracker.found() {
                Some(_) => HoldName::of_found(&node),
                None => HoldName::of(&node, key.instance()),
            };
            Some(Holder { key: key.clone(), node: node.name().clone(), hold })
        }));
        let names = choose_names(&specific);
        self.outputs.extend(move_holds(&mut self.holds, before, &specific, &names));

        for (Holder { key, hold, .. }, name) in specific.into_iter().zip(names) {
            let names = (Some(name), Some(hold));
            let is_named = self
                .ctx
                .locals
                .get(&key)
                .is_some_and(|it| (&it.hold.name, &it.hold.specific_name) == (&names.0, &names.1));
            if !is_named && let Some(tracker) = self.ctx.locals.get_mut(&key) {
                (tracker.hold.name, tracker.hold.specific_name) = names;
            }
        }
        self.follow_holds();
    }

    /// Holds one node, or releases it if there is no reason.
    pub(super) fn set_hold(&mut self, key: &LocalKey, reason: Option<String>) {
        // A hold that covers several nodes has to be split first, so that the others keep theirs.
        self.assign_holds(&self.holders());

        let Some(name) = self.ctx.locals.get(key).and_then(|tracker| tracker.hold.name.clone()) else {
            return;
        };
        match &reason {
            Some(reason) => self.holds.insert(name.clone(), reason.clone()),
            None => self.holds.remove(&name),
        };
        self.outputs.push_back(Output::SaveHold(name, reason));
        self.follow_holds();
    }

    /// Applies the holds to the nodes that they cover.
    pub(super) fn follow_holds(&mut self) {
        let outdated = self.ctx.locals.iter().filter(|(_, tracker)| !tracker.hold.is_current(&self.holds));
        for key in Vec::from_iter(outdated.map(|(key, _)| key.clone())) {
            if let Some(tracker) = self.ctx.locals.get_mut(&key) {
                tracker.follow_holds(&self.holds);
            }
        }
    }
}
