//! Compares the members of each daemon with the simulated truth. It uses no rule of the membership.

use std::time::Duration;

use cluster_core::{Member, MemberState, NodeName};

use crate::{
    config::service_name,
    host::Host,
    rules::{GOSSIP, is_in},
};

/// Returns the errors of all daemons. Without one, exactly the living and healthy nodes are up, with their
/// current incarnations and addresses, each living node is a member, and its own daemon agrees with
/// the others about it. So it is with their services.
pub(crate) fn errors(hosts: &[Host], connects: bool) -> impl Iterator<Item = String> {
    let living = || hosts.iter().filter(|host| host.daemon().is_some() && !host.is_replaced);
    // A draining node makes no connections, so its daemon cannot know which nodes are up.
    let observers = living().filter(move |host| !(connects && host.application.is_draining));
    observers.filter_map(|host| Some((host, host.daemon()?))).flat_map(move |(observer, daemon)| {
        let snapshot = &daemon.state.members;
        let is_dead = |member: &Member| {
            !living().any(|host| host.name == member.name || services(host).any(|(it, _)| it == member.name))
        };
        let dead_but_up = snapshot.up().filter(|member| is_dead(member));
        let dead_but_up = dead_but_up.map(|member| format!("{} is dead, but up", member.name));
        let of_living = living().filter_map(|host| match snapshot.members.get(&host.name) {
            None => Some(format!("{} is no member", host.name)),
            Some(member) if is_true(member, host) => None,
            Some(member) => Some(format!("{:?} is shown as {member:?}", host.application)),
        });
        let of_services = living().flat_map(services).filter_map(|(name, is_failing)| {
            let member = snapshot.members.get(&name);
            let is_true = member.is_some_and(|member| member.is_up() != is_failing);
            (!is_true).then(|| format!("the service {name}, failing: {is_failing}, is shown as {member:?}"))
        });
        let disagreements = living().filter_map(|host| disagreement(snapshot.members.get(&host.name)?, host));
        let errors = disagreements.chain(dead_but_up).chain(of_living).chain(of_services);
        Vec::from_iter(errors.map(|error| format!("at {}: {error}", observer.name)))
    })
}

/// Returns the names of a running daemon's services, each with whether it fails its check.
fn services(host: &Host) -> impl Iterator<Item = (NodeName, bool)> {
    host.daemon().into_iter().flat_map(|daemon| {
        let name = |index: &usize| service_name(daemon.config.service_host, *index);
        host.services.iter().map(move |(index, is_failing)| (name(index), *is_failing))
    })
}

/// Returns the *ghosts*: members that a daemon still has by gossip or seeds, although another one remembers their
/// goodbye. Lists and registries keep their own rules.
pub(crate) fn ghosts(hosts: &[Host], now: Duration) -> Vec<String> {
    let running = || hosts.iter().filter_map(|host| Some((host, host.daemon()?)));
    let runs = |name: &NodeName| running().any(|(host, _)| host.name == *name);

    let mut ghosts = Vec::new();
    for (witness, daemon) in running() {
        let departures = daemon.rules.departures(witness.clock.at(now).instant);
        for (name, incarnation) in departures.filter(|(name, _)| !runs(name)) {
            let node = hosts.iter().find(|host| host.name == *name && !host.is_replaced);
            let last_run = node.map(|host| host.application.incarnation);

            // The node has come back since, and died. A daemon that has heard of that is right to ignore the goodbye.
            if incarnation.is_some() && last_run > incarnation {
                continue;
            }

            // If the node's clock was set back, a lower incarnation may be a later run, which hasn't said goodbye.
            let has_run_since = last_run.is_some() && last_run < incarnation;
            let has_left = |member: &Member| {
                member.incarnation == incarnation || (member.incarnation < incarnation && !has_run_since)
            };

            for (host, other) in running() {
                let snapshot = &other.state.members;
                // Only its own daemon can withdraw a service, so a dead one's services stay for as long as its node does.
                let has_daemon = |member: &Member| {
                    member.daemon_node().is_some_and(|it| snapshot.members.contains_key(&it))
                };
                let member =
                    snapshot.members.get(name).filter(|member| has_left(member) && !has_daemon(member));
                if is_in(GOSSIP, member.map(AsRef::as_ref)) {
                    ghosts.push(format!(
                        "{} knows that {name} has left, but {} has {member:?}",
                        witness.name, host.name
                    ));
                }
            }
        }
    }
    ghosts
}

/// Compares a member with what its own daemon says about it.
fn disagreement(member: &Member, host: &Host) -> Option<String> {
    let snapshot = &host.daemon()?.state.members;
    let own = snapshot.members.get(&host.name)?;

    // Whether a node is `down` or `discovered` only depends on how long a daemon has known it.
    let is_out = |member: &Member| matches!(member.state, MemberState::Down | MemberState::Discovered);
    let agrees = member.state == own.state || (is_out(member) && is_out(own));
    (!agrees).then(|| format!("{} is {}, but its own daemon says {}", host.name, member.state, own.state))
}

fn is_true(member: &Member, host: &Host) -> bool {
    let is_state_true = match (host.application.is_failing, host.application.is_draining) {
        (true, _) => matches!(member.state, MemberState::Down | MemberState::Discovered),
        (false, true) => member.state == MemberState::Leaving,
        (false, false) => member.state == MemberState::Up,
    };
    is_state_true
        && member.incarnation == Some(host.application.incarnation)
        && member.addresses.first() == Some(&host.address.to_string())
}
