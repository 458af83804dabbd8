//! Three founders under faults of the network and of machines, with seeds and the failure detector.

use std::fs;

use rustix::process::Signal;

use super::instance::{Instance, assert_one_cluster};
use crate::harness::lab::{self, Lab};

const EXPECT: &str = "--expect 3";

fn boot(lab: &Lab, machines: impl IntoIterator<Item = usize>) -> Vec<Instance> {
    machines.into_iter().map(|machine| Instance::boot_in(lab, machine, "")).collect()
}

fn form(instances: &mut [Instance], options: &str) {
    for instance in instances {
        instance.form(options);
    }
}

fn running_cluster(lab: &Lab) -> Vec<Instance> {
    let mut founders = boot(lab, 1..=3);
    form(&mut founders, EXPECT);
    assert_one_cluster(&founders);
    founders
}

/// Partitions the network, with these machines on one side and the rest on the other.
fn cut_off(lab: &Lab, machines: &[usize]) {
    lab.partition();
    for machine in lab.all() {
        let side = if machines.contains(&machine) { "left" } else { "right" };
        lab::tool("ip", &["link", "set", &format!("port{machine}"), "master", side], "");
    }
}

#[track_caller]
fn assert_all_start_as(kind: &str, instances: &[Instance]) {
    for instance in instances {
        assert_eq!(instance.start().kind, kind);
    }
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn the_smaller_side_of_a_partition_joins_the_larger_one() {
    lab::run(5, |lab| {
        cut_off(lab, &[1, 2]);
        let mut instances = boot(lab, 1..=5);
        form(&mut instances, EXPECT);
        assert_one_cluster(&instances[2..]);

        lab.heal();
        assert_one_cluster(&instances);
    });
}

/// This is the limit that the guide states: from six disks on, a partition looks like a first start.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_partition_of_three_and_three_founds_two_clusters() {
    lab::run(6, |lab| {
        lab.partition();
        let mut instances = boot(lab, 1..=6);
        form(&mut instances, EXPECT);
        assert_one_cluster(&instances[..3]);
        assert_one_cluster(&instances[3..]);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn founders_that_return_with_empty_disks_join() {
    lab::run(3, |lab| {
        let mut instances = running_cluster(lab);
        for replaced in [1, 2] {
            instances.drain(..replaced);
            let mut empty = boot(lab, 1..=replaced);
            form(&mut empty, EXPECT);
            assert_all_start_as("join", &empty);
            instances.splice(..0, empty);
        }
    });
}

/// Two founders are replaced, a machine is added, and the survivor is out of reach. That makes six disks.
#[test]
#[ignore = "needs namespaces, ip, nft"]
fn only_join_only_keeps_three_new_machines_from_founding_a_second_cluster() {
    lab::run(4, |lab| {
        let _survivor = running_cluster(lab).pop();
        cut_off(lab, &[3]);
        let mut unguarded = boot(lab, [1, 2, 4]);
        form(&mut unguarded, EXPECT);
        assert_all_start_as("new", &unguarded);
        drop(unguarded);

        let mut guarded = boot(lab, [1, 2, 4]);
        form(&mut guarded, "--expect 3 --join-only");
        guarded[0].wait_ballots(3);
        guarded[0].assert_waits("--expect 3 --join-only");

        lab.heal();
        guarded[0].form("--join-only");
        assert_all_start_as("join", &guarded);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn the_printed_command_ends_a_vote_whose_founder_has_died() {
    lab::run(4, |lab| {
        let mut instances = boot(lab, 1..=3);
        hold_up_vote(&mut instances);
        instances.pop();
        instances.extend(boot(lab, [4]));

        // The vote binds even across a restart of the command and of its daemon, and even with a replacement at hand.
        instances[0].stop();
        instances[0].daemon.kill();
        instances[0].daemon.restart();
        instances[0].form(EXPECT);
        instances[2].assert_waits(EXPECT);
        instances[2].form(EXPECT);

        // While the first daemon was away, its disk may have been named too.
        let command = instances[1].process().wait_for("the command for one disk", || {
            let log = instances[1].process().log();
            let (_, command) = log.trim_end().rsplit_once("  cluster-host ")?;
            (!command.contains([',', '\n'])).then(|| command.to_owned())
        });
        assert!(instances[1].daemon.cli(&command).status.success(), "{command}");
        assert_one_cluster(&instances);
    });
}

#[test]
#[ignore = "needs namespaces, ip, nft"]
fn a_founder_returns_at_another_address_in_the_middle_of_the_vote() {
    lab::run(4, |lab| {
        let mut instances = boot(lab, 2..=4);
        hold_up_vote(&mut instances);

        // Its new address comes first, so it would take itself for the first founder.
        let mut moved = Instance::boot_in(lab, 1, "");
        let record = "data/cluster-host-form.json";
        fs::create_dir(moved.path("data")).unwrap();
        fs::copy(instances[2].path(record), moved.path(record)).unwrap();
        instances.pop();

        moved.form(EXPECT);
        instances.push(moved);
        assert_one_cluster(&instances);
    });
}

/// Lets two instances vote for a third one, which is paused before it can vote itself.
fn hold_up_vote(instances: &mut [Instance]) {
    let [first, second, paused] = instances else { panic!("a vote needs three instances") };
    paused.form(EXPECT);
    first.wait_ballots(1);
    second.wait_ballots(1);
    paused.process().signal(Signal::STOP);

    first.form(EXPECT);
    second.form(EXPECT);
    first.daemon.wait_for("two votes", || {
        let is_vote = |ballot: &&serde_json::Value| ballot["founders"][0].is_number();
        (first.ballots().iter().filter(is_vote).count() == 2).then_some(())
    });
}
