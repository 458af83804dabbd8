//! Differences between Linux, macOS and Windows.

mod alarm;

use std::{
    fs::{File, Metadata},
    io,
    path::Path,
    time::Duration,
};

use ipnet::IpNet;
use tokio::net::TcpSocket;

pub(crate) use self::alarm::Alarm;

/// Returns the addresses of the interfaces that are up, each with its interface's name.
///
/// if-addrs would only tell us which interfaces have a carrier, and a node must keep its address while a cable is
/// unplugged.
#[cfg(unix)]
pub(crate) fn interface_addresses() -> Vec<(String, IpNet)> {
    use std::net::IpAddr;

    use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags, sys::socket::SockaddrStorage};

    /// Entries can have other kinds of addresses too, such as hardware addresses.
    fn ip_address(address: SockaddrStorage) -> Option<IpAddr> {
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| IpAddr::V6(it.ip())))
    }

    let up = getifaddrs().into_iter().flatten().filter(|it| it.flags.contains(InterfaceFlags::IFF_UP));
    up.filter_map(|found| {
        let address = IpNet::with_netmask(ip_address(found.address?)?, ip_address(found.netmask?)?).ok()?;
        Some((found.interface_name, address))
    })
    .collect()
}

/// Returns the addresses of the interfaces that are up, each with its interface's name.
#[cfg(windows)]
pub(crate) fn interface_addresses() -> Vec<(String, IpNet)> {
    use if_addrs::{IfAddr, Interface, get_if_addrs};

    let all =
        get_if_addrs().inspect_err(|error| tracing::warn!(%error, "cannot list the network interfaces"));
    let up = all.into_iter().flatten().filter(Interface::is_oper_up);
    up.filter_map(|found| {
        let prefix = match &found.addr {
            IfAddr::V4(address) => address.prefixlen,
            IfAddr::V6(address) => address.prefixlen,
        };
        let address = IpNet::new(found.ip(), prefix).ok()?;
        Some((found.name, address))
    })
    .collect()
}

/// Returns how many files this process may open, or `None` if there's no limit.
pub(crate) fn open_files_max() -> Option<usize> {
    #[cfg(unix)]
    return rustix::process::getrlimit(rustix::process::Resource::Nofile).current?.try_into().ok();
    #[cfg(windows)]
    None
}

/// Opens a directory's entry for reading. On Unix, this neither follows a link nor waits for a named pipe's writer.
pub(crate) fn open_entry(path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    {
        use rustix::fs::{Mode, OFlags, open};

        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(open(path, flags, Mode::empty())?.into())
    }
    #[cfg(windows)]
    File::open(path)
}

/// Whether a file belongs to this user, to root, or to its directory's owner, who can replace any file there.
#[cfg(unix)]
pub(crate) fn has_trusted_owner(file: &Path, metadata: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    let owner = metadata.uid();
    let owns = |directory: &Path| directory.metadata().is_ok_and(|it| it.uid() == owner);
    owner == 0 || owner == rustix::process::geteuid().as_raw() || file.parent().is_some_and(owns)
}

/// Windows protects a directory with an access control list, which its files inherit.
#[cfg(windows)]
pub(crate) fn has_trusted_owner(_file: &Path, _metadata: &Metadata) -> bool {
    true
}

/// Lets a listener take a port on which an earlier process's connections are still closing.
///
/// Windows allows that anyway. There, `SO_REUSEADDR` would let two listeners share the port.
pub(crate) fn ignore_closed_connections(socket: &socket2::Socket) -> io::Result<()> {
    socket.set_reuse_address(cfg!(unix))
}

/// Whether an error of `recv_from` concerns just one datagram, so that others may be waiting behind it.
///
/// Only Windows has such errors, and no other system uses their numbers. See
/// <https://learn.microsoft.com/en-us/windows/win32/api/winsock/nf-winsock-recvfrom>.
pub(crate) fn concerns_one_datagram(error: &io::Error) -> bool {
    /// The datagram didn't fit in the buffer.
    const WSAEMSGSIZE: i32 = 10_040;
    /// A datagram that we sent earlier ran out of hops.
    const WSAENETRESET: i32 = 10_052;
    /// A datagram that we sent earlier went to a closed port, as those to a killed peer do.
    const WSAECONNRESET: i32 = 10_054;

    matches!(error.raw_os_error(), Some(WSAEMSGSIZE | WSAENETRESET | WSAECONNRESET))
}

/// Lets a socket be bound to an address that the machine doesn't have yet (`IP_FREEBIND`). Only Linux can do that.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "needs Linux"))]
pub(crate) fn allow_absent_address(socket: &socket2::Socket, is_ipv6: bool) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return if is_ipv6 { socket.set_freebind_v6(true) } else { socket.set_freebind_v4(true) };
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::AddrNotAvailable.into())
}

/// Makes a connection close with a reset, as `HAProxy`'s TCP checks do.
///
/// On Linux, the reset replaces the handshake's final packet, so the connection never enters the listen queue. Errors
/// are ignored, because they only cost this effect.
pub(crate) fn keep_half_open(socket: &TcpSocket) {
    let socket = socket2::SockRef::from(socket);
    drop(socket.set_linger(Some(Duration::ZERO)));
    #[cfg(target_os = "linux")]
    drop(socket.set_tcp_quickack(false));
}

/// ICMP errors that a socket has received. `connect` returns the same error for "port unreachable" as for a reset.
#[derive(Debug)]
pub(crate) struct IcmpErrors(#[cfg(target_os = "linux")] std::os::fd::OwnedFd);

#[cfg(target_os = "linux")]
impl IcmpErrors {
    /// Starts collecting errors. For TCP, this needs Linux 5.8.
    pub(crate) fn of(socket: &TcpSocket, is_ipv6: bool) -> Option<Self> {
        use std::os::fd::AsFd as _;

        use nix::sys::socket::{setsockopt, sockopt};

        if is_ipv6 {
            setsockopt(socket, sockopt::Ipv6RecvErr, &true).ok()?;
        } else {
            setsockopt(socket, sockopt::Ipv4RecvErr, &true).ok()?;
        }
        socket.as_fd().try_clone_to_owned().ok().map(Self)
    }

    pub(crate) fn has_any(&self) -> bool {
        use rustix::net::{RecvFlags, recv};
        recv(&self.0, &mut [0; 1], RecvFlags::ERRQUEUE | RecvFlags::DONTWAIT).is_ok()
    }
}

#[cfg(not(target_os = "linux"))]
impl IcmpErrors {
    pub(crate) fn of(_socket: &TcpSocket, _is_ipv6: bool) -> Option<Self> {
        None
    }

    pub(crate) fn has_any(&self) -> bool {
        false
    }
}

/// Returns the machine's temporary IPv6 addresses (RFC 8981). Outside Linux, the list is always empty.
pub(crate) fn temporary_addresses() -> Vec<std::net::IpAddr> {
    const IFA_F_TEMPORARY: u32 = 0x01;

    // The columns are the address, interface index, prefix length, scope and flags, all in hex.
    let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    let temporary = table.lines().filter_map(|line| {
        let mut columns = line.split_whitespace();
        let address = u128::from_str_radix(columns.next()?, 16).ok()?;
        let flags = u32::from_str_radix(columns.nth(3)?, 16).ok()?;
        (flags & IFA_F_TEMPORARY != 0).then(|| address.to_be_bytes().into())
    });
    temporary.collect()
}
