//! Passes unicast datagrams on to the other daemons of this machine.
//!
//! If several sockets share a port, Linux delivers unicast only to the one that was bound last. That socket repeats
//! each datagram as a broadcast on loopback, behind a header with the original source. So seeds and firewalls need only
//! one port for each machine.

use std::{
    io::{self, IoSliceMut},
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    os::fd::AsRawFd as _,
};

use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrIn, recvmsg, setsockopt, sockopt};
use socket2::{SockRef, Socket};
use tokio::{io::Interest, net::UdpSocket};

/// Length of the header: the prefix, the ID of the relay, and the address and port of the source.
pub(super) const HEADER_BYTES: usize = PREFIX.len() + 4 + 4 + 2;
const PREFIX: &[u8] = b"lc-rs>";
const LOOPBACK_BROADCAST: Ipv4Addr = Ipv4Addr::new(127, 255, 255, 255);

/// Relay of one socket.
#[derive(Debug)]
pub(super) struct Relay {
    /// Distinguishes the own copies, which return like any broadcast.
    id: [u8; 4],
    port: u16,
    /// Whether datagrams from loopback are passed on too. Without seeds, multicast has carried them to all.
    has_seeds: bool,
}

impl Relay {
    pub(super) fn try_new(socket: &Socket, port: u16, has_seeds: bool) -> io::Result<Self> {
        setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?;
        Ok(Self { id: fastrand::u32(..).to_be_bytes(), port, has_seeds })
    }

    /// Receives a datagram like [`UdpSocket::try_recv_from`], and passes it on if it is unicast.
    pub(super) fn try_receive(
        &self,
        socket: &UdpSocket,
        buffer: &mut [u8],
    ) -> io::Result<(usize, SocketAddr)> {
        loop {
            let (bytes, from, is_unicast) = socket.try_io(Interest::READABLE, || receive(socket, buffer))?;
            let datagram = buffer.get(..bytes).unwrap_or_default();
            if datagram.strip_prefix(PREFIX).is_some_and(|rest| rest.starts_with(&self.id)) {
                continue;
            }
            if is_unicast && (self.has_seeds || !from.ip().is_loopback()) {
                let copy =
                    [PREFIX, &self.id, &from.ip().octets(), &from.port().to_be_bytes(), datagram].concat();
                let to = SocketAddrV4::new(LOOPBACK_BROADCAST, self.port);
                if let Err(err) = SockRef::from(socket).send_to(&copy, &to.into()) {
                    tracing::debug!(%err, "datagram was not relayed");
                }
            }
            return Ok((bytes, from.into()));
        }
    }
}

/// Removes the header of a relayed datagram. Returns the length and the source of the original.
pub(super) fn unwrap(datagram: &mut [u8], from: SocketAddrV4) -> (usize, SocketAddrV4) {
    match datagram.strip_prefix(PREFIX) {
        Some(&[_, _, _, _, a, b, c, d, high, low, ..]) if from.ip().is_loopback() => {
            datagram.copy_within(HEADER_BYTES.., 0);
            let source = SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]));
            (datagram.len() - HEADER_BYTES, source)
        }
        _ => (datagram.len(), from),
    }
}

/// Returns the length of a datagram, its source, and whether it is unicast.
fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, SocketAddrV4, bool)> {
    let (mut parts, mut control) = ([IoSliceMut::new(buffer)], nix::cmsg_space!(nix::libc::in_pktinfo));
    let message =
        recvmsg::<SockaddrIn>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
    // ip(7): the first is the destination in the header, and the second is the local address.
    let is_unicast = message.cmsgs()?.any(|control| {
        matches!(control, ControlMessageOwned::Ipv4PacketInfo(info) if info.ipi_addr.s_addr == info.ipi_spec_dst.s_addr)
    });
    let from = message.address.ok_or(io::ErrorKind::InvalidData)?;
    Ok((message.bytes, from.into(), is_unicast))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_header_has_the_bytes_of_the_last_release() {
        let mut datagram = *b"lc-rs>1234\x0a\0\0\x07\x01\x02x";
        test_support::check_released_bytes("gossip.relayed", &datagram);
        let unwrapped = super::unwrap(&mut datagram, "127.0.0.1:1".parse().unwrap());
        assert_eq!((unwrapped, datagram[0]), ((1, "10.0.0.7:258".parse().unwrap()), b'x'));
    }
}
