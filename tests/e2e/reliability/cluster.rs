//! Faults in a cluster of three machines with `authenticated_gossip` and the failure detector. A fault of one
//! machine affects the third one.

use std::path::Path;

use rustix::process::Signal;
use test_support::{now, write_file};

use super::{check_losses, kill, sustain, within};
use crate::harness::{
    host::{Host, Launch},
    lab::{Lab, run, tool},
};

/// Default of `heartbeat_interval`.
const INTERVAL_S: u64 = 5;
/// Default of `heartbeat_timeout`.
const TIMEOUT_S: u64 = 30;
/// Times in which the failure detector reports a dead machine and a frozen daemon, according to the guide.
const DEAD_S: u64 = 2;
const FROZEN_S: u64 = 6;

#[test]
#[ignore = "make lab SUITE=faults"]
fn packet_loss_changes_no_member() {
    run(3, |lab| {
        let hosts = start(lab, &[]);
        lab.all().for_each(|machine| lab.filter(machine, "numgen random mod 100 < 30 counter drop"));
        sustain(now(), 2 * TIMEOUT_S);
        for machine in lab.all() {
            assert!(lab.dropped(machine) > 0);
            lab.filter(machine, "");
        }
        within(0, || wait_recovery(lab, &hosts));
        check_downs(&hosts, [0, 0, 0]);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_partition_removes_no_member() {
    run(3, |lab| {
        let hosts = start(lab, &[]);
        lab.partition();
        within(DEAD_S, || wait_down(lab, &hosts));
        hosts[2].wait("the other side to be down", |view| view.up().len() == 1);
        lab.heal();
        within(INTERVAL_S + 1, || wait_recovery(lab, &hosts));
        check_downs(&hosts, [1, 1, 2]);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_frozen_daemon_reports_no_living_member_as_down() {
    run(3, |lab| {
        let hosts = start(lab, &[]);
        let began = now();
        hosts[2].signal(Signal::STOP);
        within(FROZEN_S, || wait_down(lab, &hosts));
        sustain(began, 60);
        hosts[2].signal(Signal::CONT);
        within(INTERVAL_S + 1, || wait_recovery(lab, &hosts));
        check_downs(&hosts, [1, 1, 0]);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_killed_daemon_returns_with_its_members_in_a_new_epoch() {
    run(3, |lab| {
        let mut hosts = start(lab, &[]);
        hosts[2].wait_saved();
        let before = kill(&hosts[2]);
        within(DEAD_S, || wait_down(lab, &hosts));
        within(1, || {
            hosts[2].restart_with_state();
            wait_recovery(lab, &hosts);
        });
        let after = hosts[2].view();
        assert_ne!(after.epoch, before.epoch);
        assert_eq!(after.count("node_discovered"), before.count("node_discovered"), "{after}");
        check_downs(&hosts, [1, 1, 0]);
    });
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_clock_that_jumps_forward_changes_no_member() {
    run(3, |lab| check_clock_jump(lab, "+1h"));
}

#[test]
#[ignore = "make lab SUITE=faults"]
fn a_clock_that_jumps_back_changes_no_member() {
    run(3, |lab| check_clock_jump(lab, "-1h"));
}

/// Shifts the wall clock of one daemon with libfaketime, and corrects the clock again.
fn check_clock_jump(lab: &Lab, offset: &str) {
    // In a killed process, libfaketime cannot remove its files.
    tool("mount", &["-t", "tmpfs", "tmpfs", "/dev/shm"], "");
    let clock = Path::new("/run/clock");
    write_file(clock, "+0");
    let faketime = [
        "env",
        "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1",
        &format!("FAKETIME_TIMESTAMP_FILE={}", clock.display()),
        "FAKETIME_NO_CACHE=1",
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
    ];
    let hosts = start(lab, &faketime);
    assert!(
        !hosts[2].log().contains("LD_PRELOAD"),
        "libfaketime is missing; `make lab SUITE=faults` installs it"
    );
    write_file(clock, offset);
    sustain(now(), TIMEOUT_S + 2 * INTERVAL_S);
    write_file(clock, "+0");
    within(0, || wait_recovery(lab, &hosts));
    sustain(now(), 2 * INTERVAL_S);
    check_downs(&hosts, [0, 0, 0]);
}

/// Starts the cluster. `wrapper` is a command in front of the third daemon.
fn start(lab: &Lab, wrapper: &[&str]) -> [Host; 3] {
    let hosts = [1, 2, 3].map(|machine| {
        let config = format!(
            "[node]\nname = \"{}\"\n[topologies.t]\nstrategy = \"authenticated_gossip\"\nconnect = \"none\"\n\
             config = {{ secret = \"the secret of the tests\" }}\n[failure_detector]\nsecret = \"another long string\"\n",
            lab.node(machine)
        );
        let mut starter = lab.starter(machine);
        if machine == 3 {
            starter.extend(wrapper.iter().copied().map(str::to_owned));
        }
        Host::start(Launch { config, plugins: lab.plugins().to_owned(), starter, ..Launch::default() })
    });
    wait_recovery(lab, &hosts);
    for (own, host) in lab.all().zip(&hosts) {
        for other in lab.all().filter(|other| *other != own) {
            let member = || host.try_get(&format!("/v1/members/{}", lab.node(other))).ok();
            host.wait_for("an answer to the failure detector", || {
                member().filter(|it| it["failure_detector"] == "alive")
            });
        }
    }
    hosts
}

fn wait_down(lab: &Lab, hosts: &[Host; 3]) {
    for host in &hosts[..2] {
        host.wait("the third node to be down", |view| view.state(&lab.node(3)) == Some("down"));
    }
}

fn wait_recovery(lab: &Lab, hosts: &[Host; 3]) {
    for host in hosts {
        host.wait_up(&lab.nodes(lab.all()));
        host.wait_health("t", "running", &[]);
    }
}

#[track_caller]
fn check_downs(hosts: &[Host; 3], expected: [usize; 3]) {
    for (host, downs) in hosts.iter().zip(expected) {
        check_losses(host, downs);
    }
}
