//! Socket for the time in which the send buffer of another one is full.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
};

use socket2::{Domain, Socket, Type};

/// UDP socket that only sends, and that is replaced when it is full.
///
/// Linux keeps the datagrams for a dead neighbour in the send buffer until ARP gives up, after 3 s. About 250 of
/// them fill the buffer, and the socket then refuses the datagrams for living machines too.
#[derive(Debug, Default)]
pub(super) struct SpareSocket(Option<Socket>);

impl SpareSocket {
    /// Sends a datagram from any port at the address `from`, without waiting.
    ///
    /// # Errors
    /// The error of the system.
    pub(super) fn send(&mut self, from: IpAddr, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        match self.0.as_ref().map(|socket| socket.send_to(datagram, &to.into())) {
            Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => {}
            Some(result) => return result.map(drop),
            None => {}
        }
        let address = SocketAddr::new(from, 0);
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        if from.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        self.0.insert(socket).send_to(datagram, &to.into()).map(drop)
    }
}
