//! The requests that handles send to the controller, and how it answers them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_core::{Explanation, Forgotten, NodeName, NodeUpdate, SecretHolder, UpdatedNode};
use cluster_types::Secret;
use tokio::sync::oneshot;

use super::{Controller, failure_detector::FailureDetector, local_node::UpdateError};
use crate::{check::CheckEvent, clock, desired::DesiredState, error::StartError};

/// A request to the controller. Those that need an answer carry a channel for it.
#[derive(Debug)]
pub(crate) enum Command {
    /// Checks that the controller is responsive.
    Ping(oneshot::Sender<()>),
    Explain(NodeName, oneshot::Sender<Option<Explanation>>),
    /// Returns the versions of the daemons that the failure detector reaches.
    Versions(oneshot::Sender<BTreeMap<NodeName, String>>),
    /// Asks the other daemons for their secrets: all of them if the survey `is_new`, otherwise those that haven't
    /// answered. Returns the answers so far, and whether some are still awaited.
    Secrets {
        is_new: bool,
        answer: oneshot::Sender<(Vec<SecretHolder>, bool)>,
    },
    Forget(NodeName, oneshot::Sender<Option<Forgotten>>),
    UpdateNode {
        update: NodeUpdate,
        /// For a drain, the sockets that the application is listening on.
        sockets: Option<BTreeSet<u64>>,
        answer: oneshot::Sender<Result<UpdatedNode, UpdateError>>,
    },
    /// Reports why the machine is held, or that it isn't.
    SetMachineHold(Option<String>),
    /// Reports whether the parent process has stopped sending keep-alives.
    SetFrozen(bool),
    /// Reports the visible Erlang connections of the parent process.
    SetVisibleNodes(BTreeSet<NodeName>),
    SetSecrets(Vec<Secret>, oneshot::Sender<Result<(), StartError>>),
    /// Asks whether `Apply` would succeed.
    CheckChange(Box<DesiredState>, oneshot::Sender<Result<(), StartError>>),
    Apply(Box<DesiredState>, oneshot::Sender<Result<(), StartError>>),
}

impl Controller {
    pub(super) fn on_command(&mut self, command: Command) {
        match command {
            Command::Ping(answer) => {
                let _gone = answer.send(());
            }
            Command::Explain(name, answer) => {
                let mut explanation = self.membership.explain(&name, clock::now());
                if let (Some(detector), Some(explanation)) = (&self.detector, &mut explanation) {
                    detector.explain(explanation);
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
            Command::Forget(name, answer) => {
                let _gone = answer.send(self.forget(&name));
            }
            Command::UpdateNode { update, sockets, answer } => {
                let _gone = answer.send(self.update_node(update, sockets));
            }
            Command::SetMachineHold(reason) => {
                self.ctx.local_node.set_machine_hold(reason);
                self.publish_local_node();
            }
            Command::SetFrozen(is_frozen) => {
                self.ctx.local_node.set_parent_frozen(is_frozen);
                self.publish_local_node();
            }
            Command::SetVisibleNodes(names) => {
                if let Some(detector) = &mut self.detector {
                    detector.set_visible_nodes(names);
                }
            }
            Command::CheckChange(desired, answer) => {
                let _gone = answer.send(self.check_change(&desired));
            }
            Command::Apply(desired, answer) => {
                let _gone = answer.send(self.change(&desired));
            }
            Command::SetSecrets(secrets, answer) => {
                let _gone = answer.send(self.change(&self.active.desired.clone().with_secrets(secrets)));
            }
        }
    }

    fn change(&mut self, desired: &DesiredState) -> Result<(), StartError> {
        self.check_change(desired)?;
        self.apply(desired);
        Ok(())
    }

    fn update_node(
        &mut self,
        update: NodeUpdate,
        sockets: Option<BTreeSet<u64>>,
    ) -> Result<UpdatedNode, UpdateError> {
        self.ctx.local_node.update(update)?;
        if let Some(sockets) = sockets {
            self.ctx.local_node.handle_check(CheckEvent::Sockets(sockets), false);
        }
        self.publish_local_node();

        let snapshot = self.membership.snapshot();
        let member = self.membership.local_name().and_then(|name| snapshot.members.get(name));
        let member = member.ok_or(UpdateError::NoNode)?;

        let is_announced =
            self.detector.is_some() || self.active.desired.topologies.values().any(|it| it.has_heartbeats());

        Ok(UpdatedNode::builder().member(Arc::clone(member)).announced(is_announced).build())
    }

    /// Removes a node that is gone, both here and at the other daemons. Returns `None` for an unknown node.
    fn forget(&mut self, name: &NodeName) -> Option<Forgotten> {
        let now = clock::now();
        // Stop here if the node is unknown.
        self.membership.explain(name, now)?;

        let topologies = self.membership.forget(name, now);
        if !topologies.is_empty()
            && let Some(detector) = &mut self.detector
        {
            detector.protocol.announce_forget(name);
        }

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
