//! Where Unix and Windows keep their DNS settings, and how they number interfaces.

use std::{io, net::SocketAddr};

use cluster_sdk::Reason;

/// This machine's DNS settings, in the form that its operating system keeps them.
pub(crate) enum SystemSettings {
    /// The path of a `resolv.conf`.
    #[cfg_attr(windows, expect(dead_code, reason = "only Unix has the file"))]
    File(&'static str),
    /// The name servers and search domains of the network adapters.
    #[cfg_attr(unix, expect(dead_code, reason = "only Windows keeps them there"))]
    Adapters { servers: Vec<SocketAddr>, search: Vec<String> },
}

/// Returns the number of a network interface.
#[cfg(unix)]
pub(crate) fn interface_index(name: &str) -> io::Result<u32> {
    Ok(nix::net::if_::if_nametoindex(name)?)
}

/// Fails, because Windows only writes zones as numbers.
#[cfg(windows)]
pub(crate) fn interface_index(_name: &str) -> io::Result<u32> {
    Err(io::Error::other("write the interface's number instead of its name"))
}

/// Says where this machine's name servers and search list are.
#[cfg(unix)]
pub(crate) fn system_settings() -> Result<SystemSettings, Reason> {
    Ok(SystemSettings::File("/etc/resolv.conf"))
}

/// Reads this machine's name servers and search list. Windows keeps them for each network adapter.
#[cfg(windows)]
pub(crate) fn system_settings() -> Result<SystemSettings, Reason> {
    use std::net::IpAddr;

    use ipconfig::{OperStatus, computer};

    const HELP: &str = "set nameservers";

    /// An adapter without IPv6 name servers lists `fec0:0:0:ffff::1` to `::3`, where nothing answers.
    fn is_placeholder(server: IpAddr) -> bool {
        matches!(server, IpAddr::V6(ip) if ip.segments().starts_with(&[0xfec0, 0, 0, 0xffff]))
    }

    let mut adapters = ipconfig::get_adapters()
        .map_err(|error| Reason::new(format!("cannot list the network adapters: {error}")).with_help(HELP))?;
    adapters.retain(|adapter| adapter.oper_status() == OperStatus::IfOperStatusUp);
    // A VPN has the lowest metric, and only its servers know the private names.
    adapters.sort_by_key(ipconfig::Adapter::ipv4_metric);

    let mut servers = Vec::new();
    for &server in adapters.iter().flat_map(ipconfig::Adapter::dns_servers) {
        let address = (server, 53).into();
        if !is_placeholder(server) && !servers.contains(&address) {
            servers.push(address);
        }
    }
    if servers.is_empty() {
        return Err(Reason::new("no network adapter has a name server").with_help(HELP));
    }

    // The registry lacks these values on a machine that has no search list.
    let mut search = computer::get_search_list().unwrap_or_default();
    search.extend(computer::get_domain().ok().flatten());
    Ok(SystemSettings::Adapters { servers, search })
}
