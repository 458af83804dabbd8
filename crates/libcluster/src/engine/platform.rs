//! Differences between Linux and macOS.

use std::{
    io,
    os::fd::{AsFd, OwnedFd},
    time::Duration,
};

/// Lets a socket be bound to an address that the machine doesn't have yet (`IP_FREEBIND`). macOS can't do that.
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
pub(crate) fn keep_half_open(socket: &impl AsFd) {
    let socket = socket2::SockRef::from(socket);
    drop(socket.set_linger(Some(Duration::ZERO)));
    #[cfg(target_os = "linux")]
    drop(socket.set_tcp_quickack(false));
}

/// ICMP errors that a socket has received. `connect` returns the same error for "port unreachable" as for a reset.
#[derive(Debug)]
pub(crate) struct IcmpErrors(
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "needs Linux"))] OwnedFd,
);

#[cfg(target_os = "linux")]
impl IcmpErrors {
    /// Starts collecting errors. For TCP, this needs Linux 5.8.
    pub(crate) fn of(socket: &impl AsFd, is_ipv6: bool) -> Option<Self> {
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
    pub(crate) fn of(_socket: &impl AsFd, _is_ipv6: bool) -> Option<Self> {
        None
    }

    pub(crate) fn has_any(&self) -> bool {
        false
    }
}

/// Returns the machine's temporary IPv6 addresses (RFC 8981). On macOS, the list is always empty.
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
