//! A UDP socket that answers from the address that was asked.
//!
//! On a wildcard address, the kernel would choose the source by its routes, and clients discard an answer from any
//! other address ([RFC 2181, section 4.1](https://www.rfc-editor.org/rfc/rfc2181#section-4.1)).

use std::{
    io::{self, IoSlice, IoSliceMut},
    net::{self, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::AsRawFd as _,
};

use nix::{
    libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo},
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
        sockopt::{Ipv4PacketInfo, Ipv6RecvPacketInfo},
    },
};
use tokio::{io::Interest, net::UdpSocket};

#[derive(Debug)]
pub(super) struct QuerySocket {
    socket: UdpSocket,
    /// The buffer for a datagram's destination address.
    control: Vec<u8>,
}

/// The two ends of a query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Path {
    pub(super) client: SocketAddr,
    /// The address that the client has asked.
    pub(super) server: IpAddr,
}

impl QuerySocket {
    /// Has the kernel report each datagram's destination. Call it before any query can arrive.
    pub(super) fn prepare(socket: &net::UdpSocket) -> io::Result<()> {
        // A dual-stack socket reports IPv4 destinations as mapped IPv6 addresses.
        match socket.local_addr()? {
            SocketAddr::V4(_) => Ok(setsockopt(socket, Ipv4PacketInfo, &true)?),
            SocketAddr::V6(_) => Ok(setsockopt(socket, Ipv6RecvPacketInfo, &true)?),
        }
    }

    /// Takes over a socket that has been [prepared](Self::prepare).
    pub(super) fn new(socket: net::UdpSocket) -> io::Result<Self> {
        Ok(Self { socket: UdpSocket::from_std(socket)?, control: nix::cmsg_space!(in6_pktinfo) })
    }

    /// Waits for a datagram, and returns its size and its path.
    pub(super) async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, Path)> {
        let Self { socket, control } = self;
        let receive = || {
            let mut parts = [IoSliceMut::new(buffer)];
            let message =
                recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, Some(control), MsgFlags::empty())?;
            let client = message.address.as_ref().and_then(socket_address);
            let server = message.cmsgs()?.find_map(|control| destination(&control));
            let (client, server) = client.zip(server).ok_or(io::ErrorKind::InvalidData)?;
            Ok((message.bytes, Path { client, server }))
        };
        socket.async_io(Interest::READABLE, receive).await
    }

    /// Sends a response back along a query's path.
    pub(super) async fn send(&self, response: &[u8], path: Path) -> io::Result<()> {
        // Without an interface index, the routes decide which way the response takes.
        match path.server {
            IpAddr::V4(server) => {
                let address = in_addr { s_addr: u32::from(server).to_be() };
                let source = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: address, ipi_addr: address };
                self.send_from(ControlMessage::Ipv4PacketInfo(&source), response, path.client).await
            }
            IpAddr::V6(server) => {
                let source =
                    in6_pktinfo { ipi6_ifindex: 0, ipi6_addr: in6_addr { s6_addr: server.octets() } };
                self.send_from(ControlMessage::Ipv6PacketInfo(&source), response, path.client).await
            }
        }
    }

    async fn send_from(&self, source: ControlMessage<'_>, response: &[u8], to: SocketAddr) -> io::Result<()> {
        let to = SockaddrStorage::from(to);
        let parts = [IoSlice::new(response)];
        let send = || Ok(sendmsg(self.socket.as_raw_fd(), &parts, &[source], MsgFlags::empty(), Some(&to))?);
        self.socket.async_io(Interest::WRITABLE, send).await.map(drop)
    }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    let v4 = address.as_sockaddr_in().copied().map(SocketAddr::from);
    v4.or_else(|| address.as_sockaddr_in6().copied().map(SocketAddr::from))
}

fn destination(control: &ControlMessageOwned) -> Option<IpAddr> {
    match control {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(Ipv4Addr::from(u32::from_be(info.ipi_addr.s_addr)).into())
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into()),
        _ => None,
    }
}
