//! The failure detector's sockets: UDP and TCP on the same port.

use std::{
    io::{self, ErrorKind},
    net::{self, IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Instant,
};

use cluster_detector::PORTS;
use parking_lot::{Condvar, Mutex};
use socket2::{Socket, Type};
use tokio::net::{TcpListener, UdpSocket};

use crate::net::{bind_socket, bind_udp_and_tcp};

/// The failure detector's UDP socket and TCP listener, which have the same port.
#[derive(Debug)]
pub struct Sockets {
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
    /// Where both are bound.
    pub address: SocketAddr,
    /// A second handle to the UDP socket, because tokio won't send until it has seen the socket become ready.
    sender: net::UdpSocket,
    /// A send-only socket for when the send buffer is full. It's replaced whenever it fills up too.
    ///
    /// Linux holds datagrams for a dead neighbor in the send buffer until ARP gives up after 3 s. About 250 of
    /// them fill the buffer, and the socket then refuses datagrams for live machines as well.
    spare: Option<Socket>,
    /// Fields are dropped in order, so the port is free by the time that this one reports it.
    close_signal: CloseSignal,
}

/// Tells other threads whether some [`Sockets`] are still open.
#[derive(Debug, Clone)]
pub struct SocketWatch {
    /// The sockets' port.
    pub port: u16,
    state: Arc<CloseState>,
}

#[derive(Debug, Default)]
struct CloseState {
    is_closed: Mutex<bool>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct CloseSignal(Arc<CloseState>);

impl SocketWatch {
    /// Whether the sockets still have their port.
    pub fn is_open(&self) -> bool {
        !*self.state.is_closed.lock()
    }

    /// Blocks until the sockets are closed, or until the deadline.
    pub fn wait_closed(&self, deadline: Instant) {
        let mut is_closed = self.state.is_closed.lock();
        self.state.changed.wait_while_until(&mut is_closed, |is_closed| !*is_closed, deadline);
    }
}

impl Drop for CloseSignal {
    fn drop(&mut self) {
        *self.0.is_closed.lock() = true;
        self.0.changed.notify_all();
    }
}

impl Sockets {
    /// Listens on the first port that's free for both protocols, on all addresses unless `ip` is given. With
    /// port 0, the kernel picks one.
    pub fn bind(ip: Option<IpAddr>, first_port: u16) -> io::Result<Self> {
        let ip = ip.unwrap_or_else(|| {
            let has_ipv6 = net::UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
            if has_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
        });

        // Several daemons can share a machine, and each takes the next free port.
        for offset in 0..PORTS {
            // The port that the kernel picks for UDP may be taken for TCP, so that needs several tries too.
            let port = if first_port == 0 { 0 } else { first_port.saturating_add(offset) };
            match Self::bind_at((ip, port).into()) {
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    /// Listens on exactly this address.
    pub fn bind_at(address: SocketAddr) -> io::Result<Self> {
        let (udp, tcp) = bind_udp_and_tcp(address)?;
        Ok(Self {
            address: udp.local_addr()?,
            sender: udp.try_clone()?,
            udp: UdpSocket::from_std(udp)?,
            tcp: TcpListener::from_std(tcp)?,
            spare: None,
            close_signal: CloseSignal::default(),
        })
    }

    /// Returns a handle that tells when these sockets are closed.
    pub fn watch(&self) -> SocketWatch {
        SocketWatch { port: self.address.port(), state: Arc::clone(&self.close_signal.0) }
    }

    /// Sends a datagram from the main socket, without blocking.
    pub(super) fn send(&self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.sender.send_to(datagram, self.mapped(to))
    }

    /// Sends a datagram from the spare socket, without blocking.
    pub(super) fn send_from_spare(&mut self, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
        let to = self.mapped(to);
        if let Some(spare) = &self.spare {
            match spare.send_to(datagram, &to.into()) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }

        let spare = bind_socket(SocketAddr::new(self.address.ip(), 0), Type::DGRAM)?;
        self.spare.insert(spare).send_to(datagram, &to.into())
    }

    /// A dual-stack socket needs IPv4 destinations in their mapped form.
    fn mapped(&self, to: SocketAddr) -> SocketAddr {
        match (self.address, to) {
            (SocketAddr::V6(_), SocketAddr::V4(to)) => (to.ip().to_ipv6_mapped(), to.port()).into(),
            _ => to,
        }
    }
}
