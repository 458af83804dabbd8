use std::{collections::BTreeSet, fs, path::Path};

use cluster_core::{MemberState, membership::Dials};
use cluster_loader::PluginRegistry;
use expect_test::expect_file;

use super::*;
use crate::api::tests::fake_host::{
    FakeHost, bare_member, event, member, reported_member, snapshot, topology,
};

/// Returns a host with a value for each metric.
fn full() -> FakeHost {
    let mut this = bare_member("a@h", MemberState::Up);
    this.is_self = true;
    this.attributes = [("service", "web"), ("roles", "primary")].into_iter().collect();
    let mut fake = FakeHost::new(7, [this, member("n1@10.0.0.7"), bare_member("n2@h", MemberState::Up)]);
    // Counters of different strategies can have the same name. Invalid names are omitted.
    let mut office = topology();
    (office.name, office.strategy) = ("office".parse().unwrap(), "watch".to_owned());
    (office.last_success, office.status.answered) = (None, false);
    office.status.seeds_answer = Some(false);
    office.counters.insert("N1 up".to_owned(), 1);
    fake.topologies.push(office);
    fake.counters.engine.published(&[
        event(8, cluster_core::EventKind::NodeUp, None),
        event(9, cluster_core::EventKind::NodeUp, None),
        event(10, cluster_core::EventKind::NodeLeft, None),
    ]);
    fake.counters.engine.dialed(Dials { connected: 5, failed: 6 });
    fake.counters.engine.connector_restarted("tcp");
    fake.counters.engine.problems.replace_names(&libcluster_engine::ONLY_TCP, ["n1@10.0.0.7"]);
    fake.counters.reloaded(true);
    fake.counters.reloaded(false);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("libx.so"), "").unwrap();
    fake.counters.plugins(&PluginRegistry::scan(directory.path()));
    fake
}

fn exposed(fake: &FakeHost) -> String {
    let resident = format!("process_resident_memory_bytes {}", resident_bytes().unwrap());
    let text = exposition(fake, &MemberHashes::default()).unwrap();
    let lines = text.lines().map(|line| {
        let is_memory = line.starts_with("process_resident_memory_bytes ");
        assert!(!is_memory || resident.len().abs_diff(line.len()) < 3, "{line}, expected about {resident}");
        if is_memory { "process_resident_memory_bytes BYTES\n".to_owned() } else { format!("{line}\n") }
    });
    lines.collect::<String>().replace(env!("CARGO_PKG_VERSION"), "VERSION")
}

/// Returns the names of all metrics.
fn names() -> BTreeSet<String> {
    let text = exposed(&full());
    let names = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    names.map(str::to_owned).collect()
}

/// Dashboards and alerts of users depend on the names and labels.
#[test]
fn metrics_keep_their_names_and_labels() {
    expect_file!["exposition.txt"].assert_eq(&exposed(&full()));
}

#[test]
fn metrics_contain_no_names_and_addresses_of_other_machines() {
    let text = exposed(&full()).replace("node=\"a@h\"", "");
    for secret in ["@", "n1", "n2", "10.0.0.7", "9000", "no route", "eu-1"] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
}

#[test]
fn invalid_counter_names_of_plugins_are_rejected() {
    for good in ["a", "datagrams_bad", "x9", &"a".repeat(64)] {
        assert!(is_name(good), "{good}");
    }
    for bad in ["", "A", "a b", "a@h", "10.0.0.7", "a\"} 1\nevil 1", "\u{e4}", &"a".repeat(65)] {
        assert!(!is_name(bad), "{bad}");
    }
}

/// The hash is the beginning of the output of `sha256sum`. Each scrape here finds the hashes of the one before.
#[test]
fn hash_is_the_sha256_of_the_names_that_are_up() {
    let mut mesh = [topology()];
    mesh[0].name = "mesh".parse().unwrap();
    let hashes = MemberHashes::default();
    let hash =
        |members: Vec<cluster_core::Member>| hashes.of(&snapshot(1, members), &mesh)[&mesh[0].name].members;
    let connected = |name: &str, state, connection| reported_member(name, state, "mesh", connection);
    let mut this = bare_member("a@h", MemberState::Up);
    this.is_self = true;
    let other = |connection| connected("b@h", MemberState::Up, connection);
    // printf 'a@h\nb@h\n' | sha256sum | cut -c 1-12
    let expected = 0x833a_e797_09c7;
    for connection in [cluster_core::ConnectionState::Up, cluster_core::ConnectionState::None] {
        assert_eq!(hash(vec![this.clone(), other(connection)]), expected);
    }
    let lost = connected("c@h", MemberState::Down, cluster_core::ConnectionState::Down);
    assert_eq!(hash(vec![lost, this.clone(), other(cluster_core::ConnectionState::Up)]), expected);
    let elsewhere = bare_member("d@h", MemberState::Up);
    assert_eq!(hash(vec![elsewhere, this.clone(), other(cluster_core::ConnectionState::Up)]), expected);
    let successor = connected("e@h", MemberState::Up, cluster_core::ConnectionState::Up);
    for changed in [vec![this.clone(), successor], vec![other(cluster_core::ConnectionState::Up)]] {
        assert_ne!(hash(changed), expected);
        assert_eq!(hash(vec![this.clone(), other(cluster_core::ConnectionState::Up)]), expected);
    }
    assert_ne!(hash(vec![this, other(cluster_core::ConnectionState::Down)]), expected);
    assert!(expected < 1 << 48, "a float has 53 bits");
}

#[test]
fn daemons_share_a_hash_unless_they_see_different_members() {
    use cluster_core::ConnectionState::{Down, Up};

    let hashes = |local: &str, other: &str, connection, includes_self| {
        let mut this = bare_member(local, MemberState::Up);
        this.is_self = true;
        let state = if connection == Up { MemberState::Up } else { MemberState::Down };
        let members = snapshot(1, [this, reported_member(other, state, "gossip", connection)]);
        let mut topologies = [topology()];
        topologies[0].status.includes_self = includes_self;
        MemberHashes::default().of(&members, &topologies)[&topologies[0].name]
    };
    for (case, [of_a, of_b], includes_self, is_split) in [
        ("both reach a database", [("db@h", Up), ("db@h", Up)], false, false),
        ("neither reaches it", [("db@h", Down), ("db@h", Down)], false, false),
        ("one reaches it", [("db@h", Up), ("db@h", Down)], false, true),
        ("each lists the other", [("b@h", Up), ("a@h", Up)], false, false),
        ("and they are cut off", [("b@h", Down), ("a@h", Down)], false, true),
        ("each lists both", [("b@h", Up), ("a@h", Up)], true, false),
        ("and they are cut off", [("b@h", Down), ("a@h", Down)], true, true),
    ] {
        let a = hashes("a@h", of_a.0, of_a.1, includes_self);
        let b = hashes("b@h", of_b.0, of_b.1, includes_self);
        assert_eq!(a.members != b.members && a.listed != b.listed, is_split, "{case}");
    }
}

/// Returns the names of metrics in a text.
fn named_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_ours = |word: &&str| word.starts_with("cluster_") || word.starts_with("process_");
    words.filter(is_ours).map(str::to_owned).collect()
}

fn repository(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap()
}

#[test]
fn alerts_dashboard_and_documentation_use_existing_metrics() {
    let names = names();
    for file in ["deploy/prometheus/cluster-host.rules.yml", "deploy/grafana/cluster-host.json"] {
        let used = named_in(&repository(file));
        assert!(used.len() > 10, "{file} uses {used:?}");
        assert!(used.is_subset(&names), "{file} has {:?}", used.difference(&names));
    }
    let documented = named_in(&repository("docs/operations/monitoring.md"));
    assert!(documented.is_superset(&names), "missing: {:?}", names.difference(&documented));
    assert!(documented.is_subset(&names), "there is no {:?}", documented.difference(&names));
}
