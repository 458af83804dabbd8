//! Finds the members on this machine that a hold doesn't reach, because their daemon is part of their application.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use cluster_core::{Member, NodeName, host_and_port, is_loopback_host};

use crate::{
    cli::{
        machine::LocalDaemon,
        output::{plain, quoted},
    },
    net::local_hosts,
};

/// A member that still gets requests.
pub(super) struct Serving {
    name: NodeName,
    is_erlang: bool,
}

/// Returns the members that are up on the machine of these daemons, and that belong to none of them.
pub(super) async fn find(daemons: &[LocalDaemon]) -> Vec<Serving> {
    let held = Vec::from_iter(daemons.iter().filter_map(LocalDaemon::member));
    let mut hosts = BTreeSet::from_iter(held.iter().map(|member| member.name.host().to_owned()));
    // Only a socket proves that this command runs on the daemons' machine.
    if daemons.iter().any(|daemon| matches!(daemon.client.address(), cluster_client::Address::Unix(_))) {
        hosts.extend(local_hosts());
    }

    let mut found = BTreeMap::new();
    for daemon in daemons {
        // The hold has its own error for a daemon that doesn't answer.
        let Ok(list) = daemon.client.members().await else { continue };
        for member in list.members.iter().filter(|member| member.is_up() && is_on(member, &hosts)) {
            if !held.iter().any(|held| held.name == member.name) && !found.contains_key(&member.name) {
                let known = daemon.client.explain(&member.name).await;
                found.insert(member.name.clone(), known.is_ok_and(|it| it.takes_erlang == Some(true)));
            }
        }
    }
    found.into_iter().map(|(name, is_erlang)| Serving { name, is_erlang }).collect()
}

fn is_on(member: &Member, hosts: &BTreeSet<String>) -> bool {
    // A node on another machine may announce a loopback address by mistake, so only the name counts for that.
    let mut addresses = member.addresses.iter().map(|address| host_and_port(address).0);
    let host = member.name.host();
    is_loopback_host(host) || hosts.contains(host) || addresses.any(|it| hosts.contains(it))
}

pub(super) fn print(out: &mut dyn Write, serving: &[Serving]) -> io::Result<()> {
    if !serving.is_empty() {
        writeln!(out, "still serving:")?;
    }
    for Serving { name, is_erlang } in serving {
        let advice = if *is_erlang {
            // A release is named after its node unless the user has changed that.
            let release = name.as_str().split('@').next().unwrap_or_default();
            format!("in its release, run: {} rpc 'ClusterHost.drain()'", quoted(&format!("bin/{release}")))
        } else {
            "run 'cluster-host drain --api ADDRESS' if it serves the API, or have its Rust program call `set_draining(true)`"
                .to_owned()
        };
        writeln!(out, "  {}: {advice}", plain(name.as_str()))?;
    }
    Ok(())
}
