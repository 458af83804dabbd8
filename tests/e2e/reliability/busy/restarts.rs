//! Restarting a daemon, all daemons or all machines gives back the cluster you had.
//!
//! Two identical clusters go through the same random actions. Then one of them restarts, while the other, the
//! *control*, keeps running. Afterwards, each daemon must show the same members, drains, attributes and
//! endpoints as its twin in the control. Only these differences are allowed:
//!
//! - A reboot ends plain drains and attributes that were set at run time, so the test ends them in the control.
//! - Incarnations and timestamps change.
//! - A dead member that nobody has forgotten doesn't have to be listed again.
//! - A member that fails its check may be `discovered` instead of `down`, because it hasn't been up since.
//!
//! `PROPTEST_RNG_SEED` picks other actions. To narrow down a failure, leave some kinds out, as in
//! `RESTARTS_WITHOUT=Hold,AddVpn`.

mod action;
mod fleet;

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    time::{Duration, Instant},
};

use fastrand::Rng;
use test_support::{now, random, wait_until};

use self::{
    action::{Action, Kind},
    fleet::{Fleet, MACHINES, Picture, Stop, WATCHER},
};
use crate::harness::lab::{self, Lab};

/// Each round builds on the previous ones, so later restarts begin with a state that was restored before.
const ROUNDS: usize = 3;
const ACTIONS_PER_ROUND: usize = 10;
/// A restarted daemon shows its saved members at first, and takes up to 10 s to give up on them. A shorter
/// agreement with the control would prove nothing.
const AGREEMENT_MIN: Duration = Duration::from_secs(10);
/// Endpoints can be stale for 30 s, and a busy machine needs some time on top of that.
const DISAGREEMENT_MAX: Duration = Duration::from_secs(60);
/// A comparison takes 40 requests, so it runs less often than other conditions.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Scope {
    OneDaemon,
    AllDaemons,
    AllMachines,
}

/// The cluster that restarts, and its control.
struct Experiment<'a> {
    subject: Fleet<'a>,
    control: Fleet<'a>,
    random: Rng,
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn one_daemon_comes_back_the_same_after_a_stop() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::OneDaemon, Stop::Clean));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn one_daemon_comes_back_the_same_after_a_crash() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::OneDaemon, Stop::Abrupt));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn all_daemons_come_back_the_same_after_a_stop() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::AllDaemons, Stop::Clean));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn all_daemons_come_back_the_same_after_a_crash() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::AllDaemons, Stop::Abrupt));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn all_machines_come_back_the_same_after_a_shutdown() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::AllMachines, Stop::Clean));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn all_machines_come_back_the_same_after_a_power_loss() {
    lab::run(2 * MACHINES, |lab| check(lab, Scope::AllMachines, Stop::Abrupt));
}

fn check(lab: &Lab, scope: Scope, stop: Stop) {
    let seed = random().get_seed();
    println!("PROPTEST_RNG_SEED={seed}");

    // Each of the six tests gets its own actions from the same seed.
    let test_number = 2 * scope as u64 + stop as u64;
    let mut experiment = Experiment {
        subject: Fleet::start(lab, "subject", 1),
        control: Fleet::start(lab, "control", 1 + MACHINES),
        random: Rng::with_seed(seed.wrapping_mul(6).wrapping_add(test_number)),
    };
    experiment.subject.wait_formed();
    experiment.control.wait_formed();

    for round in 1..=ROUNDS {
        println!("round {round}");
        for _ in 0..ACTIONS_PER_ROUND {
            experiment.act();
        }
        experiment.wait_agreement("before the restart", Duration::ZERO);

        match scope {
            Scope::OneDaemon => experiment.restart_one_daemon(stop),
            Scope::AllDaemons => experiment.restart_all_daemons(stop),
            Scope::AllMachines => experiment.reboot(stop),
        }
        experiment.wait_agreement("after the restart", AGREEMENT_MIN);

        // The clusters would also agree if both had lost something.
        for machine in experiment.subject.instances() {
            experiment.subject.wait_noticed(machine);
        }
    }
}

impl Experiment<'_> {
    /// Applies one random action to both clusters.
    fn act(&mut self) {
        let action = Action::random(&mut self.random, &self.control);
        println!("  {action:?}");

        action.apply(&mut self.control);
        action.apply(&mut self.subject);

        // The result of the next action may depend on this one, so both clusters must have noticed it.
        self.control.wait_noticed(action.machine);
        self.subject.wait_noticed(action.machine);
    }

    fn restart_one_daemon(&mut self, stop: Stop) {
        let machine = self.random.choice(self.subject.living()).unwrap();
        let is_slow = self.random.bool();
        println!("  restart the daemon of machine {machine}: {stop:?}, slow: {is_slow}");

        self.subject.stop_daemon(machine, stop);
        if is_slow && machine != WATCHER {
            self.subject.wait_not_up(machine);
        }
        self.maybe_restart_application(machine);
        self.subject.start_daemon(machine);
    }

    fn restart_all_daemons(&mut self, stop: Stop) {
        let stop_order = self.shuffled_machines();
        let start_order = self.shuffled_machines();
        println!("  stop the daemons {stop_order:?}, and start {start_order:?}: {stop:?}");

        for machine in stop_order {
            self.subject.stop_daemon(machine, stop);
        }
        for machine in start_order {
            self.maybe_restart_application(machine);
            self.subject.start_daemon(machine);
        }
    }

    /// Sometimes restarts an application while its daemon is dead. Only the control sees that happen.
    fn maybe_restart_application(&mut self, machine: usize) {
        let is_chosen = self.random.u8(..4) == 0;
        if !is_chosen || machine == WATCHER || !Kind::RestartApplication.is_enabled() {
            return;
        }

        println!("  meanwhile, restart the application of machine {machine}");
        self.subject.restart_application(machine);
        self.control.restart_application(machine);
        self.control.wait_noticed(machine);
    }

    fn reboot(&mut self, stop: Stop) {
        let stop_order = self.shuffled_machines();
        let start_order = self.shuffled_machines();
        println!("  switch off the machines {stop_order:?}, and boot {start_order:?}: {stop:?}");

        for machine in stop_order {
            self.subject.power_off(machine, stop);
            self.control.end_what_a_reboot_ends(machine);
        }
        for machine in start_order {
            self.subject.boot(machine);
        }
    }

    fn shuffled_machines(&mut self) -> Vec<usize> {
        let mut machines = self.subject.living();
        self.random.shuffle(&mut machines);
        machines
    }

    /// Waits until both clusters have looked the same for `duration` without a break.
    fn wait_agreement(&self, when: &str, duration: Duration) {
        let began = now();
        let mut agreed_since: Option<Instant> = None;

        loop {
            let compared_at = now();
            let differences = differences(&self.subject.picture(), &self.control.picture());

            if differences.is_empty() {
                let since = *agreed_since.get_or_insert(compared_at);
                if compared_at.duration_since(since) >= duration {
                    println!(
                        "  the clusters agree {when}, after {} s",
                        since.duration_since(began).as_secs()
                    );
                    return;
                }
            } else {
                agreed_since = None;
                let waited = compared_at.duration_since(began);
                assert!(waited < DISAGREEMENT_MAX, "the clusters differ {when}:\n{differences}");
            }

            let next = now() + COMPARISON_INTERVAL;
            wait_until("the next comparison", || now() >= next);
        }
    }
}

/// Describes each answer that differs from the control's, or that isn't final yet.
fn differences(subject: &Picture, control: &Picture) -> String {
    let mut text = String::new();

    let questions: BTreeSet<&String> = subject.answers.keys().chain(control.answers.keys()).collect();
    for question in questions {
        let actual = subject.answers.get(question).map_or("nothing", String::as_str);
        let expected = control.answers.get(question).map_or("nothing", String::as_str);
        if actual != expected {
            writeln!(text, "{question}\n  subject: {actual}\n  control: {expected}").unwrap();
        }
    }

    for doubt in subject.doubts.iter().chain(&control.doubts) {
        writeln!(text, "{doubt}").unwrap();
    }
    text
}
