//! Ports for the servers of tests.

use std::{
    collections::HashSet,
    fs, io,
    net::TcpListener,
    os::fd::OwnedFd,
    process,
    sync::{Mutex, PoisonError},
};

/// First port. All ports are below those that Linux assigns itself (`net.ipv4.ip_local_port_range`).
const FIRST: u16 = 20_000;
const BLOCKS: u16 = 120;
const BLOCK_PORTS: u16 = 100;

/// The ports of this process that no test uses yet.
struct Ports {
    next: u16,
    end: u16,
    /// One socket for each block of ports. The kernel closes the sockets when the process ends.
    reservations: Vec<OwnedFd>,
}

static PORTS: Mutex<Ports> = Mutex::new(Ports { next: 0, end: 0, reservations: Vec::new() });

/// Returns a port that is free for UDP and TCP on loopback, and that belongs to the caller until this process
/// ends. Neither the kernel nor another test assigns the port, so a server may start late, stop, and return
/// to the same port.
///
/// # Panics
///
/// If all ports are taken.
pub fn free_port() -> u16 {
    let used = used_ports();
    let mut ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if ports.next == ports.end {
            let (block, reservation) = reserve();
            ports.next = FIRST + block * BLOCK_PORTS;
            ports.end = ports.next + BLOCK_PORTS;
            ports.reservations.push(reservation);
        }
        let port = ports.next;
        ports.next += 1;
        if !used.contains(&port) {
            return port;
        }
    }
}

/// Listens at a port of `127.0.0.1`, as soon as it is free. While another thread starts a process, that process has a
/// copy of each socket. So a port can stay in use after its listener was dropped.
#[must_use]
#[track_caller]
pub fn listen(port: u16) -> TcpListener {
    crate::wait_for(&format!("the port {port}"), || TcpListener::bind(("127.0.0.1", port)).ok())
}

/// Returns the ports of all sockets in the network namespace of this thread.
///
/// Binding and closing a socket is not a safe check. If another test starts a process at that moment, the
/// process keeps a copy of the socket open until it executes its program.
fn used_ports() -> HashSet<u16> {
    // Without IPv6, two of the files do not exist.
    let read = |table| fs::read_to_string(format!("/proc/thread-self/net/{table}")).unwrap_or_default();
    let local_port = |line: &str| {
        let (_address, port) = line.split_whitespace().nth(1)?.split_once(':')?;
        u16::from_str_radix(port, 16).ok()
    };
    ["tcp", "tcp6", "udp", "udp6"].map(read).concat().lines().filter_map(local_port).collect()
}

/// Reserves a block of ports, so that other test processes do not use it.
fn reserve() -> (u16, OwnedFd) {
    // Test processes that run one after another begin at different blocks.
    let begin = process::id() % u32::from(BLOCKS);
    let blocks = (0..BLOCKS).map(|block| (block + u16::try_from(begin).unwrap_or_default()) % BLOCKS);
    let mut reserved = blocks.filter_map(|block| Some((block, reservation(block).ok()?)));
    reserved.next().expect("no block of ports is free")
}

/// Binds an abstract socket: it has a single owner, and like a port, it belongs to a network namespace.
#[cfg(target_os = "linux")]
fn reservation(block: u16) -> io::Result<OwnedFd> {
    use std::os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    };
    let address = SocketAddr::from_abstract_name(format!("libcluster-rs-test-ports-{block}"))?;
    Ok(UnixDatagram::bind_addr(&address)?.into())
}

/// Binds one of the ports below the first block.
#[cfg(not(target_os = "linux"))]
fn reservation(block: u16) -> io::Result<OwnedFd> {
    Ok(std::net::UdpSocket::bind(("127.0.0.1", FIRST - BLOCKS + block))?.into())
}

#[cfg(test)]
mod tests {
    use std::{net::Ipv4Addr, thread};

    use super::*;

    #[test]
    fn threads_get_different_ports() {
        let threads = [(); 4].map(|()| thread::spawn(|| [(); 5].map(|()| free_port())));
        let ports: Vec<_> = threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect();
        assert!(ports.iter().all(|port| (FIRST..FIRST + BLOCKS * BLOCK_PORTS).contains(port)), "{ports:?}");
        assert_eq!(ports.iter().collect::<HashSet<_>>().len(), ports.len());
    }

    #[test]
    fn skips_ports_in_use() {
        let next = free_port() + 1;
        let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, next));
        assert!((0..3).all(|_| free_port() != next));
    }

    #[test]
    fn a_block_has_one_owner() {
        let blocks: Vec<_> = (0..5).map(|_| reserve()).collect();
        let different: HashSet<_> = blocks.iter().map(|(block, _)| block).collect();
        assert_eq!(different.len(), blocks.len());
    }
}
