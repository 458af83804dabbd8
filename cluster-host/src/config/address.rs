//! Chooses one of the machine's addresses for the node, in a way that is stable across restarts.
//!
//! The daemon saves its choice as `ADDRESS/PREFIX INTERFACE`, in a file next to its state. The file can't be inside the
//! node's own state directory, because the name of that directory contains the address.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use ipnet::IpNet;
use libcluster_engine::split_seeds;
use serde_json::{Map, Value};
use tracing::warn;

use super::{
    CLUSTER_DEFAULT,
    node::DAEMON_SERVICE,
    settings::SYSTEM_DIRECTORY,
    state::{SERVICE_STATE, legacy_state_home, state_home},
};
use crate::{
    io::{atomic_file::atomic_write, file_mode::correct_mode},
    net::{ALL_INTERFACES, InterfaceAddress, are_all_loopback, choose_address, pod_address},
    text::prefixed,
};

const EXTENSION: &str = "address";
/// Other users can enter a systemd service's state directory, because it has the same mode as that of the machine's hold.
const FILE_MODE: u32 = 0o600;

/// What guides the choice, apart from `interface`.
#[derive(Debug, Clone, Default)]
pub(super) struct AddressHints {
    /// Where choices are saved. `None` if no state is.
    directory: Option<PathBuf>,
    cluster: String,
    /// The file that records the last start's choice.
    file: Option<PathBuf>,
    /// Where to look if there is no such file, so that a new `[node]` doesn't move the services to another address.
    other_file: Option<PathBuf>,
    /// What has been chosen for another of the daemon's nodes with the same `interface`.
    shared: Option<DerivedAddress>,
    /// The listed seeds of all topologies.
    seeds: Vec<String>,
    /// `$POD_IP`, the address at which Kubernetes lists this pod.
    pod_ip: Option<String>,
}

/// An address that was chosen for the node.
#[derive(Debug, Clone)]
pub(crate) struct DerivedAddress {
    pub(crate) address: InterfaceAddress,
    /// Whether this is only a stand-in for the saved address, which may just be late. That applies to an address on
    /// another interface, such as a VPN's, to one of the other IP family, and to a virtual IP, which has no subnet.
    pub(crate) is_fallback: bool,
    /// Whether the node announces the machine's other addresses too.
    pub(crate) announces_all: bool,
    pub(crate) file: Option<PathBuf>,
}

impl AddressHints {
    /// Collects the hints from a configuration that hasn't been checked yet.
    pub(super) fn new(config: &Value, path: &Path, env: &dyn Fn(&str) -> Option<String>) -> Self {
        let text = |pointer| config.pointer(pointer).and_then(Value::as_str);
        let directory = if config.pointer("/state/enabled") == Some(&Value::Bool(false)) {
            None
        } else {
            match text("/state/directory") {
                Some(directory) => Some(path.with_file_name("").join(directory)),
                None => state_home_of(path, env),
            }
        };
        let cluster = text("/cluster").unwrap_or(CLUSTER_DEFAULT);
        let node = text("/node/name").or_else(|| text("/node/service")).unwrap_or_default();
        let file = directory.as_ref().map(|directory| address_file(directory, cluster, node));
        let other_file =
            directory.as_ref().map(|it| address_file(it, cluster, &services_owner(text("/node/interface"))));

        let topologies = config.get("topologies").and_then(Value::as_object).into_iter().flatten();
        let tables = topologies.map(|(_, topology)| topology).chain([config]);
        let lists = tables.filter_map(|table| table.get("seeds")?.as_array());
        let seeds = lists.flatten().filter_map(Value::as_str).flat_map(split_seeds).collect();
        Self {
            directory,
            cluster: cluster.to_owned(),
            file,
            other_file,
            seeds,
            pod_ip: env("POD_IP"),
            ..Self::default()
        }
    }

    /// Returns the hints for a service. The choice is saved for its `interface`, so it doesn't depend on which services exist.
    pub(super) fn for_service(
        &self,
        name: &str,
        table: &Map<String, Value>,
        shared: Option<&DerivedAddress>,
    ) -> Self {
        let text = |key| table.get(key).and_then(Value::as_str);
        let owner = services_owner(text("interface"));
        let legacy_owner = text("name").unwrap_or(name);
        Self {
            file: self.directory.as_ref().map(|directory| address_file(directory, &self.cluster, &owner)),
            // Before 0.3, the service had a daemon of its own.
            other_file: self.directory.as_ref().map(|directory| {
                address_file(&legacy_state_home(directory, name), &self.cluster, legacy_owner)
            }),
            shared: shared.cloned(),
            ..self.clone()
        }
    }

    /// Returns the hints for a stand-in whose services all have addresses of their own.
    pub(super) fn for_stand_in(&self) -> Self {
        let file = |owner: &str| self.directory.as_ref().map(|it| address_file(it, &self.cluster, owner));
        Self {
            file: file(&format!("{DAEMON_SERVICE}@")),
            other_file: file(&services_owner(None)),
            ..self.clone()
        }
    }

    /// Whether an earlier start has made this choice.
    pub(super) fn has_saved_choice(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.exists())
    }

    /// Chooses among the addresses that a selector accepts.
    ///
    /// # Errors
    /// Returns the candidates if there are none, or if there are several on a first start.
    pub(super) fn choose<'a>(
        &self,
        all: &'a [InterfaceAddress],
        selector: Option<&str>,
    ) -> Result<DerivedAddress, Vec<&'a InterfaceAddress>> {
        if let Some(shared) = &self.shared {
            // The services need their own record, for the time when `[node]` is gone.
            return Ok(DerivedAddress {
                file: shared.file.as_ref().and_then(|_| self.file.clone()),
                ..shared.clone()
            });
        }

        let announces_all = selector == Some(ALL_INTERFACES);
        if let Some(address) = pod_address(all, selector, self.pod_ip.as_deref()).cloned() {
            // Nothing needs to be saved for a restart.
            return Ok(DerivedAddress { address, is_fallback: false, announces_all, file: None });
        }

        let mut files = self.file.iter().chain(&self.other_file);
        let saved = files.find_map(|file| fs::read_to_string(file).ok()).unwrap_or_default();
        let saved = saved.trim().split_once(' ').and_then(|(address, interface)| {
            Some(InterfaceAddress {
                interface: interface.to_owned(),
                address: address.parse::<IpNet>().ok()?,
            })
        });

        let address = choose_address(all, selector, &self.seeds, saved.as_ref())?.clone();
        // A container's networks are all there when it starts, and a laptop's come and go. Neither has a late one.
        let may_be_late = !announces_all && !are_all_loopback(&self.seeds);
        let is_fallback = may_be_late && saved.is_some_and(|saved| is_stand_in(&address, &saved, selector));
        Ok(DerivedAddress { address, is_fallback, announces_all, file: self.file.clone() })
    }
}

impl DerivedAddress {
    /// Saves the choices for the next start, and logs a failure.
    pub(crate) fn save_all(addresses: &[Self]) {
        if let Err(error) = addresses.iter().try_for_each(Self::save) {
            let help = "make the daemon's state directory writable, or set `interface` in [node]";
            warn!(err = %error, help, "cannot save the node's address");
        }
    }

    /// Saves the choice for the next start. A fallback is never saved, so the node returns to its own address.
    fn save(&self) -> io::Result<()> {
        match &self.file {
            Some(file) if !self.is_fallback => {
                let InterfaceAddress { interface, address } = &self.address;
                let line = format!("{address} {interface}\n");
                // An ordinary restart shouldn't wait for the disk.
                if fs::read_to_string(file).is_ok_and(|saved| saved == line) {
                    return Ok(());
                }
                atomic_write(line.as_bytes(), file, FILE_MODE)
            }
            _ => Ok(()),
        }
    }
}

/// Makes the saved addresses in a directory private. Up to version 0.3, only the directory's mode protected them.
pub(crate) fn protect_saved_addresses(directory: &Path) {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    for file in files.filter(|file| file.extension().is_some_and(|it| it == EXTENSION)) {
        let _not_ours = correct_mode(&file, FILE_MODE);
    }
}

/// Returns the name in the file of the services that have this `interface`.
fn services_owner(interface: Option<&str>) -> String {
    format!("{DAEMON_SERVICE}{}", prefixed("-", interface))
}

fn address_file(directory: &Path, cluster: &str, owner: &str) -> PathBuf {
    directory.join(format!("{cluster}-{owner}.{EXTENSION}").replace('/', "_"))
}

/// Whether an address is a [fallback](DerivedAddress::is_fallback) for the saved one.
///
/// Only its `/32` prefix gives a virtual IP away. One with the subnet's prefix passes for the machine's own address if
/// it's the only one at startup.
fn is_stand_in(address: &InterfaceAddress, saved: &InterfaceAddress, selector: Option<&str>) -> bool {
    // If the operator selects another interface, the saved address no longer matters.
    let is_still_wanted = saved.matches(selector) || (selector.is_none() && saved.is_routable_ipv6());
    if !is_still_wanted || address.address.addr() == saved.address.addr() {
        return false;
    }

    let is_single = |it: &InterfaceAddress| it.address.prefix_len() == it.address.max_prefix_len();
    let is_virtual_ip = is_single(address) && !is_single(saved);
    let is_other_family = address.address.addr().is_ipv4() != saved.address.addr().is_ipv4();
    saved.interface != address.interface || is_virtual_ip || is_other_family
}

/// Returns the base directory for the state of the daemon that uses `config`. `check` and `doctor` lack a systemd service's
/// environment, and still have to agree with it.
pub(crate) fn state_home_of(config: &Path, env: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    let of_service = if env("STATE_DIRECTORY").is_none() { service_state(config) } else { None };
    of_service.or_else(|| state_home(env))
}

/// Returns the state directory of the systemd service that uses `config`, if this user can read it.
fn service_state(config: &Path) -> Option<PathBuf> {
    let config = std::path::absolute(config).ok()?;
    let stem = config.strip_prefix(SYSTEM_DIRECTORY).ok()?.file_stem()?.to_str()?;
    let directory = match stem {
        "cluster" => SERVICE_STATE.to_owned(),
        instance => format!("{SERVICE_STATE}@{instance}"),
    };
    fs::read_dir(&directory).is_ok().then(|| directory.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_saved_address_comes_first_and_ambiguity_only_stops_a_first_start() {
        let both = "wg0=10.8.0.5/24 eth0=10.0.0.5/24";
        for (machine, saved, expected) in [
            (both, "", "ambiguous"),
            (both, "10.0.0.5/24 eth0", "10.0.0.5 on eth0"),
            (both, "10.0.0.4/24 eth0", "10.0.0.5 on eth0"),
            (both, "10.0.0.4/24 ens3", "10.8.0.5 on wg0, fallback"),
            ("wg0=10.8.0.5/24 br0=10.0.0.5/24", "10.0.0.5/24 eth0", "10.0.0.5 on br0"),
            ("eth0=10.0.0.100/24 eth0=10.0.0.5/24", "10.0.0.5/24 eth0", "10.0.0.5 on eth0"),
            ("eth0=10.0.0.100/32", "10.0.0.5/24 eth0", "10.0.0.100 on eth0, fallback"),
            ("eth0=10.0.0.5/24 eth0=fd00::5/64", "fd00::5/64 eth0", "fd00::5 on eth0"),
            ("eth0=10.0.0.5/24", "fd00::5/64 eth0", "10.0.0.5 on eth0, fallback"),
            ("wg0=10.8.0.5/24", "10.0.0.5/24 eth0", "10.8.0.5 on wg0, fallback"),
        ] {
            let pairs = machine.split(' ').filter_map(|pair| pair.split_once('='));
            let all = Vec::from_iter(pairs.map(|(name, address)| InterfaceAddress {
                interface: name.to_owned(),
                address: address.parse().unwrap(),
            }));
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(&file, saved).unwrap();

            let hints = AddressHints { file: Some(file.path().to_owned()), ..AddressHints::default() };
            let chosen = hints.choose(&all, None).map(|chosen| {
                format!("{}{}", chosen.address, if chosen.is_fallback { ", fallback" } else { "" })
            });
            assert_eq!(chosen.as_deref().unwrap_or("ambiguous"), expected, "{machine} {saved}");
        }
    }

    #[test]
    fn no_other_user_can_read_a_saved_address_even_from_an_earlier_release() {
        use std::os::unix::fs::PermissionsExt as _;

        let directory = tempfile::tempdir().unwrap();
        let [old, new] = ["shop-old.address", "shop-new.address"].map(|name| directory.path().join(name));
        atomic_write(b"10.0.0.5/24 eth0\n", &old, 0o644).unwrap();
        protect_saved_addresses(directory.path());

        let address =
            InterfaceAddress { interface: "eth0".to_owned(), address: "10.0.0.5/24".parse().unwrap() };
        let file = Some(new.clone());
        DerivedAddress { address, is_fallback: false, announces_all: false, file }.save().unwrap();
        assert_eq!([old, new].map(|file| file.metadata().unwrap().permissions().mode() & 0o777), [0o600; 2]);
    }

    #[test]
    fn a_laptop_does_not_wait_for_its_last_network() {
        let all = [InterfaceAddress { interface: "lo".to_owned(), address: "127.0.0.1/8".parse().unwrap() }];
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "192.0.2.20/24 en0").unwrap();

        let seeds = vec!["127.0.0.1".to_owned()];
        let hints = AddressHints { file: Some(file.path().to_owned()), seeds, ..AddressHints::default() };
        assert!(!hints.choose(&all, None).unwrap().is_fallback);
    }

    #[test]
    fn a_pod_uses_its_own_address_unless_an_interface_is_selected() {
        let all = [("eth0", "fd00:244::5/64"), ("net1", "10.8.0.5/24")].map(|(name, address)| {
            InterfaceAddress { interface: name.to_owned(), address: address.parse().unwrap() }
        });
        let chosen = |pod_ip: &str, selector| {
            let env = |name: &str| (name == "POD_IP").then(|| pod_ip.to_owned());
            let hints = AddressHints::new(&Value::Null, "cluster.toml".as_ref(), &env);
            hints.choose(&all, selector).unwrap().address.interface
        };

        assert_eq!(chosen("fd00:244::5", None), "eth0");
        assert_eq!(chosen("fd00:244::5", Some("net1")), "net1");
        assert_eq!(chosen("10.9.9.9", None), "net1", "the address isn't one of this machine");
    }
}
