//! Uses the membership without `cluster-host`. Inputs are reports, results of connections, and the time.
//! Outputs are events and operations for connectors.
//!
//! ```text
//! cargo run --package cluster-core --example membership
//! ```
#![expect(clippy::print_stdout, reason = "the example prints its results")]
#![expect(clippy::disallowed_methods, reason = "the example creates the first Instant")]

use std::{
    error::Error,
    time::{Duration, Instant, SystemTime},
};

use cluster_core::{
    Backoff, Membership, Node, Now, Report, TopologyName, View,
    membership::{
        ConnectionLifetime, ConnectorId, ConnectorInput, ConnectorSpec, Effect, MembershipOptions, Outcome,
        TopologySpec,
    },
};

const TCP: ConnectorId = ConnectorId(1);

fn print_events(membership: &mut Membership) {
    for event in membership.take_events() {
        let node = event.node.map(|node| node.to_string()).unwrap_or_default();
        let reason = event.reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        println!("{:>2} {} {node}{reason}", event.revision, event.kind);
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    // A real program reads its clocks. The example uses fixed times.
    let begin = Now { instant: Instant::now(), wall: SystemTime::UNIX_EPOCH };
    let at = |seconds: u64| {
        let passed = Duration::from_secs(seconds);
        Now { instant: begin.instant + passed, wall: begin.wall + passed }
    };

    let local = Some(Node::try_new("me@10.0.0.1")?);
    let mut membership = Membership::new(MembershipOptions { local, ..MembershipOptions::default() }, at(0));
    membership.add_connector(ConnectorSpec {
        id: TCP,
        name: "tcp".into(),
        uses_addresses: true,
        disconnects_dead_nodes: false,
        lifetime: ConnectionLifetime::Machine,
        is_erlang: false,
        uses_attributes: Vec::new(),
        connections_persist: false,
        dials_max: 16,
        deadline: Duration::from_secs(5),
        retry: Backoff::default(),
        list_interval: None,
    });
    membership.handle_connector(TCP, ConnectorInput::Started, at(0));
    let shop = TopologyName::try_new("shop")?;
    membership.add_topology(TopologySpec { connector: Some(TCP), ..TopologySpec::new(shop.clone()) }, at(0));
    membership.strategy_started(&shop, at(0));

    // The strategy reports two nodes, and the membership requests connections to them.
    let nodes = [Node::try_new("a@10.0.0.2")?, Node::try_new("b@10.0.0.3")?];
    membership.handle_report(&shop, Report::Reset(View::complete(nodes)), at(1))?;
    for effect in membership.take_effects() {
        if let Effect::Connect { operation, node, .. } = effect {
            println!("connect {}", node.name());
            let outcome = match node.name().as_str() {
                "a@10.0.0.2" => Outcome::Done,
                _ => Outcome::Failed("connection refused".into()),
            };
            membership.handle_connector(TCP, ConnectorInput::Completed { operation, outcome }, at(2));
        }
    }
    print_events(&mut membership);

    // The attempt for the other node is repeated at the time that `poll_timeout` returns.
    let due = membership.poll_timeout().ok_or("no timeout")?;
    membership.handle_timeout(Now { instant: due, wall: SystemTime::UNIX_EPOCH });
    let effects = membership.take_effects();
    println!(
        "repeated attempts: {}",
        effects.iter().filter(|effect| matches!(effect, Effect::Connect { .. })).count()
    );

    // A connection is lost. The node is down, and stays a member.
    let (node, state) = ("a@10.0.0.2", Err("connection reset".into()));
    let node = Node::try_new(node)?.name().clone();
    membership.handle_connector(TCP, ConnectorInput::Changed { generation: 0, node, state }, at(9));
    print_events(&mut membership);
    Ok(())
}
