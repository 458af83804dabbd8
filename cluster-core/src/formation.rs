//! Decides whether an instance founds a cluster or joins one. This is the rule behind `cluster-host form`.
//!
//! On its first start, a program such as etcd must be told whether to create a cluster or join one. If two machines
//! both decide to create one, you end up with two clusters. So the first N instances, the *founders*, have to agree on
//! the list of founders before any of them starts. N is the command's `--expect` option: see
//! `docs/guides/forming.md` in the repository.
//!
//! They agree by voting, in numbered *rounds*. Each data directory, a *disk*, has one [`Ballot`]. Its instance saves
//! the ballot, and only then publishes it, so a crash can't make it forget a vote that others have seen.
//! [`Ballot::step`] compares it with the ballots of the others, which may be out of date or missing altogether.
//!
//! A disk is *undecided* while it has no vote, *bound* while it waits for the outcome of its vote, and *started* once
//! the program has been started on it. Once that program has data or passes its check, the disk is also *established*.
//!
//! ```text
//!                 votes for a list                 every founder has cast that vote
//!   undecided ───────────────────────► bound ────────────────────────────────────────► started
//!     │    ▲                             │                                               ▲
//!     │    └─────────────────────────────┘                                               │
//!     │      a founder will never cast it                                                │
//!     └──────────────────────────────────────────────────────────────────────────────────┘
//!                               an instance is running, so join it
//! ```
//!
//! # Why there is only one cluster
//!
//! A list wins only if all of its N founders have voted for it in the same round. A founder takes its vote back only
//! when it knows that the list can't win, so no disk is ever on two winning lists. Two clusters would therefore need 2N
//! disks, and can't form as long as at most 2N − 1 ever take part. Neither time nor the failure detector has a part in
//! this argument.
//!
//! `tests/simulation/tests/formation.rs` checks it by visiting every reachable state.

/// Identifies a data directory. An emptied directory gets a new one, because it has forgotten its votes.
pub type DiskId = u32;

/// What one disk has promised to the others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub struct Ballot {
    /// The disk that holds this ballot.
    pub disk: DiskId,
    /// Number of founders that the instance expects, or 0 if it only joins.
    pub expect: usize,
    /// The last round in which the disk has voted or abstained. It never votes in that round again.
    pub round: u32,
    /// The list that the disk is bound to, in ascending order. It includes the disk itself, or else is empty.
    pub founders: Vec<DiskId>,
    /// Checksum of the founders' hosts. The caller sets it when the disk becomes bound. It's part of the vote, because
    /// founders that start with different addresses for each other don't form one cluster.
    pub hosts: u32,
    /// Founders that an operator has declared lost. If there are any, the disk is trying to call off its vote.
    pub lost: Vec<DiskId>,
    /// Whether the program has been started on this disk. The vote is final from then on.
    pub started: bool,
    /// Whether the program has ever had data on this disk, or passed its check. It never founds a cluster from then on.
    #[serde(default)]
    pub established: bool,
    /// Number of instances that founded the cluster, or 0 if that's unknown. It plays no part in the vote.
    #[serde(default)]
    pub size: usize,
}

/// What an instance knows about the other instances of its service.
#[derive(Debug, Clone, Copy)]
pub struct Outlook<'a> {
    /// Their last known ballots, including those of dead instances.
    pub ballots: &'a [Ballot],
    /// The disks whose daemons answer.
    pub answering: &'a [DiskId],
    /// The disks that an operator has declared lost for good.
    pub lost: &'a [DiskId],
    /// Whether the program is running on one of the instances.
    pub is_running: bool,
    /// Whether no instance has come or gone for a moment. Waiting for that avoids needless rounds, and gives an
    /// existing cluster time to show up.
    pub is_settled: bool,
}

/// What an instance does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Save this ballot, and then publish it.
    Save(Ballot),
    /// Start a new cluster with the founders on the ballot.
    Found,
    /// Join the running instances.
    Join,
    /// Wait until there are enough instances to vote.
    AwaitFounders,
    /// Wait for the votes of these founders.
    AwaitVotes(Vec<DiskId>),
    /// Wait for a running instance, because this one must not found a cluster.
    AwaitCluster,
}

impl Ballot {
    /// Returns the next step of an instance whose program has no data.
    #[must_use]
    pub fn step(&self, outlook: Outlook<'_>) -> Step {
        if self.is_bound() {
            // Another founder may have started on the strength of this vote, so nothing else matters until it's decided.
            self.count_votes(outlook)
        } else if self.may_found_again(outlook) {
            // This goes before joining. The others may be running, and yet be waiting for this founder to do its part.
            Step::Found
        } else if outlook.is_running && outlook.is_settled {
            Step::Join
        } else if self.started {
            Step::AwaitCluster
        } else {
            self.vote(outlook)
        }
    }

    /// Whether the disk has cast a vote whose outcome it doesn't know yet.
    #[must_use]
    pub fn is_bound(&self) -> bool {
        !self.started && !self.founders.is_empty()
    }

    /// Returns a bound disk's next step: found the cluster, keep waiting, or withdraw a vote that can't win.
    fn count_votes(&self, outlook: Outlook<'_>) -> Step {
        let is_heeded =
            |other: &&Self| self.founders.contains(&other.disk) && !self.lost.contains(&other.disk);
        for other in outlook.ballots.iter().filter(is_heeded) {
            if self.has_same_vote(other) {
                // That founder has seen all the votes, including any that haven't reached us.
                if other.started {
                    return Step::Found;
                }
            } else if other.started || other.round >= self.round {
                // It will never cast our vote, or has taken it back because yet another founder never will.
                return Step::Save(self.abstention(self.round));
            }
        }

        // A lost founder's vote may have reached one of the others. So first, each of them has to promise on disk that
        // it won't act on that vote any more.
        let mut lost = self.founders.clone();
        lost.retain(|disk| self.lost.contains(disk) || outlook.lost.contains(disk));
        if lost != self.lost {
            return Step::Save(Self { lost, ..self.clone() });
        }

        let agrees = |other: &Self| self.has_same_vote(other) && other.lost == lost;
        let mut missing = self.other_founders_without(outlook, agrees);
        missing.retain(|disk| !lost.contains(disk));
        if !missing.is_empty() {
            Step::AwaitVotes(missing)
        } else if lost.is_empty() {
            Step::Found
        } else {
            Step::Save(self.abstention(self.round))
        }
    }

    /// Whether a founder can repeat its start. Its program has exited before it wrote any data or passed its check, as it does
    /// after a typo in its options.
    fn may_found_again(&self, outlook: Outlook<'_>) -> bool {
        // A founder that is out of reach might have the cluster's data by now.
        let agrees = |other: &Self| self.has_same_vote(other) && outlook.answering.contains(&other.disk);
        let is_founder = self.expect > 0 && !self.founders.is_empty() && !self.established;

        is_founder && outlook.is_settled && self.other_founders_without(outlook, agrees).is_empty()
    }

    /// Returns an undecided disk's next step: vote for a list, abstain, or wait.
    fn vote(&self, outlook: Outlook<'_>) -> Step {
        let mut candidates = Vec::from_iter(outlook.ballots.iter().chain([self]));
        candidates.retain(|it| !outlook.lost.contains(&it.disk));

        // Even a dead instance proves that a cluster exists.
        let may_found = self.expect > 0 && !candidates.iter().any(|it| it.started);
        let waiting = if may_found { Step::AwaitFounders } else { Step::AwaitCluster };
        if !outlook.is_settled {
            return waiting;
        }

        // Choose the lowest disk ids among the instances that answer, so that everyone who sees the same candidates
        // votes for the same list.
        candidates.retain(|it| it.expect == self.expect);
        candidates.retain(|it| it.disk == self.disk || outlook.answering.contains(&it.disk));
        candidates.sort_by_key(|it| it.disk);
        if !candidates.is_sorted_by(|one, next| one.disk < next.disk) {
            // A disk has been copied, perhaps with a machine image, and its copies could vote differently.
            return waiting;
        }
        candidates.truncate(self.expect);
        let founders = Vec::from_iter(candidates.iter().map(|it| it.disk));

        if may_found && founders.len() == self.expect && founders.contains(&self.disk) {
            // Take the first round in which all of them either have voted for this list, or still can.
            let rounds =
                candidates.iter().map(|it| it.round.saturating_add((it.founders != founders).into()));
            let round = rounds.fold(self.round.saturating_add(1), u32::max);
            return Step::Save(Self { round, founders, ..self.clone() });
        }

        // Whoever has voted for a list with this disk is stuck until it learns that the disk won't follow.
        let proposals = outlook.ballots.iter().filter(|it| it.founders.contains(&self.disk));
        match proposals.map(|it| it.round).max() {
            Some(round) if round > self.round => Step::Save(self.abstention(round)),
            _ => waiting,
        }
    }

    /// Returns the other founders that have no ballot for which `agrees` is true.
    fn other_founders_without(&self, outlook: Outlook<'_>, agrees: impl Fn(&Self) -> bool) -> Vec<DiskId> {
        let has_agreed = |disk| outlook.ballots.iter().any(|other| other.disk == disk && agrees(other));
        self.founders.iter().copied().filter(|&disk| disk != self.disk && !has_agreed(disk)).collect()
    }

    fn has_same_vote(&self, other: &Self) -> bool {
        self.round == other.round && self.founders == other.founders && self.hosts == other.hosts
    }

    /// Returns a ballot without a vote, which tells the others that this disk won't vote in `round` or before.
    fn abstention(&self, round: u32) -> Self {
        Self { disk: self.disk, expect: self.expect, round, ..Self::default() }
    }
}
