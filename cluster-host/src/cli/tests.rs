//! Tests of the output of the commands, and of their exit codes.

mod downloads;
mod plugins;

use std::{
    ffi::OsString,
    io::{BufRead as _, BufReader},
    sync::Arc,
    time::Duration,
};

use cluster_client::{Client, EventMessage, Message, Resync, Topology, Update};
use cluster_core::{ConnectionState, Event, EventKind, Explanation, Health, Member, MemberState, Reason};
use expect_test::expect;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{output::Colour, *};
use crate::api::{
    Limits,
    tests::fake_host::{
        FakeHost, Server, at, bare_member, cursor, event, explanation, hook, member, topology,
    },
};

/// Returns the current time of these tests.
fn now() -> std::time::SystemTime {
    at(60_000)
}

fn printed(print: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> String {
    let mut out = Vec::new();
    print(&mut out).unwrap();
    String::from_utf8(out).unwrap()
}

#[test]
fn members_are_a_table() {
    let mut this = bare_member("a@h", MemberState::Up);
    this.is_self = true;
    let mut silent = member("n2@h");
    silent.reason = None;
    let mut hostile = bare_member("n3@h", MemberState::Leaving);
    hostile.reason = Some("bye\x1b]0;pwned\x07\nn4@h up".into());
    let members = [this, member("n1@10.0.0.7"), silent, hostile];
    let members = members.map(Arc::new);
    expect![[r#"
        NAME         STATE    SINCE  TOPOLOGIES        ADDRESSES                     REASON
        a@h (self)   up       60s    -                 -                             -
        n1@10.0.0.7  down     58s    gossip mesh=down  10.0.0.7:9000 [fd00::7]:9000  connection lost: "peer" reset
        n2@h         down     58s    gossip mesh=down  10.0.0.7:9000 [fd00::7]:9000  mesh: connection refused
        n3@h         leaving  60s    -                 -                             bye�]0;pwned��n4@h up
    "#]].assert_eq(&printed(|out| member_table::print(out, &members, &[].into(), now(), Colour::Off)));
}

fn message(event: &Event) -> Message {
    let data = serde_json::to_string(&EventMessage::new(cursor(0).epoch, event)).unwrap();
    Message { id: cursor(event.revision).to_string(), kind: event.kind.to_string(), data }
}

#[test]
fn each_event_is_one_line() {
    let mut failed = event(9, EventKind::ConnectFailed, Some(member("n1@10.0.0.7")));
    failed.topology = Some("mesh".parse().unwrap());
    failed.reason = Some("connection\nrefused".into());
    let mut changed = event(11, EventKind::TopologyChanged, None);
    changed.topology = Some("gossip".parse().unwrap());
    changed.status = Some(Arc::new(topology().status));
    let mut left = event(10, EventKind::NodeLeft, None);
    left.node = Some("n2@h".parse().unwrap());
    let mut lines = String::new();
    for event in
        [event(8, EventKind::NodeUp, Some(bare_member("n2@h", MemberState::Up))), failed, left, changed]
    {
        let message = message(&event);
        lines += &printed(|out| events::print(out, &message, &message.parse().unwrap(), Colour::Off));
    }
    let members =
        [member("n1@h"), bare_member("n2@h", MemberState::Up), bare_member("n3@h", MemberState::Up)];
    for count in [0, 1, 3] {
        let members: Vec<Arc<Member>> = members[..count].iter().cloned().map(Arc::new).collect();
        let resync = Resync::new(cursor(12), members, None, at(12));
        let message = Message { id: cursor(12).to_string(), kind: "resync".to_owned(), data: String::new() };
        lines += &printed(|out| events::print(out, &message, &Update::Resync(resync), Colour::Off));
    }
    expect![[r#"
        2026-01-01T00:00:00.008Z  node_up           n2@h  up  cursor=0192a5c7d1e8f402:8
        2026-01-01T00:00:00.009Z  connect_failed    n1@10.0.0.7  down  topology=mesh  reason="connection …"  cursor=0192a5c7d1e8f402:9
        2026-01-01T00:00:00.010Z  node_left         n2@h  cursor=0192a5c7d1e8f402:10
        2026-01-01T00:00:00.011Z  topology_changed  degraded  topology=gossip  cursor=0192a5c7d1e8f402:11
        2026-01-01T00:00:00.012Z  resync            0 members  cursor=0192a5c7d1e8f402:12
        2026-01-01T00:00:00.012Z  resync            1 member: 1 down  cursor=0192a5c7d1e8f402:12
        2026-01-01T00:00:00.012Z  resync            3 members: 2 up, 1 down  cursor=0192a5c7d1e8f402:12
    "#]].assert_eq(&lines);
}

#[test]
fn topologies_are_a_table_with_details_below() {
    let mut bare = topology();
    bare.name = "static".parse().unwrap();
    bare.plugin = None;
    bare.last_report = None;
    bare.counters.clear();
    bare.status.missing.clear();
    bare.status.unmanaged.clear();
    let topologies = [topology(), bare];
    expect![[r#"
        NAME    STRATEGY  CONNECTOR  HEALTH    SINCE  MEMBERS  LAST REPORT  RESTARTS  ISOLATION   PLUGIN                 REASON
        gossip  gossip    none       degraded  55s    2        54s          1         in-process  strategy-gossip 1.2.0  no route to host
        static  gossip    none       degraded  55s    2        -            1         in-process  1.2.0                  no route to host

        gossip
          b@h: its strategy does not report it any more; it is removed in 8s unless it is reported again
          unmanaged connections: x@h
          counters: datagrams_bad=4 pages=2
    "#]]
        .assert_eq(&printed(|out| topologies::print(out, &topologies, now(), Colour::Off)));
}

/// The lines can be copied. Control characters are replaced.
#[test]
fn prints_suggested_fixes_below_the_topologies() {
    let named = |name: &str, health, reason: Reason| {
        let mut topology: Topology = topology();
        topology.name = name.parse().unwrap();
        (topology.plugin, topology.last_report) = (None, None);
        topology.counters.clear();
        topology.status.missing.clear();
        topology.status.unmanaged.clear();
        (topology.status.health, topology.status.reason) = (health, Some(reason));
        topology
    };
    let denied = Reason::new("may not list\x1b[2J pods").with_help("apply:\nkind: Role\n---\n- \x07x\n");
    let topologies =
        [named("denied", Health::Denied, denied), named("noted", Health::Running, "it polls".into())];
    expect![[r#"
        NAME    STRATEGY  CONNECTOR  HEALTH   SINCE  MEMBERS  LAST REPORT  RESTARTS  ISOLATION   PLUGIN  REASON
        denied  gossip    none       denied   55s    2        -            1         in-process  1.2.0   may not list�[2J pods
        noted   gossip    none       running  55s    2        -            1         in-process  1.2.0   it polls

        Suggested fix for denied:
        apply:
        kind: Role
        ---
        - �x
    "#]]
    .assert_eq(&printed(|out| topologies::print(out, &topologies, now(), Colour::Off)));
}

#[test]
fn explanation_begins_with_a_summary() {
    let known = explanation("n1@10.0.0.7");
    expect![[r#"
        n1@10.0.0.7 has been down for 58s: connection lost: "peer" reset; next attempt in 12s.
        Its topology gossip has been degraded for 55s: no route to host

          state        down since 2026-01-01T00:00:01Z (58s)
          incarnation  17
          addresses    10.0.0.7:9000 [fd00::7]:9000
          attributes   zone=eu-1

        reported by
          gossip  since 2026-01-01T00:00:00Z (60s); last report 3s ago; expires in 27s
            10.0.0.7:9000, incarnation 17, zone=eu-1
            its strategy does not report it any more; it is removed in 8s unless it is reported again

        connections
          tcp  down since 2026-01-01T00:00:01Z (59s); 2 failures; next attempt in 12s
            the connector keeps the connection: it would cost others
              51s ago  failed: no route to host
              58s ago  failed: connection refused
              59s ago  succeeded
    "#]]
    .assert_eq(&printed(|out| explain::print(out, &known, &[topology()], now(), Colour::Off)));
}

#[test]
fn summary_has_the_state_the_reason_and_the_next_attempt() {
    let full = explanation("n1@h");
    let summary = |change: &dyn Fn(&mut Explanation)| {
        let mut known = full.clone();
        change(&mut known);
        let text = printed(|out| explain::print(out, &known, &[], now(), Colour::Off));
        text.lines().next().unwrap().to_owned() + "\n"
    };
    let set = |known: &mut Explanation, state, connection| {
        let member = Arc::make_mut(known.member.as_mut().unwrap());
        (member.state, member.reason) = (state, None);
        known.connections[0].state = connection;
    };
    let lines = [
        summary(&|_| {}),
        summary(&|known| set(known, MemberState::Down, ConnectionState::Down)),
        summary(&|known| set(known, MemberState::Discovered, ConnectionState::Connecting)),
        summary(&|known| {
            set(known, MemberState::Discovered, ConnectionState::Down);
            known.connections[0].next_attempt = Some(at(59_000));
            known.connections[0].attempts.clear();
        }),
        summary(&|known| {
            set(known, MemberState::Down, ConnectionState::Down);
            (known.connections[0].next_attempt, known.connections[0].awaits_heartbeat) = (None, true);
        }),
        summary(&|known| set(known, MemberState::Up, ConnectionState::Up)),
        summary(&|known| {
            set(known, MemberState::Up, ConnectionState::None);
            known.connections.clear();
        }),
        summary(&|known| {
            set(known, MemberState::Up, ConnectionState::None);
            Arc::make_mut(known.member.as_mut().unwrap()).is_self = true;
        }),
        summary(&|known| {
            set(known, MemberState::Leaving, ConnectionState::Up);
            known.connections[0].next_attempt = None;
            known.connections[0].attempts.clear();
        }),
        summary(&|known| known.member = None),
        summary(&|known| {
            known.connections[0].state = ConnectionState::Up;
            known.member = None;
        }),
        summary(&|known| {
            known.member = None;
            known.connections.clear();
        }),
    ];
    expect![[r#"
        n1@h has been down for 58s: connection lost: "peer" reset; next attempt in 12s.
        n1@h has been down for 58s: no route to host; next attempt in 12s.
        n1@h has been discovered for 58s, never connected: no route to host; next attempt in 12s.
        n1@h has been discovered for 58s, never connected; next attempt now.
        n1@h has been down for 58s: no route to host; next attempt after its next heartbeat.
        n1@h has been up for 58s, connected by tcp.
        n1@h has been up for 58s, reported by gossip.
        n1@h (this node) has been up for 58s.
        n1@h has been leaving for 58s.
        n1@h is not a member: no topology reports it.
        n1@h is not a member: no topology reports it, although tcp has a connection to it.
        n1@h is not a member: no topology reports it.
    "#]]
    .assert_eq(&lines.concat());
}

#[test]
fn explanation_of_an_unknown_node_lists_topologies_and_members_on_its_host() {
    let mut silent = topology();
    (silent.name, silent.last_report, silent.status.reason) = ("pods".parse().unwrap(), None, None);
    let topologies = [topology(), silent];
    let members = [member("n1@10.0.0.7"), bare_member("n2@10.0.0.8", MemberState::Up)];
    let members = members.map(Arc::new);
    let shown = |node| explain::surroundings(node, &topologies, &members, now());
    expect![[r#"
        no topology reports it:
          gossip  gossip, degraded; last report 54s ago; 2 members: no route to host
          pods  gossip, degraded; no report yet; 2 members
        members on the same host: n1@10.0.0.7 (down)
        no topology reports it:
          gossip  gossip, degraded; last report 54s ago; 2 members: no route to host
          pods  gossip, degraded; no report yet; 2 members
    "#]]
    .assert_eq(&[shown("n9@10.0.0.7"), shown("n9@10.0.0.9")].concat());
}

#[test]
fn working_seeds_are_not_said_to_lack_a_report() {
    let mut seeds = topology();
    seeds.last_report = None;
    seeds.status.seeds_answer = Some(true);
    let shown = explain::surroundings("n9@h", &[seeds], &[], now());
    assert!(shown.contains("; seeds answer;"), "{shown}");
}

#[test]
fn suggests_similar_names() {
    let members = ["app@10.0.0.7", "app@10.0.0.8", "db@10.0.0.9", "worker-1@blue.example"];
    let nearest = |name| explain::nearest(name, members.iter().copied());
    assert_eq!(nearest("app@10.0.0.78"), ["app@10.0.0.7", "app@10.0.0.8", "db@10.0.0.9"]);
    assert_eq!(nearest("wroker-1@blue.example"), ["worker-1@blue.example"]);
    assert_eq!(nearest("worker-1"), ["worker-1@blue.example"]);
    assert_eq!(nearest("blue.example"), ["worker-1@blue.example"]);
    assert_eq!(nearest("zzz@zzz"), [""; 0]);
}

#[test]
fn hooks_are_a_table_with_the_current_errors() {
    let failing = hook();
    let mut recovered = hook();
    recovered.name = "recovered".to_owned();
    (recovered.last_success, recovered.next_attempt, recovered.lag) = (Some(at(3_000)), None, Some(0));
    let mut new = hook();
    new.name = "new".to_owned();
    (new.last_success, new.last_failure, new.next_attempt, new.lag) = (None, None, None, None);
    new.save_error = Some("disk full".to_owned());
    let hooks = [failing, recovered, new];
    expect![[r#"
        NAME       LAG     DELIVERED  FAILED  GIVEN UP  LAST SUCCESS  NEXT ATTEMPT  CURSOR              ACTION                             REASON
        pager      3       7          2       0         59s           4s            0192a5c7d1e8f402:7  post https://pager.example/events  503 Service Unavailable
        recovered  0       7          2       0         57s           -             0192a5c7d1e8f402:7  post https://pager.example/events  -
        new        resync  7          2       0         -             -             0192a5c7d1e8f402:7  post https://pager.example/events  disk full
    "#]].assert_eq(&printed(|out| hooks::print(out, &hooks, now(), Colour::Off)));
}

#[test]
fn help_of_each_command_has_an_example() {
    let mut command = command();
    command.clone().debug_assert();
    for subcommand in command.get_subcommands_mut() {
        let name = subcommand.get_name().to_owned();
        let help = subcommand.render_long_help().to_string();
        assert!(help.contains("Example"), "{name}: {help}");
        assert!(subcommand.get_about().is_some(), "{name}");

        let grouped = help::GROUPS.iter().flat_map(|(_, names)| names.split(' '));
        assert_eq!(grouped.filter(|it| *it == name).count(), 1, "{name} must be in one group of --help");
    }
    expect![[r#"
        Finds the nodes of a cluster, connects them, and reports which nodes join and leave

        Usage: cluster-host <COMMAND>

        Run the daemon:
          run          Run the daemon in the foreground
          check        Check a configuration file and print its errors
          reload       Reload the configuration and the plugins
          keygen       Create a random secret for a cluster

        Look at the cluster:
          status       Show this machine's nodes, the services and every current warning
          members      List the members of the cluster
          services     List the services, or the endpoints that a proxy receives for one of them
          events       Show which members joined, left or changed, one event per line
          topologies   Show each topology's health and counters
          hooks        Show each hook's progress and its last error
          secrets      Show which secrets each member and watcher holds

        Troubleshoot:
          doctor       Find out why nodes are not connected, and print suggested fixes
          explain      Explain why a node is, or is not, in the cluster
          discover     Run one strategy and print the nodes that it finds, without connecting them

        Deploy and maintain nodes:
          wait         Wait until a number of members are up
          ready        Check whether the daemon is ready
          drain        Take a service out of rotation until it restarts
          hold         Take the machine or a service out of rotation until you cancel that
          attributes   Set or remove the local node's attributes, and print the result
          forget       Remove a retired machine or node from the whole cluster

        Plugins and setup:
          plugins      List, inspect, create and test plugins
          strategies   List the strategies and connectors, or show one's options
          completions  Print a completion script for a shell

        Options:
          -h, --help     Print help
          -V, --version  Print version

        Examples:
          cluster-host run                          Start the daemon with ./cluster.toml
          cluster-host status                       See how the cluster is doing
          cluster-host help members                 Read about one command

        Exit codes:
          0  success
          1  negative result: the node is unknown, a check failed, a timeout expired,
             or 'run' has failed for a reason that may pass
          2  the command cannot run: wrong usage, or 'run' or 'reload' with an invalid configuration
          3  the daemon cannot be reached
    "#]]
    .assert_eq(&super::command().render_help().to_string());
}

fn parse(line: &str) -> Result<CliCommand, clap::Error> {
    let words = ["cluster-host"].into_iter().chain(line.split_whitespace()).map(OsString::from);
    Cli::try_parse_from(words).map(|cli| cli.command)
}

#[test]
fn invalid_arguments_are_rejected() {
    for good in [
        "run --config c.toml",
        "run --config c.toml --plugins p --listen unix:x --log-format json --log-level info,a=debug",
        "run --config c.toml --listen 127.0.0.1:0",
        "members --json --api http://localhost:80",
        "events --json --since 3 --follow",
        "explain app@h --json",
        "doctor --config c.toml --topology t --node a@h --json --timeout 5s",
    ] {
        parse(good).unwrap_or_else(|error| panic!("{good}: {error}"));
    }
    for (bad, line) in [
        ("run --config c.toml --listen x", "use unix:PATH or ADDR:PORT"),
        ("run --config c.toml --log-level loud", "is not a valid log level"),
        ("members --api ftp://a:1", "use unix:PATH, http://HOST:PORT or https://HOST:PORT"),
        ("members --cert c.pem", "--key <FILE>"),
        ("explain", "<NODE>"),
        ("wait --members 3 --peers --state up", "cannot be used with"),
        ("doctor --node a", "invalid value 'a'"),
        ("doctor --without-daemon --api unix:x", "cannot be used with"),
        ("", "Usage:"),
    ] {
        let error = parse(bad).expect_err(bad);
        assert!(error.use_stderr() && error.to_string().contains(line), "{bad}: {error}");
    }
}

/// Returns the error of a client for a response with this status.
async fn rejected(status: u16) -> CommandError {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::new(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap());
    let respond = async {
        let mut socket = listener.accept().await.unwrap().0;
        let _request = socket.read(&mut [0; 4096]).await.unwrap();
        socket
            .write_all(format!("HTTP/1.1 {status} x\r\ncontent-length: 0\r\n\r\n").as_bytes())
            .await
            .unwrap();
    };
    tokio::join!(client.members(), respond).0.unwrap_err().into()
}

/// A closed output is a success.
#[tokio::test]
async fn exit_code_shows_the_kind_of_an_error() {
    let unreachable = Client::new("unix:nonexistent".parse().unwrap()).members().await.unwrap_err();
    for (failure, expected) in [
        (rejected(404).await, 1),
        (rejected(400).await, 2),
        (rejected(503).await, 3),
        (rejected(403).await, 3),
        (rejected(401).await, 2),
        (rejected(405).await, 2),
        (CommandError::Daemon(unreachable), 3),
        (CommandError::Output(io::ErrorKind::BrokenPipe.into()), 0),
        (CommandError::Output(io::ErrorKind::StorageFull.into()), 1),
    ] {
        assert_eq!(failure.exit() as u8, expected, "{failure}");
    }
    let closed = |error| format!("{:?}", print(|_, _| Err(error), &()));
    let broken = io::Error::from(io::ErrorKind::BrokenPipe);
    assert_eq!(closed(broken.into()), format!("{:?}", ExitCode::from(0)));
    assert_eq!(closed(anyhow::anyhow!("no")), format!("{:?}", ExitCode::from(2)));
}

#[tokio::test]
async fn commands_print_responses_of_the_daemon() {
    let server = Server::start(FakeHost::new(7, [bare_member("n1@h", MemberState::Up)]), Limits::default());
    let api = format!("--api {}", server.address);
    for (line, expected) in [
        ("members", Exit::Success),
        ("members --json", Exit::Success),
        ("topologies", Exit::Success),
        ("hooks", Exit::Success),
        ("hooks --json", Exit::Success),
        ("events", Exit::Success),
        ("events --json --since 0192a5c7d1e8f402:7", Exit::Success),
        ("events --since yesterday", Exit::Usage),
        ("explain n1@h", Exit::Success),
        ("explain n2@h", Exit::Negative),
        ("explain n1", Exit::Usage),
        ("forget missing@h", Exit::Success),
        ("forget missing@h --json", Exit::Success),
        ("forget n1@h", Exit::Negative),
        ("forget n2@h", Exit::Negative),
        ("forget n1", Exit::Usage),
    ] {
        let mut out = Vec::new();
        let answered = match parse(&format!("{line} {api}")).unwrap() {
            CliCommand::Members(args) => members::run(args, &mut out).await,
            CliCommand::Topologies(args) => topologies::run(args, &mut out).await,
            CliCommand::Hooks(args) => hooks::run(args, &mut out).await,
            CliCommand::Events(args) => events::run(args, &mut out).await,
            CliCommand::Explain(args) => explain::run(args, &mut out).await,
            CliCommand::Forget(args) => forget::run(args, &mut out).await,
            other => panic!("{other:?}"),
        };
        assert_eq!(answered.unwrap_or_else(|failure| failure.exit()), expected, "{line}");
        let lines = String::from_utf8(out).unwrap().lines().count();
        assert_eq!(
            lines > 0,
            expected == Exit::Success && !line.ends_with("--since 0192a5c7d1e8f402:7"),
            "{line}"
        );
        if line.contains("--json") {
            assert!(lines <= 1, "{line}");
        }
    }
    let client = Client::new(server.address.clone().into());
    assert_eq!(explain::hint(&client, "n1").await.unwrap(), "; did you mean n1@h?");
}

#[tokio::test]
async fn events_follow_until_the_output_is_closed() {
    let server = Server::start(FakeHost::new(7, []), Limits::default());
    let line = format!("events --json --follow --since 0192a5c7d1e8f402:7 --api {}", server.address);
    let CliCommand::Events(args) = parse(&line).unwrap() else { panic!("{line}") };
    let (reader, mut out) = io::pipe().unwrap();
    let reading = async {
        let subscribed = async {
            while server.log.subscribers() == 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), subscribed).await.unwrap();
        server.publish([event(8, EventKind::TopologyChanged, None)], []);
        let printed = tokio::task::spawn_blocking(move || {
            let mut line = String::new();
            BufReader::new(reader).read_line(&mut line).unwrap();
            line
        });
        let printed = printed.await.unwrap();
        server.publish([event(9, EventKind::TopologyChanged, None)], []);
        printed
    };
    let (followed, printed) = tokio::join!(events::run(args, &mut out), reading);
    assert!(matches!(followed, Err(CommandError::Output(_))), "{followed:?}");
    let printed: Event = serde_json::from_str(&printed).unwrap();
    assert_eq!(printed.revision, 8);
}
