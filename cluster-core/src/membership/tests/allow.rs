//! The option `allow`, which limits the members of any topology to some networks.

use std::time::{Instant, UNIX_EPOCH};

use super::script;
use crate::{
    Allow, Changes, Membership, Node, Now, Observation, Report, TopologyName, View,
    membership::{MembershipOptions, TopologySpec},
};

fn spec(network: &str, has_heartbeats: bool) -> TopologySpec {
    let allow = Allow::try_new(Some(&[network.to_owned()])).unwrap();
    let name = TopologyName::try_new("shop").unwrap();
    TopologySpec {
        allow,
        mode: script::mode(has_heartbeats),
        uses_failure_detector: true,
        ..TopologySpec::new(name)
    }
}

fn members(membership: &Membership) -> Vec<String> {
    let snapshot = membership.snapshot();
    snapshot.members.values().map(|it| format!("{} {}", it.name, it.addresses.join(" "))).collect()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "there is no other way to create an instant")]
fn only_nodes_and_addresses_in_the_networks_are_accepted_and_a_narrower_list_removes_members() {
    let now = Now { instant: Instant::now(), wall: UNIX_EPOCH };
    let inside = Node::try_new("a@10.0.0.1").unwrap().address("10.0.0.1:80").address("192.0.2.1:80");
    let others = ["b@10.1.0.1", "c@192.0.2.2", "d@db.example"].map(|name| Node::try_new(name).unwrap());
    let nodes = || others.iter().chain([&inside]).cloned();

    for has_heartbeats in [false, true] {
        let wide = spec("10.0.0.0/8", has_heartbeats);
        let name = wide.name.clone();
        let mut membership = Membership::new(MembershipOptions::default(), now);
        membership.add_topology(wide, now);
        membership.strategy_started(&name, now);

        if has_heartbeats {
            membership.handle_report(&name, Report::Reset(View::partial([])), now).unwrap();
            membership
                .handle_report(&name, Report::Apply(Changes::default().with_upserts(nodes())), now)
                .unwrap();
        } else {
            membership.handle_report(&name, Report::Reset(View::complete(nodes())), now).unwrap();
        }
        // The node's own description has the excluded address too.
        membership.handle_observation(inside.name(), Observation::Alive(inside.clone()), now);
        assert_eq!(members(&membership), ["a@10.0.0.1 10.0.0.1:80", "b@10.1.0.1 "]);

        membership.change_topology(spec("10.0.0.0/16", has_heartbeats), now);
        membership.replace_source(&name, now);
        assert_eq!(members(&membership), ["a@10.0.0.1 10.0.0.1:80"]);
    }
}
