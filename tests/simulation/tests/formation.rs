//! An explicit-state model checker for the rule of `cluster-host form`, with three founders.
//!
//! A state is what each disk has saved. From each state, every disk takes a step with every view that it could have: of
//! each other disk, it sees the current ballot, an earlier one, or nothing. That covers these faults:
//!
//! | fault | in the model |
//! |---|---|
//! | a partition, a broken link, a daemon that has lost its state | the view lacks some disks |
//! | a delayed message, saved state, a crash between saving and publishing | the view has an earlier ballot |
//! | a crash at any other time | the disk takes no step for a while, because a step depends on nothing but the disk |
//! | a program that fails before it writes data or passes its check | the disk takes more steps after it has started |
//! | a program that fails later, and has kept no data | the same, with an established ballot |
//! | a wiped disk | it never takes a step again, its ballots stay visible, and another disk takes its first step |
//!
//! Views are independent of each other, so they can also go back in time. States that differ only in the disks' IDs
//! count as one. That hides nothing: IDs only decide whom a disk chooses among more than three candidates, and it makes
//! the same choice with a view of just those three.

use std::collections::{HashMap, HashSet, VecDeque};

use cluster_core::formation::{Ballot, DiskId, Outlook, Step};

const FOUNDERS: usize = 3;
const DISKS_MAX: usize = 6;
/// Turns that each disk gets to start once the faults are over.
const RECOVERY_TURNS_MAX: usize = 20;

type Rule = fn(&Ballot, Outlook<'_>) -> Step;

/// For each disk, its position in [`Checker::disks`].
type State = [u16; DISKS_MAX];

/// The limits that make the number of states finite.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    disks: usize,
    rounds_max: u32,
    /// Number of ballots by which a view can be behind.
    lag_max: usize,
    /// Number of disks that can be destroyed, and then be declared lost by an operator.
    lost_max: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Disk {
    /// The ballots that others may still see. The last one is the current one.
    ballots: Vec<Ballot>,
    is_lost: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Violation {
    /// Two different lists have founded a cluster.
    Split,
    /// A founder has walked away from a cluster that counts on it. With more disks, that leads to a split.
    Desertion,
    /// A disk whose program has worked founds a cluster again.
    Refounding,
    /// The faults are over, and some instance still never starts.
    Stuck,
}

struct Checker {
    rule: Rule,
    bounds: Bounds,
    /// All ways to renumber the disks.
    renumberings: Vec<Vec<DiskId>>,
    disks: Vec<Disk>,
    positions: HashMap<Disk, u16>,
    /// For the position of a disk, its position after each renumbering.
    renumbered: HashMap<u16, Vec<u16>>,
}

#[test]
fn three_disks_found_one_cluster_whatever_an_operator_declares_lost() {
    assert_safe(Bounds { disks: 3, rounds_max: 2, lag_max: 1, lost_max: 2 });
}

#[test]
fn four_disks_found_one_cluster_in_the_first_round() {
    assert_safe(Bounds { disks: 4, rounds_max: 1, lag_max: 1, lost_max: 0 });
}

#[test]
fn a_disk_whose_program_has_worked_never_founds_again() {
    // The control only knows whether the program has been started.
    fn forgetful(own: &Ballot, outlook: Outlook<'_>) -> Step {
        Ballot { established: false, ..own.clone() }.step(outlook)
    }

    let bounds = Bounds { disks: 4, rounds_max: 1, lag_max: 1, lost_max: 0 };
    let explore = |rule| Checker::new(rule, bounds).explore(|disks| find_refounding(rule, disks));
    assert_eq!(explore(Ballot::step).map(drop), Ok(()));
    assert_eq!(explore(forgetful).unwrap_err().0, Violation::Refounding);
}

#[test]
#[ignore = "make sim"]
fn sim_large_five_disks_found_one_cluster() {
    assert_safe(Bounds { disks: 5, rounds_max: 2, lag_max: 1, lost_max: 0 });
}

#[test]
#[ignore = "make sim"]
fn sim_large_views_of_any_age_cause_no_split() {
    assert_safe(Bounds { disks: 5, rounds_max: 1, lag_max: usize::MAX, lost_max: 0 });
    assert_safe(Bounds { disks: 4, rounds_max: 2, lag_max: usize::MAX, lost_max: 0 });
}

#[test]
#[ignore = "make sim"]
fn sim_large_declaring_a_founder_lost_causes_no_split() {
    assert_safe(Bounds { disks: 5, rounds_max: 1, lag_max: 1, lost_max: 1 });
    assert_safe(Bounds { disks: 4, rounds_max: 2, lag_max: 1, lost_max: 1 });
}

/// A control: the limit of 2N − 1 disks is tight.
#[test]
#[ignore = "make sim"]
fn sim_large_six_disks_can_found_two_clusters() {
    let bounds = Bounds { disks: 6, rounds_max: 1, lag_max: 0, lost_max: 0 };
    assert_eq!(violation(Ballot::step, bounds), Violation::Split);
}

/// A control: this is what a script does with `cluster-host wait --members 3`.
#[test]
fn counting_to_three_founds_two_clusters() {
    fn count(own: &Ballot, outlook: Outlook<'_>) -> Step {
        let mut founders =
            Vec::from_iter(outlook.answering.iter().copied().take(FOUNDERS - 1).chain([own.disk]));
        founders.sort_unstable();
        if own.started || founders.len() < FOUNDERS {
            return Step::AwaitFounders;
        }
        Step::Save(Ballot { round: 1, founders, started: true, ..own.clone() })
    }

    let bounds = Bounds { disks: 4, rounds_max: 1, lag_max: 0, lost_max: 0 };
    let mut checker = Checker::new(count, bounds);
    let (violation, _) = checker.explore(find_split).unwrap_err();
    assert_eq!(violation, Violation::Split);
}

/// A control: the lost founder's vote may have reached another founder, so nobody may leave without asking the others.
#[test]
fn leaving_as_soon_as_a_founder_is_declared_lost_is_unsafe() {
    fn hasty(own: &Ballot, outlook: Outlook<'_>) -> Step {
        match own.step(outlook) {
            Step::Save(next) if !next.lost.is_empty() => {
                Step::Save(Ballot { founders: Vec::new(), lost: Vec::new(), ..next })
            }
            step => step,
        }
    }

    let bounds = Bounds { disks: 3, rounds_max: 1, lag_max: 1, lost_max: 1 };
    assert_eq!(violation(hasty, bounds), Violation::Desertion);
}

#[track_caller]
fn assert_safe(bounds: Bounds) {
    match check(Ballot::step, bounds) {
        Ok(states) => println!("{bounds:?}: {states} states"),
        Err((violation, disks)) => panic!("{violation:?} with {disks:#?}"),
    }
}

#[track_caller]
fn violation(rule: Rule, bounds: Bounds) -> Violation {
    check(rule, bounds).unwrap_err().0
}

fn check(rule: Rule, bounds: Bounds) -> Result<usize, (Violation, Vec<Disk>)> {
    Checker::new(rule, bounds).explore(|disks| {
        find_split(disks).or_else(|| find_desertion(disks)).or_else(|| try_recovery(rule, disks))
    })
}

/// A lost disk doesn't count: the operator has promised that whatever it started is gone.
fn living(disks: &[Disk]) -> impl Iterator<Item = &Ballot> {
    disks.iter().filter(|disk| !disk.is_lost).map(Disk::ballot)
}

/// Returns the ballots of the living disks that have started a new cluster.
fn foundings(disks: &[Disk]) -> impl Iterator<Item = &Ballot> {
    living(disks).filter(|ballot| ballot.started && !ballot.founders.is_empty())
}

fn differ(one: &Ballot, other: &Ballot) -> bool {
    (one.round, &one.founders) != (other.round, &other.founders)
}

fn find_split(disks: &[Disk]) -> Option<Violation> {
    let first = foundings(disks).next()?;
    foundings(disks).any(|other| differ(first, other)).then_some(Violation::Split)
}

fn find_desertion(disks: &[Disk]) -> Option<Violation> {
    let winner = foundings(disks).next()?;
    let has_deserted = |other: &Ballot| winner.founders.contains(&other.disk) && differ(winner, other);
    living(disks).any(has_deserted).then_some(Violation::Desertion)
}

/// Lets the program of each started disk work and then fail, and looks for a view in which that disk does anything but
/// join or wait. No other disk reads `established`, so this needs no states of its own.
fn find_refounding(rule: Rule, disks: &[Disk]) -> Option<Violation> {
    let mut violation = None;
    for own in living(disks).filter(|ballot| ballot.started) {
        let own = Ballot { established: true, ..own.clone() };
        let others = Vec::from_iter(disks.iter().filter(|other| other.ballot().disk != own.disk));

        for_each_view(&others, &mut Vec::new(), &mut Vec::new(), &mut |ballots, answering| {
            for is_running in [false, true] {
                let step =
                    rule(&own, Outlook { ballots, answering, lost: &[], is_running, is_settled: true });
                if step != if is_running { Step::Join } else { Step::AwaitCluster } {
                    violation = Some(Violation::Refounding);
                }
            }
        });
    }
    violation
}

/// Ends all faults, and lets the living disks take turns with a complete and current view.
fn try_recovery(rule: Rule, disks: &[Disk]) -> Option<Violation> {
    let mut ballots = Vec::from_iter(disks.iter().map(|disk| disk.ballot().clone()));
    let living = Vec::from_iter(living(disks).map(|ballot| ballot.disk));
    let lost = lost(disks);

    for _ in 0..RECOVERY_TURNS_MAX {
        for &id in &living {
            let own = ballots.remove(id as usize);
            let answering = Vec::from_iter(living.iter().copied().filter(|other| *other != id));
            let is_running = ballots.iter().any(|other| other.started && answering.contains(&other.disk));
            let outlook = Outlook {
                ballots: &ballots,
                answering: &answering,
                lost: &lost,
                is_running,
                is_settled: true,
            };
            let next = apply(rule, &own, outlook).unwrap_or(own);
            ballots.insert(id as usize, next);
        }

        // Too few disks can't start, but they have to be free to vote with a replacement.
        let is_done =
            |ballot: &Ballot| ballot.started || (living.len() < FOUNDERS && ballot.founders.is_empty());
        if living.iter().all(|&id| is_done(&ballots[id as usize])) {
            return None;
        }
    }
    Some(Violation::Stuck)
}

/// Returns the ballot that the command saves after one step, if there is one.
fn apply(rule: Rule, own: &Ballot, outlook: Outlook<'_>) -> Option<Ballot> {
    match rule(own, outlook) {
        Step::Save(next) => Some(next),
        Step::Found => {
            assert_eq!(own.founders.len(), FOUNDERS, "{own:?} founds without a list");
            Some(Ballot { started: true, ..own.clone() })
        }
        Step::Join => Some(Ballot { started: true, ..own.clone() }),
        Step::AwaitFounders | Step::AwaitVotes(_) | Step::AwaitCluster => None,
    }
}

fn lost(disks: &[Disk]) -> Vec<DiskId> {
    disks.iter().filter(|disk| disk.is_lost).map(|disk| disk.ballot().disk).collect()
}

impl Checker {
    fn new(rule: Rule, bounds: Bounds) -> Self {
        let mut renumberings = vec![Vec::new()];
        for (places, id) in (1..=bounds.disks).zip(0..) {
            let insert = |order: &Vec<DiskId>, place| [&order[..place], &[id], &order[place..]].concat();
            renumberings = renumberings
                .iter()
                .flat_map(|order| (0..places).map(move |place| insert(order, place)))
                .collect();
        }
        Self {
            rule,
            bounds,
            renumberings,
            disks: Vec::new(),
            positions: HashMap::new(),
            renumbered: HashMap::new(),
        }
    }

    /// Visits all reachable states, breadth first. Returns their number, or the first one that `judge` objects to.
    fn explore(
        &mut self,
        judge: impl Fn(&[Disk]) -> Option<Violation>,
    ) -> Result<usize, (Violation, Vec<Disk>)> {
        let mut initial = State::default();
        for (position, id) in initial.iter_mut().zip(0..).take(self.bounds.disks) {
            let ballot = Ballot { disk: id, expect: FOUNDERS, ..Ballot::default() };
            *position = self.position(Disk { ballots: vec![ballot], is_lost: false });
        }

        let mut seen = HashSet::from([initial]);
        let mut queue = VecDeque::from([initial]);
        while let Some(state) = queue.pop_front() {
            let positions = state.iter().take(self.bounds.disks);
            let disks = Vec::from_iter(positions.map(|&position| self.disks[usize::from(position)].clone()));
            if let Some(violation) = judge(&disks) {
                return Err((violation, disks));
            }

            for index in 0..disks.len() {
                for changed in self.changes(&disks, index) {
                    let mut next = state;
                    next[index] = self.position(changed);
                    let next = self.representative(next);
                    if seen.insert(next) {
                        queue.push_back(next);
                    }
                }
            }
        }
        Ok(seen.len())
    }

    /// Returns everything that one disk can become in one step.
    fn changes(&self, disks: &[Disk], index: usize) -> Vec<Disk> {
        let disk = &disks[index];
        if disk.is_lost {
            return Vec::new();
        }

        let own = disk.ballot();
        let lost = lost(disks);
        let others = Vec::from_iter(disks.iter().filter(|other| other.ballot().disk != own.disk));
        let mut outcomes = Vec::new();
        for_each_view(&others, &mut Vec::new(), &mut Vec::new(), &mut |ballots, answering| {
            // A program that has started may be up or not, and each declaration may have arrived or not.
            let may_run = ballots.iter().any(|ballot| ballot.started);
            for is_running in [false, true].into_iter().filter(|is_running| may_run || !is_running) {
                for lost in sublists(&lost) {
                    let outlook = Outlook { ballots, answering, lost, is_running, is_settled: true };
                    if let Some(next) = apply(self.rule, own, outlook)
                        && next != *own
                        && next.round <= self.bounds.rounds_max
                        && !outcomes.contains(&next)
                    {
                        outcomes.push(next);
                    }
                }
            }
        });

        let mut changes =
            Vec::from_iter(outcomes.into_iter().map(|next| disk.after(next, self.bounds.lag_max)));
        if lost.len() < self.bounds.lost_max {
            changes.push(Disk { is_lost: true, ..disk.clone() });
        }
        changes
    }

    /// Returns the smallest of the states that differ from this one only in the disks' IDs.
    fn representative(&mut self, state: State) -> State {
        let positions = &state[..self.bounds.disks];
        for &position in positions {
            if !self.renumbered.contains_key(&position) {
                let disk = &self.disks[usize::from(position)];
                let variants = Vec::from_iter(self.renumberings.iter().map(|ids| disk.renumbered(ids)));
                let variants = variants.into_iter().map(|variant| self.position(variant)).collect();
                self.renumbered.insert(position, variants);
            }
        }

        let variants = Vec::from_iter(positions.iter().map(|position| &self.renumbered[position]));
        let states = self.renumberings.iter().enumerate().map(|(renumbering, ids)| {
            let mut state = State::default();
            for (&id, variants) in ids.iter().zip(&variants) {
                state[id as usize] = variants[renumbering];
            }
            state
        });
        states.min().unwrap()
    }

    fn position(&mut self, disk: Disk) -> u16 {
        *self.positions.entry(disk).or_insert_with_key(|disk| {
            self.disks.push(disk.clone());
            u16::try_from(self.disks.len() - 1).unwrap()
        })
    }
}

/// Calls `visit` with the ballots and the disks of each possible view of `others`.
fn for_each_view(
    others: &[&Disk],
    ballots: &mut Vec<Ballot>,
    ids: &mut Vec<DiskId>,
    visit: &mut impl FnMut(&[Ballot], &[DiskId]),
) {
    let Some((disk, rest)) = others.split_first() else { return visit(ballots, ids) };
    for_each_view(rest, ballots, ids, visit);

    for ballot in &disk.ballots {
        ballots.push(ballot.clone());
        ids.push(ballot.disk);
        for_each_view(rest, ballots, ids, visit);
        ids.pop();
        ballots.pop();
    }
}

/// Returns all subsets of at most two disks.
fn sublists(disks: &[DiskId]) -> impl Iterator<Item = &[DiskId]> {
    assert!(disks.len() <= 2);
    [&[][..]].into_iter().chain(disks.windows(1)).chain(disks.windows(2))
}

impl Disk {
    fn ballot(&self) -> &Ballot {
        self.ballots.last().unwrap()
    }

    fn after(&self, next: Ballot, lag_max: usize) -> Self {
        let mut ballots = self.ballots[self.ballots.len().saturating_sub(lag_max)..].to_vec();
        ballots.push(next);
        Self { ballots, is_lost: false }
    }

    fn renumbered(&self, ids: &[DiskId]) -> Self {
        let mut disk = self.clone();
        for ballot in &mut disk.ballots {
            ballot.disk = ids[ballot.disk as usize];
            for list in [&mut ballot.founders, &mut ballot.lost] {
                *list = list.iter().map(|&id| ids[id as usize]).collect();
                list.sort_unstable();
            }
        }
        disk
    }
}
