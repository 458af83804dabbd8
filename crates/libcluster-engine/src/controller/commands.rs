//! Answers the requests that handles send to the controller.

use std::{collections::BTreeSet, sync::Arc};

use cluster_core::{Forgotten, LocalKey, NodeName, NodeUpdate, Now, UpdatedNode};

use super::{
    Command, Controller, DetectorOutput, Output, failure_detector::FailureDetector, local_node::UpdateError,
};
use crate::{check::CheckEvent, desired::DesiredState, error::StartError};

impl Controller {
    pub(super) fn on_command(&mut self, command: Command, now: Now) {
        match command {
            Command::Ping(answer) => {
                let _gone = answer.send(());
            }
            Command::Explain(name, answer) => {
                let mut explanation = self.membership.explain(&name, now);
                if let (Some(detector), Some(explanation)) = (&self.detector, &mut explanation) {
                    detector.explain(explanation, now.instant);
                }
                let _gone = answer.send(explanation);
            }
            Command::Versions(answer) => {
                let _gone =
                    answer.send(self.detector.as_ref().map(FailureDetector::versions).unwrap_or_default());
            }
            Command::Secrets { is_new, answer } => {
                let survey = self.detector.as_mut().and_then(|detector| detector.survey_secrets(is_new));
                let _gone = answer.send(survey.unwrap_or_default());
            }
            Command::UsesSecrets(values, answer) => {
                let _gone = answer.send(self.detector.as_ref().is_some_and(|it| it.uses_secrets(&values)));
            }
            Command::Forget(name, answer) => {
                let _gone = answer.send(self.forget(&name, now));
            }
            Command::UpdateNode { key, update, sockets, answer } => {
                let _gone = answer.send(self.update_node(&key, update, sockets, now));
            }
            Command::SetHolds(holds) => {
                self.holds = holds;
                self.follow_holds();
            }
            Command::SetFrozen(is_frozen) => self.ctx.locals.anchor_mut().set_parent_frozen(is_frozen),
            Command::SetVisibleNodes(names) => {
                if let Some(detector) = &mut self.detector {
                    detector.protocol.set_visible_nodes(names);
                }
            }
            Command::CheckChange(desired, answer) => {
                let _gone = answer.send(self.check_change(&desired));
            }
            Command::Apply(desired, answer) => {
                let _gone = answer.send(self.change(&desired, now));
            }
            Command::SetSecrets(secrets, answer) => {
                let _gone = answer.send(self.change(&self.active.desired.clone().with_secrets(secrets), now));
            }
        }
    }

    fn change(&mut self, desired: &DesiredState, now: Now) -> Result<(), StartError> {
        self.check_change(desired)?;
        self.apply(desired, &self.holders(), now);
        if let Some(detector) = &desired.detector {
            self.outputs.push_back(Output::Detector(DetectorOutput::ReadSecrets(detector.secrets.clone())));
        }
        Ok(())
    }

    fn update_node(
        &mut self,
        key: &LocalKey,
        update: NodeUpdate,
        sockets: Option<BTreeSet<u64>>,
        now: Now,
    ) -> Result<UpdatedNode, UpdateError> {
        let unknown = || UpdateError::UnknownInstance(key.instance().unwrap_or_default().to_owned());
        let tracker = self.ctx.locals.get_mut(key).ok_or_else(unknown)?;

        let hold = update.hold.clone();
        tracker.update(update)?;
        if let Some(sockets) = sockets {
            tracker.handle_check(CheckEvent::Sockets(sockets), false);
        }
        let name = tracker.local().name.clone();

        if let Some(reason) = hold {
            self.set_hold(key, reason);
        }
        self.publish_locals(now);

        let snapshot = self.membership.snapshot();
        let member = name.and_then(|name| snapshot.members.get(&name)).ok_or(UpdateError::NoNode)?;

        let is_announced =
            self.detector.is_some() || self.active.desired.topologies.values().any(|it| it.has_heartbeats());

        Ok(UpdatedNode::builder().member(Arc::clone(member)).announced(is_announced).build())
    }

    /// Removes a node that is gone, both here and at the other daemons. Returns `None` for an unknown node.
    fn forget(&mut self, name: &NodeName, now: Now) -> Option<Forgotten> {
        // Stop here if the node is unknown.
        self.membership.explain(name, now)?;

        let topologies = match &mut self.detector {
            Some(detector) => detector.protocol.forget(name, &mut self.membership, now),
            None => self.membership.forget(name, now),
        };

        // A source that still lists the node keeps it around, and the operator needs to know which.
        let after = self.membership.explain(name, now);
        let reported_by = after.into_iter().flat_map(|after| after.reported_by).map(|report| report.topology);
        Some(
            Forgotten::builder()
                .name(name.clone())
                .removed_from(topologies)
                .reported_by(reported_by.collect())
                .build(),
        )
    }
}
