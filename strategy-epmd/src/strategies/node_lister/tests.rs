use test_support::{Process, tied};
use tokio::time::{sleep, timeout};

use super::*;
use crate::testing::{RealEpmd, TIMEOUT};

fn lister() -> NodeLister {
    NodeLister { query_name: "listing-test@127.0.0.1".to_owned(), hidden_nodes: HiddenNodes::default() }
}

fn names(nodes: &[Node]) -> Vec<&str> {
    let mut names: Vec<_> = nodes.iter().map(|node| node.name().as_str()).collect();
    names.sort_unstable();
    names
}

/// The real epmd has more nodes than are queried at the same time. Hidden nodes, shells and nodes with an
/// invalid name are ignored.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_lists_visible_nodes() {
    let epmd = RealEpmd::start();
    let mut registered = Vec::new();
    let apps: Vec<_> = (10..30).map(|number| format!("app{number}")).collect();
    let others =
        [("unseen", NodeKind::Hidden), ("rem-1a2b-app10", NodeKind::Visible), ("a b", NodeKind::Visible)];
    let visible = apps.iter().map(|app| (app.as_str(), NodeKind::Visible));
    for (alive, kind) in visible.chain(others) {
        registered.push(epmd.register(alive, kind).await.unwrap());
    }
    let members = lister().members(&epmd.client(), "db1", TIMEOUT).await.unwrap();
    assert_eq!(names(&members), apps.iter().map(|app| format!("{app}@db1")).collect::<Vec<_>>());
}

fn beam(epmd: &RealEpmd, arguments: &[&str]) -> Process {
    let mut command = tied("erl");
    command.args(["-noshell", "-noinput", "-start_epmd", "false", "-setcookie", "test"]).args(arguments);
    Process::start(command.env("ERL_EPMD_PORT", epmd.port.to_string()))
}

/// The nodes are real BEAM nodes.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_lists_visible_beam_nodes() {
    let epmd = RealEpmd::start();
    let app = beam(&epmd, &["-name", "app@127.0.0.1"]);
    let _hidden = beam(&epmd, &["-hidden", "-name", "unseen@127.0.0.1"]);
    let _shell = beam(&epmd, &["-name", "rem-1a2b-app@127.0.0.1"]);
    while epmd.client().alive_names(TIMEOUT).await.unwrap().len() < 3 {
        assert!(app.ended().is_none(), "the node ended");
        sleep(Duration::from_millis(10)).await;
    }
    let lister = lister();
    let listed = || async { lister.members(&epmd.client(), "127.0.0.1", TIMEOUT).await.unwrap() };
    // A node that does not answer in time is listed until it answers.
    let becomes = async |expected: &[&str]| {
        while names(&listed().await) != expected {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, becomes(&["app@127.0.0.1"])).await.expect("only the visible node is listed");
    drop(app);
    timeout(TIMEOUT, becomes(&[])).await.expect("the killed node disappears from the list");
}
