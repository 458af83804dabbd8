use cluster_client::Address;
use cluster_core::{ConnectionState, EventKind, MemberState};
use expect_test::expect;

use super::*;
use crate::{
    api::{
        Limits,
        tests::fake_host::{FakeHost, Server, bare_member, event, member, reported_member},
    },
    cli::ApiArgs,
};

fn api_args(address: Address) -> ApiArgs {
    ApiArgs { address: Some(address), instance: None, token_file: None, ca: None, cert: None, key: None }
}

fn args(server: &Server, members: usize, timeout: Duration) -> WaitArgs {
    let api = api_args(server.address.clone().into());
    WaitArgs {
        api,
        members,
        filter: FilterArgs::default(),
        peers: false,
        timeout: timeout.into(),
        json: false,
    }
}

async fn waited(args: WaitArgs) -> (Exit, String) {
    let mut out = Vec::new();
    let exit = match run(args, &mut out).await {
        Ok(exit) => exit,
        Err(failure) => {
            out = failure.to_string().into_bytes();
            failure.exit()
        }
    };
    (exit, String::from_utf8(out).unwrap())
}

/// Runs the command with a timeout that is long enough for the first response of the daemon.
async fn after_timeout(server: &Server, change: impl Fn(WaitArgs) -> WaitArgs) -> (Exit, String) {
    for milliseconds in [50, 500, 5_000] {
        let timeout = Duration::from_millis(milliseconds);
        let (exit, line) = waited(change(args(server, 4, timeout))).await;
        if exit != Exit::Unreachable {
            let printed = humantime::format_duration(timeout).to_string();
            return (exit, line.replace(&printed, "TIME"));
        }
    }
    panic!("the daemon did not respond in time");
}

fn up(name: &str) -> Member {
    connected(name, "gossip", ConnectionState::None)
}

/// Returns a member that is up, with this connection in a topology.
fn connected(name: &str, topology: &str, connection: ConnectionState) -> Member {
    reported_member(name, MemberState::Up, topology, connection)
}

/// Longest time that a step may take on a slow machine. Only a failure takes so long.
const DEADLINE: Duration = Duration::from_secs(30);
const SOON: Duration = Duration::from_millis(50);

#[tokio::test]
async fn ends_when_enough_members_are_up() {
    let server = Server::start(FakeHost::new(7, [up("a@h"), up("b@h")]), Limits::default());
    assert_eq!(waited(args(&server, 2, DEADLINE)).await, (Exit::Success, "2 members are up\n".to_owned()));
    let third = async {
        while server.log.subscribers() == 0 {
            tokio::task::yield_now().await;
        }
        let all = ["a@h", "b@h", "c@h"].map(up);
        server.publish([event(8, EventKind::NodeUp, Some(up("c@h")))], all);
    };
    let (waited, ()) = tokio::join!(waited(args(&server, 3, DEADLINE)), third);
    assert_eq!(waited, (Exit::Success, "3 members are up\n".to_owned()));
}

#[tokio::test]
async fn downloads_the_members_only_at_the_start_and_at_the_end() {
    let server = Server::start(FakeHost::new(7, [up("a@h")]), Limits::default());
    let changes = async {
        let mut members = vec![up("a@h")];
        for revision in 8..12 {
            while server.log.subscribers() == 0 {
                tokio::task::yield_now().await;
            }
            members.push(up(&format!("n{revision}@h")));
            server.publish([event(revision, EventKind::NodeUp, members.last().cloned())], members.clone());
            // The command would now be free to ask again.
            sleep(TRY_INTERVAL).await;
        }
    };

    let ((exit, _), ()) = tokio::join!(waited(args(&server, 5, DEADLINE)), changes);
    assert_eq!(exit, Exit::Success);
    let requests: u64 = server.api_counters.requests().iter().map(|(_, count)| count).sum();
    assert_eq!(requests, 3, "two lists and one stream");
}

#[tokio::test]
async fn prints_the_missing_members_after_the_timeout() {
    let server = Server::start(FakeHost::new(7, [up("a@h"), member("n1@10.0.0.7")]), Limits::default());
    let (exit, line) = after_timeout(&server, |args| args).await;
    assert_eq!(exit, Exit::Negative);
    expect![[r#"
        1 of 4 members is up after TIME; not up: n1@10.0.0.7 (down: connection lost: "peer" reset); 2 more are not discovered; topology gossip (degraded: no route to host)
    "#]].assert_eq(&line);
    let (_, json) = after_timeout(&server, |args| WaitArgs { json: true, ..args }).await;
    expect![[r#"
        {"reached":false,"wanted":4,"up":1,"missing":[{"name":"n1@10.0.0.7","state":"down","reason":"connection lost: \"peer\" reset"}],"topologies":[{"name":"gossip","health":"degraded","reason":"no route to host"}]}
    "#]].assert_eq(&json);
    let office = || FilterArgs { topology: Some("office".to_owned()), ..FilterArgs::default() };
    let (_, line) = after_timeout(&server, |args| WaitArgs { filter: office(), ..args }).await;
    expect![[r#"
        0 of 4 members are up after TIME; not up: a@h (not in the topology), n1@10.0.0.7 (down: connection lost: "peer" reset); 2 more are not discovered; topology office (does not exist)
    "#]].assert_eq(&line);
}

#[tokio::test]
async fn fails_if_the_daemon_does_not_run_or_does_not_respond() {
    let server = Server::start(FakeHost::new(7, []), Limits::default());
    let args = args(&server, 1, SOON);
    server.stop().await;
    let (exit, line) = waited(args).await;
    assert_eq!(exit, Exit::Unreachable);
    assert!(line.contains("the socket does not exist"), "{line}");
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let api = api_args(format!("http://{}", silent.local_addr().unwrap()).parse().unwrap());
    let (exit, line) = waited(WaitArgs {
        api,
        members: 1,
        filter: FilterArgs::default(),
        peers: false,
        timeout: SOON.into(),
        json: false,
    })
    .await;
    assert_eq!(exit, Exit::Unreachable);
    assert!(line.contains("no response"), "{line}");
}

#[tokio::test]
async fn counts_the_connections_of_the_selected_topology() {
    let mut this = bare_member("a@h", MemberState::Up);
    this.is_self = true;
    let members = [
        this,
        connected("b@h", "mesh", ConnectionState::Up),
        connected("c@h", "mesh", ConnectionState::Unknown),
        connected("d@h", "other", ConnectionState::Up),
    ];
    let server = Server::start(FakeHost::new(7, members), Limits::default());
    let args = args(&server, 9, DEADLINE);
    let list = args.api.client().await.unwrap().members().await.unwrap();
    let line =
        |filter: &MemberFilter| WaitResult::of(&list, &args, filter).line(Duration::from_secs(60), "up");

    let mut filter = MemberFilter::default();
    expect!["3 of 9 members are up after 1m; not up: c@h (connection unknown); 5 more are not discovered"]
        .assert_eq(&line(&filter));

    filter.add("topology", "mesh").unwrap();
    expect![
        "2 of 9 members are up after 1m; not up: c@h (connection unknown), d@h (not in the topology); 5 more are not discovered"
    ]
    .assert_eq(&line(&filter));
}
