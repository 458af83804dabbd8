use test_support::{DEADLINE, beam::Beam, epmd::Epmd};
use tokio::time::{sleep, timeout};

use super::*;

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
    let epmd = Epmd::start();
    let apps: Vec<_> = (10..30).map(|number| format!("app{number}")).collect();
    let _apps: Vec<_> = apps.iter().map(|app| epmd.register(app)).collect();
    let _others = [epmd.register_hidden("unseen"), epmd.register("rem-1a2b-app10"), epmd.register("a b")];
    let members = lister().members(&EpmdClient::local(epmd.port()), "db1", DEADLINE).await.unwrap();
    assert_eq!(names(&members), apps.iter().map(|app| format!("{app}@db1")).collect::<Vec<_>>());
}

fn beam(epmd: &Epmd, arguments: &[&str]) -> Beam {
    let beam = Beam::start(&[&["-setcookie", "test"], arguments].concat(), epmd.port());
    beam.await_ready();
    beam
}

/// The nodes are real BEAM nodes.
#[tokio::test]
#[ignore = "needs erlang"]
async fn long_lists_visible_beam_nodes() {
    let epmd = Epmd::start();
    let app = beam(&epmd, &["-name", "app@127.0.0.1"]);
    let _hidden = beam(&epmd, &["-hidden", "-name", "unseen@127.0.0.1"]);
    let _shell = beam(&epmd, &["-name", "rem-1a2b-app@127.0.0.1"]);
    let lister = lister();
    let listed =
        || async { lister.members(&EpmdClient::local(epmd.port()), "127.0.0.1", DEADLINE).await.unwrap() };
    // A node that does not answer in time is listed until it answers.
    let becomes = async |expected: &[&str]| {
        while names(&listed().await) != expected {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(DEADLINE, becomes(&["app@127.0.0.1"])).await.expect("only the visible node is listed");
    drop(app);
    timeout(DEADLINE, becomes(&[])).await.expect("the killed node disappears from the list");
}
