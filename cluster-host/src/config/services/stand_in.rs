//! Gives a daemon without `[node]` a node that answers the failure detector for its services.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{
    config::{
        LoadedConfig, NodeConfig,
        address::{AddressHints, DerivedAddress},
    },
    net::{InterfaceAddress, Locality, host_and_port},
};

/// Adds the stand-in at the address of one of the services, preferably at one that was `derived` from the machine's.
pub(super) fn add(
    loaded: &mut LoadedConfig,
    derived: &BTreeMap<String, DerivedAddress>,
    hints: &AddressHints,
    machine: &[InterfaceAddress],
) {
    let hints = hints.for_stand_in();

    // At boot, the containers' bridge may not exist yet, which makes their addresses look like NAT's.
    let had_containers = hints.has_saved_choice();
    let is_container = |service: &NodeConfig| match ip_of(service).map(|ip| Locality::of(ip, machine)) {
        Some(Locality::Neighbor) => true,
        Some(Locality::Foreign) => had_containers,
        Some(Locality::Own) | None => false,
    };
    let rank = |(name, node): &(&String, &NodeConfig)| {
        let is_derived = derived.contains_key(*name);
        (!is_derived, node.interface.is_some(), node.loopback_address().is_some(), is_container(node))
    };
    let Some((name, service)) = loaded.config.services.iter().min_by_key(rank) else { return };

    // Nothing answers for us at a container's address, and that address changes with each container. A new service beside
    // the containers must not rename the stand-in, or the other machines would lose them all in the next restart.
    let has_containers = loaded.config.services.values().any(is_container);
    if (is_container(service) || (had_containers && has_containers))
        && let Ok(own) = hints.choose(machine, None)
    {
        let host = own.address.address.addr().to_string();
        loaded.config.daemon_node = NodeConfig::stand_in(&host, vec![host.clone()], None);
        loaded.derived_address = Some(own);
        return;
    }

    let address = derived.get(name).cloned();
    let host = address
        .as_ref()
        .map_or_else(|| service.name.host().to_owned(), |it| it.address.address.addr().to_string());
    let hosts = service.addresses.iter().map(|address| host_and_port(address).0.to_owned()).collect();
    loaded.config.daemon_node = NodeConfig::stand_in(&host, hosts, service.interface.clone());
    loaded.derived_address = address;
}

/// Returns the IP address at which a service is reached, unless that's a host name.
fn ip_of(service: &NodeConfig) -> Option<IpAddr> {
    let host =
        service.addresses.first().map_or_else(|| service.name.host(), |address| host_and_port(address).0);
    host.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use serde_json::json;

    use super::*;
    use crate::config::Config;

    /// Starts a daemon with a service at each of the `hosts`, and returns its stand-in's name.
    fn start(state: &Path, hosts: &[&str], interfaces: &[(&str, &str)]) -> String {
        let tables = hosts
            .iter()
            .enumerate()
            .map(|(index, host)| format!("services.s{index} = {{ addresses = ['{host}'], port = 80 }}"));
        let text = format!("secret = 'the secret of the tests'\n{}", Vec::from_iter(tables).join("\n"));
        let mut loaded = Config::parse("cluster.toml".as_ref(), &text, &|_| None).unwrap();
        let hints = AddressHints::new(&json!({ "state": { "directory": state } }), loaded.file(), &|_| None);
        let machine = Vec::from_iter(interfaces.iter().map(|(name, address)| InterfaceAddress {
            interface: (*name).to_owned(),
            address: address.parse().unwrap(),
        }));

        add(&mut loaded, &BTreeMap::new(), &hints, &machine);
        DerivedAddress::save_all(loaded.derived_address.as_slice());
        loaded.config.daemon_node.unwrap().name.to_string()
    }

    #[test]
    fn the_stand_in_takes_a_public_address_behind_nat_but_never_that_of_a_container() {
        let state = tempfile::tempdir().unwrap();
        let interfaces = [("eth0", "10.0.0.2/24"), ("docker0", "172.17.0.1/16")];
        assert_eq!(start(state.path(), &["192.0.2.7"], &interfaces), "cluster-host@192.0.2.7");
        assert_eq!(start(state.path(), &["172.17.0.2"], &interfaces), "cluster-host@10.0.0.2");
        assert_eq!(
            start(state.path(), &["172.17.0.3"], &interfaces[..1]),
            "cluster-host@10.0.0.2",
            "before Docker"
        );
    }

    #[test]
    fn a_service_beside_the_containers_does_not_rename_the_stand_in() {
        let state = tempfile::tempdir().unwrap();
        let interfaces = [("lo", "127.0.0.1/8"), ("eth0", "10.0.0.2/24"), ("docker0", "172.17.0.1/16")];
        for hosts in [&["127.0.0.1", "172.17.0.2"][..], &["172.17.0.2"], &["172.17.0.1", "172.17.0.2"]] {
            assert_eq!(start(state.path(), hosts, &interfaces), "cluster-host@10.0.0.2", "{hosts:?}");
        }
    }
}
