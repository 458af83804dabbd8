//! Hooks (`[[on_event]]`) of a running daemon, with commands and HTTP servers, through reloads and restarts.
//! `tests/lab/state/faults.py` tests them with `kill -9`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::symlink,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::Value;
use tempfile::TempDir;
use test_support::{
    server::{ReceivedRequest, Reply, Server},
    slope, write_file,
};

use crate::harness::host::{BASIC, Host, Launch, Plugins, outcome, private_directory};

/// Directories for the plugins, the node list and the output of the hooks.
struct Fixture {
    plugins: Plugins,
    directory: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self { plugins: Plugins::with(&[BASIC]), directory: private_directory() };
        fixture.set_nodes(&[]);
        fixture
    }

    /// Sets the nodes that the strategy finds. All others are removed immediately.
    fn set_nodes(&self, nodes: &[&str]) {
        let list: Vec<String> = nodes.iter().map(|node| format!("{node:?}")).collect();
        write_file(&self.directory.path().join("nodes"), &format!("[{}]", list.join(",")));
    }

    /// Returns a configuration with these hooks, in which `DIR` stands for the directory.
    fn config(&self, hooks: &str) -> String {
        let text = format!(
            "reload = {{ watch = false }}\nstate.directory = \"DIR/state\"\n\
             [topologies.t]\nstrategy = \"file\"\nconnect = \"none\"\nconfig = {{ path = \"DIR/nodes\", interval = \"1h\" }}\n\
             prune = {{ after = \"0s\", hold = \"0s\" }}\n{hooks}"
        );
        text.replace("DIR", &self.directory.path().display().to_string())
    }

    fn start(&self, hooks: &str) -> Host {
        let config = self.config(hooks);
        Host::start(Launch { config, plugins: self.plugins.path().to_owned(), ..Launch::default() })
    }

    /// Returns the documents that the hook [`DOCUMENTS`] has written, one in each line.
    fn documents(&self) -> Vec<Value> {
        let text = fs::read_to_string(self.directory.path().join("documents")).unwrap_or_default();
        // The last line may be incomplete.
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }
}

/// Configuration of a hook that appends each document to a file.
const DOCUMENTS: &str = r#"
[[on_event]]
name = "documents"
command = ["sh", "-c", "document=$(cat); echo \"$document\" >> DIR/documents"]
"#;

/// Returns the status of a hook.
fn hook(host: &Host, name: &str) -> Value {
    let answer = host.get("/v1/hooks");
    let hooks = answer["hooks"].as_array().unwrap();
    hooks.iter().find(|hook| hook["name"] == name).unwrap_or_else(|| panic!("no {name} in {answer}")).clone()
}

/// Waits until a hook has processed all events.
#[track_caller]
fn wait_done(host: &Host, name: &str) {
    host.wait_for("the hook to process all events", || (hook(host, name)["lag"] == 0).then_some(()));
}

/// Returns the member list that results from the documents that a hook received. Repeated documents and late
/// ones of an earlier daemon are ignored. Fails if a document is missing between two of the same epoch,
/// except before a resync.
fn apply(documents: &[Value]) -> BTreeMap<String, Value> {
    let mut members = BTreeMap::new();
    let mut last: Option<(&str, u64)> = None;
    let mut earlier_epochs = BTreeSet::new();
    for document in documents {
        let data = &document["data"];
        let (epoch, revision) = (data["epoch"].as_str().unwrap(), data["revision"].as_u64().unwrap());
        let is_known = last.is_some_and(|(last_epoch, newest)| last_epoch == epoch && revision <= newest);
        if is_known || earlier_epochs.contains(epoch) {
            continue;
        }
        if let Some(list) = data["members"].as_array() {
            members = list.iter().map(|member| (name(member), member.clone())).collect();
        } else {
            if let Some((last_epoch, newest)) = last {
                assert_eq!(last_epoch, epoch, "a new epoch without a resync: {document}");
                assert_eq!(revision, newest + 1, "a document is missing before {document}");
            }
            match (data["node"].as_str(), &data["member"]) {
                (Some(node), Value::Null) => drop(members.remove(node)),
                (Some(node), member) => drop(members.insert(node.to_owned(), member.clone())),
                (None, _) => {}
            }
        }
        earlier_epochs
            .extend(last.map(|(last_epoch, _)| last_epoch).filter(|last_epoch| *last_epoch != epoch));
        last = Some((epoch, revision));
    }
    members
}

fn name(member: &Value) -> String {
    member["name"].as_str().unwrap().to_owned()
}

/// Checks that the documents of a hook give the current members.
#[track_caller]
fn check_documents(host: &Host, documents: &[Value]) {
    let members: Vec<Value> = apply(documents).into_values().collect();
    let answer = host.members();
    assert_eq!(&members, answer["members"].as_array().unwrap(), "{}", host.log());
}

/// A command and a server receive all events, from the first one. `hooks` shows how many events each hook has
/// not processed yet.
#[test]
fn commands_and_servers_receive_all_events() {
    let fixture = Fixture::new();
    let server = Server::http(|_: &ReceivedRequest| Reply::new(204, ""));
    let post = format!("[[on_event]]\nname = 'post'\npost = {:?}\nevents = ['node_up']\n", server.url("/"));
    let host = fixture.start(&format!("{DOCUMENTS}{post}"));
    fixture.set_nodes(&["a@h", "b@h"]);
    host.wait_up(&["a@h", "b@h"]);
    fixture.set_nodes(&["b@h"]);
    host.wait_up(&["b@h"]);
    wait_done(&host, "documents");
    wait_done(&host, "post");
    let documents = fixture.documents();
    assert_eq!(documents[0]["data"]["revision"], 1);
    check_documents(&host, &documents);
    let posted: Vec<Value> =
        server.requests().iter().map(|request| serde_json::from_str(&request.body).unwrap()).collect();
    let subjects: Vec<&Value> = posted.iter().map(|document| &document["subject"]).collect();
    assert_eq!(subjects, ["a@h", "b@h"]);
    let (code, text, errors) = outcome(&host.cli("hooks"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let names: Vec<_> =
        text.lines().map(|line| line.split_whitespace().take(2).collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(names, ["NAME LAG", "documents 0", "post 0"]);
}

/// `hooks` shows why a hook fails, and the API when the next attempt is. A reload restarts only changed
/// hooks.
#[test]
fn a_reload_fixes_a_failing_hook() {
    let fixture = Fixture::new();
    let broken = "[[on_event]]\nname = 'broken'\nretry = { first = '1h', cap = '1h' }\ncommand = ['sh', '-c', 'echo no such pager >&2; exit 7']\n";
    let host = fixture.start(&format!("{DOCUMENTS}{broken}"));
    fixture.set_nodes(&["a@h"]);
    host.wait_for("the failure", || (hook(&host, "broken")["failed"] == 1).then_some(()));
    let (_, text, _) = outcome(&host.cli("hooks"));
    assert!(text.contains("\"sh\" failed with exit status: 7: no such pager"), "{text}");
    host.wait_line("no such pager");
    assert!(hook(&host, "broken")["next_attempt"].is_string());
    host.wait_up(&["a@h"]);
    wait_done(&host, "documents");
    let delivered = hook(&host, "documents")["delivered"].clone();
    let fixed = "[[on_event]]\nname = 'broken'\ncommand = ['sh', '-c', 'echo $CLUSTER_ID >> DIR/ids']\n";
    let new = "[[on_event]]\nname = 'new'\ncommand = ['false']\n";
    write_file(&host.config_file(), &fixture.config(&format!("{DOCUMENTS}{fixed}{new}")));
    let (code, text, errors) = outcome(&host.cli("reload --dry-run"));
    assert_eq!((code, errors.as_str()), (Some(0), ""));
    let expected = "add        hook new\nchange     hook broken\n1 topology unchanged; this was a dry run\n";
    assert_eq!(text, expected);
    let (code, text, _) = outcome(&host.cli("reload"));
    assert_eq!(
        (code, text.as_str()),
        (Some(0), "added      hook new\nchanged    hook broken\n1 topology unchanged\n")
    );
    wait_done(&host, "broken");
    let ids = fs::read_to_string(fixture.directory.path().join("ids")).unwrap();
    assert!(ids.lines().next().unwrap().ends_with(":1"), "{ids}");
    assert_eq!(hook(&host, "documents")["delivered"], delivered);
    // There was no event since the hook was added.
    assert_eq!((&hook(&host, "new")["lag"], &hook(&host, "new")["failed"]), (&0.into(), &0.into()));
    write_file(&host.config_file(), &fixture.config(DOCUMENTS));
    let (_, text, _) = outcome(&host.cli("reload"));
    assert_eq!(text, "removed    hook broken\nremoved    hook new\n1 topology unchanged\n");
    assert_eq!(host.get("/v1/hooks")["hooks"].as_array().unwrap().len(), 1);
}

/// Replaces all nodes this number of times, and returns the memory of the daemon in KiB after each round.
/// Three hooks hang, fail or cannot start, but the fourth receives each event.
fn run_with_broken_hooks(rounds: usize) -> Vec<u64> {
    /// Number of nodes that each round adds. It removes those of the previous round.
    const NODES: usize = 200;
    let fixture = Fixture::new();
    let silent = Server::raw(|stream| std::io::copy(&mut &stream, &mut std::io::sink()).map(drop));
    let server = Server::http(|_: &ReceivedRequest| Reply::ok(""));
    let hooks = format!(
        "[[on_event]]\nname = 'silent'\npost = {:?}\ntimeout = '10m'\n\
         [[on_event]]\nname = 'hangs'\ncommand = ['sleep', '1000']\ntimeout = '10m'\n\
         [[on_event]]\nname = 'missing'\ncommand = ['/does/not/exist']\n\
         [[on_event]]\nname = 'fast'\npost = {:?}\nevents = ['node_up']\nnodes = ['n0-*']\n",
        silent.url("/"),
        server.url("/")
    );
    let host = fixture.start(&hooks);
    let mut memory = Vec::new();
    for round in 0..rounds {
        let nodes: Vec<String> = (0..NODES).map(|index| format!("n{index}-{round}@h")).collect();
        let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
        fixture.set_nodes(&nodes);
        host.wait_up(&nodes);
        wait_done(&host, "fast");
        assert_eq!(server.requests().len(), round + 1);
        memory.push(host.memory_kib());
    }
    for name in ["silent", "hangs", "missing"] {
        let lag = hook(&host, name)["lag"].as_u64().unwrap();
        assert!(lag >= (rounds * NODES) as u64, "{name}: {lag}");
    }
    assert_eq!(host.terminate().code(), Some(0));
    memory
}

#[test]
fn a_broken_hook_delays_no_other_hook() {
    run_with_broken_hooks(3);
}

/// Events that a broken hook has not received use no additional memory: the event log keeps only the latest.
#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_broken_hooks_cost_no_memory() {
    // Now and then the allocator takes another 350 KiB at once, which looks like a leak in a short run.
    let memory = run_with_broken_hooks(300);
    let kib = slope(&memory);
    assert!(kib < 10.0, "{kib} KiB more in each round: {memory:?}");
}

/// When the daemon stops, running hooks finish. After the restart, hooks receive the events that failed
/// before, in order.
#[test]
fn hooks_continue_after_a_restart() {
    let fixture = Fixture::new();
    let is_open = Arc::new(AtomicBool::new(false));
    let gate = Arc::clone(&is_open);
    let server = Server::http(
        move |_: &ReceivedRequest| {
            if gate.load(Ordering::Relaxed) { Reply::ok("") } else { Reply::new(500, "") }
        },
    );
    let post = format!("[[on_event]]\nname = 'post'\npost = {:?}\n", server.url("/"));
    let mut host = fixture.start(&format!("{DOCUMENTS}{post}"));
    fixture.set_nodes(&["a@h", "b@h"]);
    host.wait_up(&["a@h", "b@h"]);
    host.wait_for("a failure", || hook(&host, "post")["failed"].as_u64().filter(|failed| *failed > 0));
    assert_eq!(host.terminate().code(), Some(0));
    let before = server.requests().len();
    is_open.store(true, Ordering::Relaxed);
    host.restart();
    host.wait_up(&["a@h", "b@h"]);
    wait_done(&host, "post");
    wait_done(&host, "documents");
    check_documents(&host, &fixture.documents());
    let posted: Vec<Value> = server.requests()[before..]
        .iter()
        .map(|request| serde_json::from_str(&request.body).unwrap())
        .collect();
    check_documents(&host, &posted);
}

#[test]
fn the_nginx_recipe_runs_only_for_its_own_service_and_not_on_the_controllers_thread() {
    let page = include_str!("../../../examples/nginx-upstream/README.md");
    let options = page.split_once("```toml\n").unwrap().1.split_once("command = ").unwrap().0;
    let fixture = Fixture::new();
    fixture.set_nodes(&["web@a"]);
    // This finds the thread whose child the shell is.
    let script = "cat $(dirname $(grep -lw $$ /proc/$PPID/task/*/children))/comm >> DIR/runs";
    let host = fixture.start(&format!("{options}command = ['sh', '-c', {script:?}]"));

    for (nodes, runs) in [(["web@a"].as_slice(), 1), (&["web@a", "jobs@a"], 1), (&["web@a", "web@b"], 2)] {
        fixture.set_nodes(nodes);
        host.wait_up(nodes);
        wait_done(&host, "nginx");
        let threads = fs::read_to_string(fixture.directory.path().join("runs")).unwrap();
        assert_eq!(threads, "command\n".repeat(runs));
    }
}

#[test]
fn a_hook_with_debounce_runs_at_the_start_and_once_for_a_burst_and_reaches_the_api() {
    let fixture = Fixture::new();
    let (list, runs) = (fixture.directory.path().join("nodes"), fixture.directory.path().join("runs"));
    fs::remove_file(&list).unwrap();
    symlink(env!("CARGO_BIN_EXE_cluster-host-bare"), fixture.directory.path().join("cluster-host")).unwrap();
    let script = "echo $CLUSTER_EVENT $(DIR/cluster-host members --state up | grep -c @) >> DIR/runs";
    let mut host = fixture.start(&format!(
        "[[on_event]]\nname = \"file\"\ndebounce = \"500ms\"\ncommand = [\"sh\", \"-c\", {script:?}]"
    ));
    let wait = |host: &Host, expected: &str| {
        let lines = || fs::read_to_string(&runs).unwrap_or_default();
        host.wait_for(expected, || {
            (lines().len() >= expected.len() && host.get("/v1/hooks")["hooks"][0]["lag"] == 0).then_some(())
        });
        assert_eq!(lines(), expected);
    };
    // The topology has no answer, so the hook must not write an empty list.
    host.wait_for("the wait of the hook", || {
        host.log().contains("hook waits until the members are known").then_some(())
    });
    fixture.set_nodes(&["a@h"]);
    wait(&host, "resync 1\n");
    let nodes: Vec<_> = (0..60).map(|number| format!("n{number}@h")).collect();
    fixture.set_nodes(&Vec::from_iter(nodes.iter().map(String::as_str)));
    wait(&host, "resync 1\nresync 60\n");
    host.terminate();
    host.restart_with_state();
    wait(&host, "resync 1\nresync 60\nresync 60\n");
}
