//! Exchanges ballots with the other instances through the daemon, and explains what is holding things up.

use std::{fmt::Write as _, sync::Arc};

use anyhow::anyhow;
use cluster_client::{Client, MemberFilter, NodeUpdate, UpdatedNode};
use cluster_core::{
    Member, MemberState, NodeName, ReasonCode, SERVICE_ATTRIBUTE,
    formation::{Ballot, DiskId, Outlook, Step},
    host_and_port,
};

use super::record::is_valid;
use crate::{
    cli::{ApiArgs, CommandError, output::headline},
    text::{joined, prefixed},
};

/// The attribute that holds an instance's ballot, as JSON.
const BALLOT_ATTRIBUTE: &str = "form";
/// The attribute in which an operator lists the disks that are lost for good. It can be set on any instance.
const LOST_ATTRIBUTE: &str = "form_lost";
/// The maximum number of instances to name in a message.
const NAMED_MAX: usize = 20;

/// A snapshot of the local service's instances, as the daemon sees them.
pub(super) struct Survey {
    ballot: Ballot,
    local: UpdatedNode,
    own_address: String,
    others: Vec<Instance>,
    lost: Vec<DiskId>,
    /// Whether every topology has answered.
    is_complete: bool,
}

struct Instance {
    member: Arc<Member>,
    /// `None` if it has no valid one. Such an instance doesn't count as answering.
    address: Option<String>,
    ballot: Option<Ballot>,
    answers: bool,
    has_started: bool,
}

/// Sets or removes the local node's ballot, whichever directory the old one came from.
pub(super) async fn replace(client: &Client, ballot: Option<&Ballot>) -> Result<UpdatedNode, CommandError> {
    let text = ballot.map(|ballot| serde_json::json!(ballot).to_string());
    Ok(client.update_node(&NodeUpdate::attributes([(BALLOT_ATTRIBUTE, text.as_deref())])).await?)
}

/// Makes sure that the local node has this ballot. Fails if it has another directory's, or the two would keep
/// overwriting each other.
pub(super) async fn publish(client: &Client, ballot: &Ballot) -> Result<UpdatedNode, CommandError> {
    let local = client.update_node(&NodeUpdate::default()).await?;
    match ballot_of(&local.member) {
        Some(published) if published == *ballot => Ok(local),
        Some(other) if other.disk != ballot.disk => Err(anyhow!(
            "'cluster-host form' for another directory is using the daemon of {}; give each program a table in \
             [services], and pass --instance SERVICE",
            local.member.name
        )
        .into()),
        _ => replace(client, Some(ballot)).await,
    }
}

pub(super) fn ballot_of(member: &Member) -> Option<Ballot> {
    serde_json::from_str(member.attributes.get(BALLOT_ATTRIBUTE)?).ok()
}

impl Survey {
    /// Publishes the local ballot and reads everyone else's.
    pub(super) async fn take(api: &ApiArgs, ballot: &Ballot) -> Result<Self, CommandError> {
        // The default socket depends on which daemon is running, so look for it each time.
        let client = api.client().await?;
        let local = publish(&client, ballot).await?;
        let own_address = address(&local.member).ok_or_else(|| {
            anyhow!(
                "{:?} has no valid host name or IP address; correct it in [node]",
                local.member.name.as_str()
            )
        })?;

        // The companion asks every second, and has no use for the rest of a large cluster.
        let mut filter = MemberFilter::default();
        if let Some(service) = local.member.attributes.get(SERVICE_ATTRIBUTE).filter(|_| ballot.started) {
            filter.add("service", service)?;
        }
        let list = client.members_matching(&filter).await?;

        let mut others = Vec::new();
        let mut lost = Vec::new();
        for member in list.members {
            // A listed node that has never answered may turn out to be an instance, so it's worth a mention.
            let is_undescribed = !member.answers() && member.attributes.get(SERVICE_ATTRIBUTE).is_none();
            if !member.has_same_service(&local.member) && !is_undescribed {
                continue;
            }

            let (ballot, address) = (ballot_of(&member), address(&member));
            lost.extend(
                member.attributes.list(LOST_ATTRIBUTE).filter_map(|disk| disk.parse::<DiskId>().ok()),
            );
            lost.extend(ballot.iter().flat_map(|ballot| &ballot.lost));

            // A first start needs a check, so being up reveals a cluster that was started without `form`. But a member
            // without an incarnation is only up because a list says so.
            let has_started = match &ballot {
                Some(ballot) => ballot.started,
                None => member.incarnation.is_some() && has_passed_check(&member),
            };
            let answers = member.answers() && !list.unconfirmed.contains(&member.name) && address.is_some();
            if !member.is_self {
                others.push(Instance { member, address, ballot, answers, has_started });
            }
        }

        // A disk that has moved to another address lingers under its old name, where it would look like a copy. But if it
        // had started there, that still proves that a cluster exists.
        let answering = others.iter().filter(|it| it.answers).filter_map(Instance::disk);
        let present = Vec::from_iter(answering.chain([ballot.disk]));
        others.retain(|it| {
            it.answers || it.ballot.as_ref().is_none_or(|old| old.started || !present.contains(&old.disk))
        });

        Ok(Self { ballot: ballot.clone(), local, own_address, others, lost, is_complete: list.complete })
    }

    /// Applies the rule. `is_quiet` says whether the same instances have been answering for a while.
    pub(super) fn step(&self, is_quiet: bool) -> Step {
        self.ballot.step(Outlook {
            ballots: &Vec::from_iter(self.others.iter().filter_map(|it| it.ballot.clone())),
            answering: &Vec::from_iter(self.answering().filter_map(Instance::disk)),
            lost: &self.lost,
            is_running: self.others.iter().any(Instance::is_running),
            is_settled: is_quiet && self.is_complete,
        })
    }

    pub(super) fn own_address(&self) -> String {
        self.own_address.clone()
    }

    /// Whether the local program passes its check.
    pub(super) fn is_healthy(&self) -> bool {
        self.local.healthy
    }

    /// Returns the addresses of the instances that were up, and whose daemons have stopped answering.
    pub(super) fn dead(&self) -> Vec<String> {
        let dead =
            self.others.iter().filter(|it| it.member.state == MemberState::Down && !it.member.answers());
        dead.filter_map(|it| it.address.clone()).collect()
    }

    /// Returns how many instances founded the cluster, according to the others. Returns 0 if none of them knows.
    pub(super) fn size(&self) -> usize {
        self.answering().filter_map(|it| Some(it.ballot.as_ref()?.size)).max().unwrap_or(0)
    }

    /// Returns the instances that are left out because they have no valid address.
    pub(super) fn skipped(&self) -> Vec<NodeName> {
        self.others.iter().filter(|it| it.address.is_none()).map(|it| it.member.name.clone()).collect()
    }

    /// Returns the addresses of all instances that answer, including this one.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.addresses_where(|_| true)
    }

    /// Returns the addresses of `founders`, one of which is this instance.
    pub(super) fn addresses_of(&self, founders: &[DiskId]) -> Vec<String> {
        self.addresses_where(|it| {
            it.disk().is_some_and(|disk| disk != self.ballot.disk && founders.contains(&disk))
        })
    }

    /// Returns the list for a join or a restart: this instance, and those whose program has been started, healthy or not.
    pub(super) fn started(&self) -> Vec<String> {
        self.addresses_where(|it| it.has_started)
    }

    /// Returns the first address among the other instances whose program is running.
    pub(super) fn first_running(&self) -> Option<String> {
        self.others.iter().filter(|it| it.is_running()).filter_map(|it| it.address.clone()).min()
    }

    fn addresses_where(&self, is_wanted: impl Fn(&Instance) -> bool) -> Vec<String> {
        let others = self.answering().filter(|it| is_wanted(it)).filter_map(|it| it.address.clone());
        let mut addresses = Vec::from_iter(others.chain([self.own_address()]));
        addresses.sort();
        addresses
    }

    fn answering(&self) -> impl Iterator<Item = &Instance> {
        self.others.iter().filter(|it| it.answers)
    }

    /// Says what a step is waiting for, with a line for each of the other instances.
    pub(super) fn explain(&self, step: &Step, api: &ApiArgs) -> String {
        let mut text = match step {
            Step::AwaitVotes(_) => "waiting for the other founders' votes".to_owned(),
            Step::AwaitCluster => "waiting for a running instance to join".to_owned(),
            _ => format!("waiting for {} founders", self.ballot.expect),
        };
        let mut add = |line: &str| {
            let _written = write!(text, "\n  {}", headline(line));
        };

        for instance in self.others.iter().take(NAMED_MAX) {
            add(&format!("{} {}", instance.member.name, self.describe(instance)));
        }
        let undiscovered = self.ballot.expect.saturating_sub(self.others.len() + 1);
        if undiscovered > 0 {
            add(&format!("{undiscovered} more not discovered yet; if that lasts, run 'cluster-host doctor'"));
        }
        if !self.is_complete {
            add("a topology hasn't answered yet; see 'cluster-host topologies'");
        }
        if !self.local.announced {
            add(
                "the daemon can't reach the others with this node's vote; add [failure_detector] to its config file",
            );
        }
        if self.lost.contains(&self.ballot.disk) {
            add("this node's disk was declared lost, so it can only join");
        }

        if *step == Step::AwaitCluster {
            add("an instance counts as running if it passes its check and is neither drained nor held");
        }
        if let Step::AwaitVotes(missing) = step {
            let is_gone = |disk: &&DiskId| !self.answering().any(|it| it.disk() == Some(**disk));
            let gone = joined(missing.iter().filter(is_gone), ",");
            if !gone.is_empty() {
                let option = prefixed(" --instance ", api.instance.as_ref());
                add(&format!("the vote can't end without disk {gone}, so bring it back if you can"));
                add(
                    "if it's off or wiped for good, and no machine has joined it, run this on any waiting machine:",
                );
                add(&format!("  cluster-host attributes {LOST_ATTRIBUTE}={gone}{option}"));
            }
        }
        text
    }

    fn describe(&self, instance: &Instance) -> String {
        let Member { state, reason, .. } = &*instance.member;
        let state = format!("{state}{}", prefixed(": ", reason.as_ref()));
        let Some(Ballot { disk, expect, ref founders, started, .. }) = instance.ballot else {
            return format!("isn't running 'cluster-host form' ({state})");
        };

        let situation = if self.lost.contains(&disk) {
            "was declared lost".to_owned()
        } else if !instance.answers {
            format!("doesn't answer ({state})")
        } else if disk == self.ballot.disk {
            "has a copy of this node's data directory; empty one of the two".to_owned()
        } else if started {
            format!("has started ({state})")
        } else if expect == 0 {
            "has --join-only".to_owned()
        } else if expect != self.ballot.expect {
            format!("has --expect {expect}")
        } else if self.ballot.founders.contains(&disk) && *founders != self.ballot.founders {
            "hasn't cast the same vote; if that lasts, check that 'cluster-host form' still runs there"
                .to_owned()
        } else {
            "is waiting too".to_owned()
        };
        format!("(disk {disk}) {situation}")
    }
}

impl Instance {
    fn is_running(&self) -> bool {
        self.answers && self.has_started && self.member.is_up()
    }

    fn disk(&self) -> Option<DiskId> {
        Some(self.ballot.as_ref()?.disk)
    }
}

/// Whether a member passes its check, or once did. A drain or a hold is only given as the reason while it does.
fn has_passed_check(member: &Member) -> bool {
    matches!(member.state, MemberState::Up | MemberState::Down)
        || member.reason_code() == Some(ReasonCode::Draining)
}

/// Returns a member's first valid address that has a port, falling back to its first valid one.
fn address(member: &Member) -> Option<String> {
    let addresses = member.addresses_or_host().filter(|address| is_valid(address));
    addresses.min_by_key(|address| host_and_port(address).1.is_none()).map(str::to_owned)
}
