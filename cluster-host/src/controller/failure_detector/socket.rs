//! The failure detector's sockets: UDP and TCP on the same port.

use std::{
    io::{self, ErrorKind},
    net::{self, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use cluster_detector::{PORTS, Sessions};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

use super::spare_socket::SpareSocket;

/// Connections that the kernel accepts for a paused daemon.
const BACKLOG: i32 = 1024;
/// Requested size of the receive buffer. When a node starts, all members answer it at about the same time.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    pub(super) address: SocketAddr,
    /// A second handle to the UDP socket, because tokio won't send until it has seen the socket become ready.
    sender: net::UdpSocket,
    spare: SpareSocket,
}

impl Sockets {
    /// Listens on the first port that's free for both protocols, on all addresses unless `ip` is given. With
    /// port 0, the kernel picks the ports, and only the UDP one is known.
    pub(super) fn bind(ip: Option<IpAddr>, first_port: u16) -> io::Result<Self> {
        let has_ipv6 = || net::UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
        let ip = ip.unwrap_or_else(|| {
            if has_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
        });

        // Several daemons can share a machine, and each takes the next free port.
        for offset in 0..PORTS {
            match Self::bind_at((ip, first_port.saturating_add(offset)).into()) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    fn bind_at(address: SocketAddr) -> io::Result<Self> {
        let udp = open(address, Type::DGRAM)?;
        // The kernel uses its own limit if that is lower, or refuses the request.
        drop(udp.set_recv_buffer_size(RECEIVE_BUFFER_BYTES));
        let tcp = open(address, Type::STREAM)?;
        tcp.listen(BACKLOG)?;
        let sender: net::UdpSocket = udp.try_clone()?.into();
        let address = sender.local_addr()?;
        let (udp, tcp) = (UdpSocket::from_std(udp.into())?, TcpListener::from_std(tcp.into())?);
        Ok(Self { udp, tcp, address, sender, spare: SpareSocket::default() })
    }

    /// Sends a datagram without blocking.
    pub(super) fn send(&mut self, mut datagram: Vec<u8>, to: SocketAddr) -> io::Result<()> {
        // A dual-stack socket needs IPv4 destinations in their mapped form.
        let to = match (self.address, to) {
            (SocketAddr::V6(_), SocketAddr::V4(to)) => (to.ip().to_ipv6_mapped(), to.port()).into(),
            _ => to,
        };
        match self.sender.send_to(&datagram, to) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Sessions::mark_as_spare(&mut datagram);
                self.spare.send(self.address.ip(), &datagram, to)
            }
            result => result.map(drop),
        }
    }
}

fn open(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    // Closed connections of the previous start must not block the port. With UDP, the option would share the
    // port.
    socket.set_reuse_address(kind == Type::STREAM)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}
