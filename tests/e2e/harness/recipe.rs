//! Runs the recipes of the guide as they are printed. These tests run in a [lab](crate::harness::lab), where the
//! servers have their usual ports.

use std::{collections::BTreeMap, fs, process::Command};

use serde_json::Value;

use super::{
    feed::View,
    host::{Host, outcome},
};

/// Name of the daemon that watches a rollout.
pub(crate) const OBSERVER: &str = "proxy@10.0.0.9";
/// Source of the secret in the guide, and the value that replaces it.
pub(crate) const SECRET_FILE: &str = "{ file = \"/etc/cluster-host/secret\" }";
pub(crate) const SECRET: &str = "the secret of the tests";
/// The application, as a script whose argument is its port. `/health` fails until [`finish_start`].
pub(crate) const SHOP: &str = "#!/bin/sh\nexec python3 -m http.server --directory /run/shop-$1 $1\n";

/// Returns the blocks of a page in `docs/strategies/` that begin with this text after their fence, such as
/// `toml`.
pub(crate) fn blocks(page: &str, language: &str) -> Vec<String> {
    let page =
        fs::read_to_string(format!("{}/../../docs/strategies/{page}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let blocks = page.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(|block| block.replace(SECRET_FILE, &format!("{SECRET:?}"))).collect()
}

/// Replaces `/run` in the lab by a directory that has only an empty `/run/secrets`.
pub(crate) fn mount_run() {
    output(Command::new("mount").args(["-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run"]));
    fs::create_dir("/run/secrets").unwrap();
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
pub(crate) fn output(command: &mut Command) -> String {
    let (code, out, errors) = outcome(&command.output().unwrap());
    assert_eq!(code, Some(0), "{command:?}: {out}{errors}");
    out
}

/// Waits until the observer shows that a new instance fails its check. Then lets the application pass it, and waits
/// until the instance is up.
#[track_caller]
pub(crate) fn finish_start(observer: &Host, name: &str, port: u16) {
    observer.wait(&format!("the check of {name}"), |view| {
        view.members.get(name).is_some_and(|member| member["reason_code"] == "check_failed")
    });
    assert_eq!(observer.view().state(name), Some("discovered"));
    fs::create_dir_all(format!("/run/shop-{port}")).unwrap();
    fs::write(format!("/run/shop-{port}/health"), "").unwrap();
    wait_state(observer, name, Some("up"));
}

/// Waits for the state of a member, or with `None` for its removal.
#[track_caller]
pub(crate) fn wait_state(observer: &Host, name: &str, state: Option<&str>) {
    observer.wait(&format!("{name} to be {state:?}"), |view| view.state(name) == state);
}

/// Checks that `count` instances were up, leaving and removed, that as many are up, and that no other state occurred.
#[track_caller]
pub(crate) fn check_rollout(observer: &Host, count: usize) {
    let view = observer.view();
    let expected = [vec!["up"; count], vec!["up leaving removed"; count]].concat();
    assert_eq!(courses(&view), expected, "{view}");
}

/// Returns the states of each instance after `discovered`, sorted. An instance without such states is left out.
fn courses(view: &View) -> Vec<String> {
    let (mut current, mut ended) = (BTreeMap::<&str, Vec<&str>>::new(), Vec::new());
    for event in &view.events {
        let resynced = event["members"].as_array().into_iter().flatten();
        let is_instance = |member: &&Value| member.is_object() && member["self"] != true;
        for member in resynced.chain([&event["member"]]).filter(is_instance) {
            current
                .entry(member["name"].as_str().unwrap())
                .or_default()
                .push(member["state"].as_str().unwrap());
        }
        if event["type"] == "node_left" {
            ended.push([current.remove(event["node"].as_str().unwrap()).unwrap(), vec!["removed"]].concat());
        }
    }
    let course = |mut states: Vec<&str>| {
        states.dedup();
        states.strip_prefix(&["discovered"]).unwrap_or(&states).join(" ")
    };
    let mut courses: Vec<_> = current.into_values().chain(ended).map(course).collect();
    courses.retain(|course| !course.is_empty());
    courses.sort();
    courses
}

/// Returns the configuration of a recipe for the observer, which has no application.
pub(crate) fn for_observer(config: &str) -> String {
    let name = format!("name = {OBSERVER:?}");
    let lines = config.lines().filter(|line| !line.starts_with("check") && !line.starts_with("port = 8080"));
    lines.map(|line| if line.starts_with("name = ") { &name } else { line }).collect::<Vec<_>>().join("\n")
}
