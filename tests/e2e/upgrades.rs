//! The promise of `docs/operations/upgrades.md`, with the recordings in `tests/released/`.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use cluster_client::{Members, Message, Topologies, Update};
use cluster_core::{EventKind, Health, MemberState};
use serde_json::{Value, json};
use test_support::read_released;

use crate::harness::{
    contract,
    host::{BASIC, Host, Launch, Plugins},
    released::{LAST_RELEASE, RELEASES, copy_state, edit_journal, journal_header, set_boot_id},
};

const SELF: &str = "self@127.0.0.1";
const SAVED: [&str; 2] = ["a@10.0.0.1", "b@10.0.0.2"];

/// A daemon with the recorded configuration and state. Its source fails, so all members come from the state.
struct Restarted {
    host: Host,
    /// Epoch of the recording.
    epoch: Value,
    directory: PathBuf,
    _plugins: Plugins,
}

impl Restarted {
    /// Starts the daemon with the last release's state. `replacements` edit that, as a later release could have written it.
    fn with(replacements: &[(&str, &str)]) -> Self {
        Self::start(LAST_RELEASE, |journal| {
            for (old, new) in replacements {
                edit_journal(journal, old, new);
            }
        })
    }

    /// Starts the daemon with a release's state, after `edit` has had the journal.
    fn start(release: &str, edit: impl FnOnce(&Path)) -> Self {
        let plugins = Plugins::with(&[BASIC]);
        let directory = plugins.path().to_owned();
        let journal = directory.join("journal");
        copy_state(release, "node", &directory);
        let epoch = journal_header(&journal)["epoch"].take();
        edit(&journal);

        let config = format!("state.directory = {directory:?}\n{}", read_released("cluster.toml"));
        let host = Host::start(Launch { config, plugins: directory.clone(), ..Launch::default() });
        host.wait_health("office", "degraded", &[]);
        Self { host, epoch, directory, _plugins: plugins }
    }

    fn check_restored(&self) {
        let view = self.host.view();
        assert_eq!(view.up(), SAVED.into());
        assert_eq!(view.epoch, self.epoch, "{}", self.host.log());
        assert_eq!(view.state(SELF), Some("leaving"));
        assert_eq!(view.members[SELF]["attributes"]["version"], "7");
        assert_eq!(view.members[SAVED[0]]["addresses"], json!(["10.0.0.1:80"]));
    }
}

#[test]
fn the_configuration_and_the_state_of_each_release_are_read() {
    for release in RELEASES {
        println!("release {release}");
        Restarted::start(release, |_| {}).check_restored();
    }
}

#[test]
fn the_last_release_can_read_the_format_of_a_new_journal() {
    let restarted = Restarted::with(&[]);
    // The source has another path than in the recording, so the daemon replaces the file.
    restarted.host.wait_saved();
    assert_eq!(journal_header(&restarted.directory.join("journal"))["format"], 1);
}

#[test]
fn a_reboot_ends_the_drain_and_keeps_the_other_members() {
    for release in RELEASES {
        let restarted = Restarted::start(release, |journal| set_boot_id(journal, "another boot"));
        restarted.host.wait_up(&[SAVED[0], SAVED[1], SELF]);

        let view = restarted.host.view();
        assert_eq!(view.epoch, restarted.epoch, "{release}");
        assert_eq!(view.members[SELF]["attributes"].get("version"), None, "{release}");
    }
}

#[test]
fn a_rollback_keeps_a_state_with_unknown_events_values_and_keys() {
    let restarted = Restarted::with(&[
        (r#""node_up""#, r#""node_promoted""#),
        (r#""discovered""#, r#""warming""#),
        (r#""running""#, r#""throttled""#),
        (r#""since":"#, r#""weight":[1],"since":"#),
    ]);
    restarted.check_restored();
    assert_eq!(restarted.host.view().events_of("other", SAVED[0]).count(), 1);
}

#[test]
fn a_state_in_a_newer_format_is_set_aside_and_the_daemon_saves_again() {
    let Restarted { mut host, epoch, directory, _plugins } =
        Restarted::with(&[(r#""format":1"#, r#""format":9"#)]);
    host.wait_up(&[SELF]);
    host.wait_line("saved state has a newer format");
    assert!(!host.log().contains("damaged"));
    assert!(directory.join("journal.newer").exists());
    let new_epoch = host.members()["epoch"].take();
    assert_ne!(new_epoch, epoch);
    host.terminate();
    host.restart_with_state();
    assert_eq!(host.members()["epoch"], new_epoch);
}

#[test]
fn the_client_reads_the_values_of_a_later_release() {
    let restarted = Restarted::with(&[]);
    let later = |value: &Value| {
        let known = ["up", "none", "node_up", "degraded", "no_answer", "in-process", "process", "draining"];
        known.iter().fold(value.to_string(), |text, name| text.replace(&format!(":\"{name}\""), ":\"later\""))
    };
    let members: Members = serde_json::from_str(&later(&restarted.host.members())).unwrap();
    assert_eq!(members.members[0].state, MemberState::Down);
    let topologies: Topologies = serde_json::from_str(&later(&restarted.host.get("/v1/topologies"))).unwrap();
    assert_eq!(topologies.topologies[0].status.health, Health::Degraded);
    let data = later(restarted.host.view().events_of("node_up", SAVED[0]).next().unwrap());
    let update = Message { kind: "later".to_owned(), data, ..Message::default() }.parse().unwrap();
    assert!(
        matches!(update, Update::Event(event) if event.kind == EventKind::Other && event.member.is_some())
    );
}

/// Each user edits this file. If the package changes it too, dpkg 1.21 prompts, and an unattended upgrade fails.
#[test]
fn the_debian_package_has_the_configuration_of_the_last_release() {
    assert_eq!(include_str!("../../scripts/release/deb/cluster.toml"), read_released("debian.toml"));
}

/// The saved state, the hooks and `run --stdio` have the same members and events.
#[test]
fn the_api_only_adds_to_that_of_the_last_release() {
    let released: Value = serde_json::from_str(&read_released("openapi.json")).unwrap();
    assert_eq!(incompatibility(&released, contract::document()), None);
}

/// Returns the path of the first part of a schema that was removed or changed.
fn incompatibility(released: &Value, current: &Value) -> Option<String> {
    match (released, current) {
        (Value::Object(keys), Value::Object(_)) => {
            // A new client must read an old daemon, and an old client a new daemon.
            let is_fixed = |key: &&str| current[key].is_array() && released[key] != current[key];
            if let Some(key) = ["required", "type"].into_iter().find(is_fixed) {
                return Some(format!("/{key}"));
            }
            keys.iter()
                .find_map(|(key, value)| Some(format!("/{key}{}", incompatibility(value, &current[key])?)))
        }
        (Value::Array(released), Value::Array(current)) => {
            let is_lost = |old: &&Value| current.iter().all(|new| incompatibility(old, new).is_some());
            released.iter().find(is_lost).map(|lost| format!(" lacks {lost}"))
        }
        _ => (released != current).then(|| format!(" is {current}")),
    }
}

#[test]
fn each_option_of_the_last_release_keeps_its_types_and_its_default() {
    let released = options(&read_released("options.txt"));
    let current = options(include_str!("../../cluster-host/src/cli/options/options.txt"));
    assert!(released.len() > 200);
    // A table moves to a heading of its own once its keys are listed.
    let has_heading = |option: &str| {
        let name = option.strip_suffix("`: table = `{}`").and_then(|it| it.rsplit('`').next());
        name.is_some_and(|name| current.iter().any(|it| it.starts_with(&format!("## `[{name}."))))
    };
    assert_eq!(Vec::from_iter(released.difference(&current).filter(|it| !has_heading(it))), [""; 0]);
    for (heading, option) in current.difference(&released).filter_map(|added| added.split_once(" | ")) {
        let is_in_old_table = !option.contains('.') && released.iter().any(|old| old.starts_with(heading));
        let name = option.split(' ').next().unwrap();
        let is_old = released.iter().any(|old| old.starts_with(&format!("{heading} | {name} ")));
        assert!(
            is_old || !is_in_old_table || !option.ends_with("= required"),
            "{heading}: {option} needs a default"
        );
    }
}

/// Returns one text for each type that an option accepts, from a list that `make reference` writes.
fn options(page: &str) -> BTreeSet<String> {
    let (mut options, mut heading) = (BTreeSet::new(), "");
    for line in page.lines() {
        if line.starts_with('#') {
            heading = line;
        } else if let [name, types, default, ..] =
            Vec::from_iter(line.trim_end_matches(" |").split(" | "))[..]
        {
            options.extend(types.split(r" \| ").map(|kind| format!("{heading} {name}: {kind} = {default}")));
        }
    }
    options
}
