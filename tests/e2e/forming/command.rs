//! The command's promises, with several daemons on this machine. They use gossip without the failure detector.

use std::{fs, process::Command};

use rustix::process::Signal;
use serde_json::json;

use super::instance::{Instance, PROGRAM};
use crate::harness::{
    host::{Launch, private_directory},
    lan::Lan,
};

const RECORD: &str = "data/cluster-host-form.json";

/// Starts the daemon of `db-NUMBER`. `node` has more lines for its table `[node]`.
fn boot(lan: &Lan, number: usize, node: &str) -> Instance {
    let host = if number == 3 { "[fd00::3]".to_owned() } else { format!("10.0.0.{number}") };
    let keys = format!("[node]\nservice = 'db'\naddresses = ['{host}:700{number}']\n{node}");
    let config = lan.config(&format!("db-{number}@127.0.0.1"), "").replace("[node]", &keys);
    Instance::boot(Launch { config, plugins: lan.plugins.path().to_owned(), ..Launch::default() })
}

#[test]
fn three_instances_found_a_cluster_and_a_fourth_joins_it() {
    let lan = Lan::new();
    let options = "--expect 3 --format {host}=http://{host}:{port}";
    let entries =
        ["10.0.0.1=http://10.0.0.1:7001", "10.0.0.2=http://10.0.0.2:7002", "fd00::3=http://[fd00::3]:7003"];
    let mut founders = [1, 2, 3].map(|number| boot(&lan, number, "CHECK"));

    // Neither a hold nor what a package and a file system leave behind keeps an instance from founding.
    founders[0].daemon.members();
    assert!(founders[0].daemon.cli("hold").status.success());
    fs::create_dir_all(founders[0].path("data/member/wal")).unwrap();
    fs::create_dir(founders[0].path("data/lost+found")).unwrap();

    for founder in &mut founders {
        founder.form(options);
    }
    for (founder, entry) in founders.iter().zip(entries) {
        let start = founder.start();
        assert_eq!([&*start.kind, &start.peers, &start.first], ["new", &entries.join(","), "10.0.0.1"]);
        assert_eq!(start.own_entry, entry);
        assert_eq!(start.address, entry.split_once('=').unwrap().0);
        assert_eq!(start.pid, founder.process().id(), "the program replaces the command");
    }

    let mut fourth = boot(&lan, 4, "CHECK");
    fourth.daemon.wait("two running instances", |view| view.up().len() == 2);
    fourth.daemon.wait("the held instance", |view| view.state("db-1@127.0.0.1") == Some("leaving"));
    let _only_a_daemon = boot(&lan, 5, "CHECK");
    fourth.daemon.wait("the fifth daemon", |view| view.members.len() == 5);

    // The held instance is on the list, but it isn't the one to join.
    let all = "10.0.0.1,10.0.0.2,10.0.0.4,fd00::3";
    fourth.form("--join-only");
    let start = fourth.start();
    assert_eq!([start.kind, start.peers, start.first], ["join", all, "10.0.0.2"]);
    assert!(!fourth.process().log().contains("empty"), "{}", fourth.process().log());

    fourth.form("--join-only");
    let start = fourth.start();
    assert_eq!([start.kind, start.peers], ["restart", all]);
}

#[test]
fn a_restart_needs_neither_the_peers_nor_the_daemon() {
    let lan = Lan::new();
    let mut pair = [1, 2].map(|number| boot(&lan, number, "CHECK"));
    for instance in &mut pair {
        instance.form("--expect 2");
    }
    assert_eq!(pair.each_ref().map(|instance| instance.start().kind), ["new", "new"]);
    let [mut survivor, other] = pair;
    drop(other);

    // A frozen daemon accepts connections, and never answers.
    for signal in [Signal::STOP, Signal::KILL] {
        survivor.daemon.signal(signal);
        survivor.form("--expect 2 --timeout 1s");
        let start = survivor.start();
        assert_eq!([start.kind, start.peers, start.address], ["restart", "10.0.0.1,10.0.0.2", "10.0.0.1"]);
    }

    // Without the record, the list would be empty.
    survivor.stop();
    fs::write(survivor.path(RECORD), "damaged").unwrap();
    survivor.form("--expect 1");
    survivor.process().wait_line("warning: cannot read data/cluster-host-form.json");
    survivor.process().wait_line("waiting for the daemon");
    survivor.daemon.restart();
    let start = survivor.start();
    assert_eq!([start.kind, start.peers], ["restart", "10.0.0.1"]);
}

/// Founds a cluster of the instances with these numbers.
fn found<const N: usize>(lan: &Lan, numbers: [usize; N], script: &str) -> [Instance; N] {
    let mut founders = numbers.map(|number| boot(lan, number, "CHECK"));
    for founder in &mut founders {
        founder.form_with(&format!("--expect {N}"), script);
    }
    for founder in &founders {
        assert_eq!(founder.start().kind, "new");
        wait_record(founder, r#""established":true"#);
    }
    founders
}

#[track_caller]
fn wait_record(instance: &Instance, text: &str) {
    let has_text = || fs::read_to_string(instance.path(RECORD)).is_ok_and(|record| record.contains(text));
    instance.process().wait_for(&format!("{text} in the record"), || has_text().then_some(()));
}

#[test]
fn the_saved_list_follows_a_replacement_and_a_restart_gets_the_new_addresses() {
    let lan = Lan::new();
    let [first, second] = found(&lan, [1, 2], PROGRAM);
    let mut replacement = boot(&lan, 4, "CHECK");
    replacement.form("--join-only");
    replacement.start();
    wait_record(&first, r#"["10.0.0.1:7001","10.0.0.2:7002","10.0.0.4:7004"]"#);

    // Another directory's start leaves its ballot behind, which must not stop the companion.
    fs::create_dir(first.path("other")).unwrap();
    fs::write(first.path("other/db"), "").unwrap();
    assert!(first.spawn_in("other", "--expect 1", "true").wait().success());

    second.daemon.signal(Signal::QUIT);
    wait_record(&replacement, r#"["10.0.0.1:7001","10.0.0.4:7004"]"#);
    wait_record(&first, r#"["10.0.0.1:7001","10.0.0.4:7004"]"#);
    fs::remove_file(first.path(RECORD)).unwrap();
    wait_record(&first, r#"["10.0.0.1:7001","10.0.0.4:7004"]"#);

    // Both machines return with other addresses, and one program comes before the other.
    let lan = Lan::new();
    let mut moved = boot(&lan, 6, "CHECK");
    let mut other = boot(&lan, 5, "CHECK");
    moved.daemon.wait("the other daemon", |view| view.members.len() == 2);
    fs::rename(first.path("data"), moved.path("data")).unwrap();
    moved.form("--join-only");
    moved.process().wait_line("waiting for 1 more of 2");
    fs::rename(replacement.path("data"), other.path("data")).unwrap();
    other.form("--join-only");
    let start = moved.start();
    assert_eq!([start.kind, start.peers], ["restart", "10.0.0.5,10.0.0.6"]);
}

#[test]
fn a_founder_that_has_passed_its_check_joins_even_without_data() {
    let lan = Lan::new();
    let script = PROGRAM.replace("data/db ", "");
    let [mut first, _second] = found(&lan, [1, 2], &script);

    first.form_with("--expect 2", &script);
    let start = first.start();
    assert_eq!([start.kind, start.peers, start.first], ["join", "10.0.0.1,10.0.0.2", "10.0.0.2"]);
}

#[test]
fn a_first_start_needs_a_check_and_a_daemon_of_its_own() {
    let lan = Lan::new();
    let mut unchecked = boot(&lan, 2, "");
    unchecked.form("--expect 1");

    // The first program runs, but doesn't pass its check yet.
    let other_lan = Lan::new();
    let mut shared = boot(&other_lan, 1, "CHECK");
    shared.form_with("--expect 1", &PROGRAM.replace(" healthy", ""));
    shared.start();
    let second = shared.spawn_in("other", "--expect 1", PROGRAM);
    assert_eq!(second.wait().code(), Some(2));
    assert!(second.log().contains("another directory is using the daemon"), "{}", second.log());

    // Once it has stopped, its vote is just a leftover.
    shared.stop();
    shared.spawn_in("other", "--expect 1", PROGRAM).wait_line("started: new");

    assert_eq!(unchecked.process().wait().code(), Some(2));
    assert!(unchecked.process().log().contains("give the node a `check`"), "{}", unchecked.process().log());
}

#[test]
fn the_program_has_no_child_and_receives_only_valid_hosts() {
    let lan = Lan::new();
    let config = lan.config("db@not'a;host", "").replace("[node]", "[node]\nservice = 'db'");
    let _odd = Instance::boot(Launch { config, plugins: lan.plugins.path().to_owned(), ..Launch::default() });
    let mut instance = boot(&lan, 1, "CHECK");
    instance.daemon.wait("the other member", |view| view.members.len() == 2);

    fs::create_dir(instance.path("data")).unwrap();
    fs::write(instance.path("data/db"), "").unwrap();
    instance.form("--expect 1");
    let start = instance.start();
    assert_eq!(start.peers, "10.0.0.1");
    instance.process().wait_line("warning: skipping");
    assert_eq!(fs::read_to_string(format!("/proc/{0}/task/{0}/children", start.pid)).unwrap(), "");
}

#[test]
fn a_daemon_that_has_lost_its_state_learns_again_that_the_cluster_exists() {
    let lan = Lan::new();
    let mut first = boot(&lan, 1, "CHECK");
    first.form("--expect 1");
    assert_eq!(first.start().kind, "new");
    first.daemon.kill();
    first.daemon.restart();

    let mut second = boot(&lan, 2, "CHECK");
    second.wait_ballots(1);
    second.form("--expect 1");
    assert_eq!(second.start().kind, "join");
}

#[test]
fn a_cluster_that_was_started_without_form_is_joined() {
    let lan = Lan::new();
    let running = boot(&lan, 1, "CHECK");
    fs::write(running.path("healthy"), "").unwrap();

    let mut added = boot(&lan, 2, "CHECK");
    added.daemon.wait("the running instance", |view| view.up().len() == 1);
    added.form("--expect 1");
    let start = added.start();
    assert_eq!([start.kind, start.first], ["join", "10.0.0.1"]);
}

#[test]
fn a_failed_first_start_is_repeated_unless_it_had_written_data() {
    let lan = Lan::new();
    let mut pair = [1, 2].map(|number| boot(&lan, number, "CHECK"));
    for instance in &mut pair {
        instance.form_with("--expect 2", "exit 7");
    }
    assert_eq!(pair.each_ref().map(|instance| instance.process().wait().code()), [Some(7); 2]);

    // The second founder is healthy by now, but may well be waiting for the first one to do its part.
    pair[1].form("--expect 2");
    assert_eq!(pair[1].start().kind, "new");
    pair[0].daemon.wait("the healthy founder", |view| view.up().len() == 1);
    pair[0].form("--expect 2");
    assert_eq!(pair[0].start().kind, "new");
    pair[1].stop();
    pair[0].daemon.wait("the stopped founder", |view| view.state("db-2@127.0.0.1") == Some("down"));

    let [wiped, _] = &mut pair;
    wait_record(wiped, r#""established":true"#);
    wiped.stop();
    fs::remove_file(wiped.path("data/db")).unwrap();
    wiped.assert_waits("--expect 2");
}

/// Gives an instance the disk with this ID. If there are `peers`, the disk has voted for the disks 1 and 2 at these
/// addresses.
fn prepare_disk(instance: &Instance, disk: u32, peers: &[&str]) {
    let (round, founders) = if peers.is_empty() { (0, vec![]) } else { (1, vec![1, 2]) };
    let hosts = crc32fast::hash(peers.join(",").as_bytes());
    let ballot = json!({
        "disk": disk, "expect": 2, "round": round, "founders": founders, "hosts": hosts, "lost": [], "started": false,
    });
    let record = json!({ "ballot": ballot, "address": "", "peers": peers });
    fs::create_dir(instance.path("data")).unwrap();
    fs::write(instance.path("data/cluster-host-form.json"), record.to_string()).unwrap();
}

#[test]
fn the_founders_vote_again_if_one_moves_before_it_has_voted() {
    let lan = Lan::new();
    let mut pair = [1, 2].map(|number| boot(&lan, number, "CHECK"));
    prepare_disk(&pair[0], 1, &["10.0.0.1", "10.0.0.9"]);
    prepare_disk(&pair[1], 2, &[]);
    for instance in &mut pair {
        instance.form("--expect 2");
    }
    for start in pair.each_ref().map(Instance::start) {
        assert_eq!([start.kind, start.peers], ["new", "10.0.0.1,10.0.0.2"]);
    }
}

#[test]
fn a_founder_that_moves_after_its_vote_joins_the_others() {
    let lan = Lan::new();
    let mut pair = [1, 2].map(|number| boot(&lan, number, "CHECK"));
    for (disk, instance) in (1..).zip(&mut pair) {
        prepare_disk(instance, disk, &["10.0.0.1", "10.0.0.9"]);
        instance.form("--expect 2");
    }
    assert_eq!(pair.each_ref().map(|instance| instance.start().kind), ["new", "join"]);

    // If the join fails, it must not found a cluster with the list that it was given for joining.
    let moved = &mut pair[1];
    moved.stop();
    fs::remove_dir_all(moved.path("data")).unwrap();
    prepare_disk(moved, 2, &["10.0.0.1", "10.0.0.9"]);
    for _ in 0..2 {
        moved.form_with("--expect 2", &PROGRAM.replace("data/db ", ""));
        assert_eq!(moved.start().kind, "join");
    }
}

#[test]
fn a_restart_does_not_depend_on_a_working_log() {
    let data = private_directory();
    fs::write(data.path().join("db"), "").unwrap();
    let ballot = json!({ "disk": 1, "expect": 0, "round": 0, "founders": [], "hosts": 0, "lost": [], "started": true });
    let record = json!({ "ballot": ballot, "address": "10.0.0.1", "peers": ["10.0.0.1"] });
    fs::write(data.path().join("cluster-host-form.json"), record.to_string()).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_cluster-host"))
        .args(["form", "--join-only", "--timeout", "1s", "--api", "unix:/nonexistent", "--data"])
        .arg(data.path())
        .args(["--", "printenv", "CLUSTER_START"])
        .stderr(fs::File::create("/dev/full").unwrap())
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "restart\n");
}

#[test]
fn says_who_is_missing_and_withdraws_after_a_signal() {
    let lan = Lan::new();
    let [mut first, mut second, mut third] = [1, 2, 3].map(|number| boot(&lan, number, "CHECK"));
    first.form("--expect 4");
    first.process().wait_line("db-2@127.0.0.1 isn't running 'cluster-host form'");
    first.process().wait_line("1 more not discovered yet");

    second.form("--expect 3");
    first.process().wait_line("has --expect 3");

    fs::create_dir(third.path("data")).unwrap();
    let record = "data/cluster-host-form.json";
    fs::copy(first.path(record), third.path(record)).unwrap();
    third.form("--expect 4");
    first.process().wait_line("has a copy of this node's data directory");

    let rival = first.spawn("--expect 4", PROGRAM);
    assert_eq!(rival.wait().code(), Some(2));
    assert!(rival.log().contains("give each instance its own directory"), "{}", rival.log());

    for (instance, signal) in [(&second, Signal::TERM), (&third, Signal::INT)] {
        instance.process().signal(signal);
        assert_eq!(instance.process().wait().code(), Some(1));
    }
    first.wait_ballots(1);
}

#[test]
fn copies_of_one_disk_do_not_count_as_several_founders() {
    let lan = Lan::new();
    let [mut original, mut copy] = [1, 2].map(|number| boot(&lan, number, "CHECK"));
    original.form("--expect 2");
    copy.wait_ballots(1);

    let record = "data/cluster-host-form.json";
    fs::create_dir(copy.path("data")).unwrap();
    fs::copy(original.path(record), copy.path(record)).unwrap();
    copy.assert_waits("--expect 2");
}
