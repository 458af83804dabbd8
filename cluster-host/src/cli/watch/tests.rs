use std::sync::Arc;

use cluster_client::Resync;
use cluster_core::Event;
use expect_test::expect;

use super::*;
use crate::api::tests::fake_host::{at, bare_member, cursor, event, member, snapshot, topology};

/// Returns the current time of these tests.
fn now() -> SystemTime {
    at(60_000)
}

fn watch(count: usize) -> ClusterView {
    let up = (2..=count).map(|number| bare_member(&format!("n{number}@h"), MemberState::Up));
    let members = [member("n1@10.0.0.7")].into_iter().chain(up);
    ClusterView { snapshot: snapshot(7, members), ..ClusterView::default() }
}

fn shown(watch: &ClusterView, rows: u16, columns: u16) -> String {
    let lines = watch.lines(now(), Size { rows, columns }, Colour::Never);
    assert!(lines.len() <= usize::from(rows));
    lines.join("\n") + "\n"
}

/// Members that are not up come first.
#[test]
fn table_fits_the_terminal() {
    let mut watch = watch(3);
    expect![[r#"
        3 members: 2 up, 1 down

        NAME         STATE  SINCE  TOPOLOGIES        INCARNATION  ADDRESSES                     REASON
        n1@10.0.0.7  down   58s    gossip mesh=down  17           10.0.0.7:9000 [fd00::7]:9000  connection lost: "peer" reset
        n2@h         up     60s    -                 -            -                             -
        n3@h         up     60s    -                 -            -                             -
    "#]].assert_eq(&shown(&watch, 6, 200));
    expect![[r#"
        3 members: 2 up, 1 down

        NAME         STATE  SINCE  …  …  …  …
        n1@10.0.0.7  down   58s    …  …  …  …
        … and 2 more
    "#]]
    .assert_eq(&shown(&watch, 5, 37));
    watch.lost = Some(("the daemon stopped".to_owned(), at(57_000)));
    expect![[r#"
        3 members: 2 up, 1 down
        the daemon stopped; this is the state of 3s ago; trying again

        NAME         STATE  SINCE  TOPOLO…  INCARN…  ADDRE…  REASON
        n1@10.0.0.7  down   58s    gossip…  17       10.0.…  conne…
        … and 2 more
    "#]]
    .assert_eq(&shown(&watch, 6, 61));
    for rows in 0..10 {
        for columns in [0, 1, 2, 13, 20] {
            shown(&watch, rows, columns);
        }
    }
    assert_eq!(shown(&self::watch(5_000), 50, 80).lines().last(), Some("… and 4954 more"));
}

#[test]
fn first_line_has_the_topologies_with_their_errors() {
    let mut watch = watch(1);
    let mut running = topology();
    running.name = "office".parse().unwrap();
    running.status.health = Health::Running;
    watch.topologies = vec![running, topology()];
    expect!["1 member: 1 down   gossip degraded: no route to host · office running"]
        .assert_eq(&watch.summary(Colour::Never));
}

#[test]
fn events_change_the_members() {
    let mut watch = watch(3);
    let mut left: Event = event(8, EventKind::NodeLeft, None);
    left.node = Some("n2@h".parse().unwrap());
    assert!(!watch.apply(&Update::Event(left)));
    assert!(watch.snapshot.members.keys().map(|name| name.as_str()).eq(["n1@10.0.0.7", "n3@h"]));
    assert!(watch.apply(&Update::Event(event(9, EventKind::TopologyChanged, None))));
    let joined = vec![Arc::new(bare_member("n4@h", MemberState::Up))];
    assert!(watch.apply(&Update::Resync(Resync::new(cursor(10), joined, None, now()))));
    assert!(watch.snapshot.members.keys().map(|name| name.as_str()).eq(["n4@h"]));
}
