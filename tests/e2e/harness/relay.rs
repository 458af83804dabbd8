//! Intermediaries between a daemon and its API server: a relay with a fixed target, and an HTTP proxy.

use std::{
    io::{BufRead as _, BufReader, Write as _, copy},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, PoisonError},
    thread,
};

/// A relay or proxy on loopback. It runs until the test process ends.
pub(crate) struct Relay {
    address: SocketAddr,
    heads: Arc<Mutex<Vec<String>>>,
}

/// Target of the connections.
#[derive(Clone, Copy)]
enum Target {
    /// A fixed address.
    Fixed(SocketAddr),
    /// The address in the CONNECT request of the client.
    Requested,
}

impl Relay {
    /// Starts a relay that listens on `address`, and forwards all connections to `to`.
    pub(crate) fn at(address: &str, to: SocketAddr) -> Self {
        Self::start(address, Target::Fixed(to))
    }

    /// Starts an HTTP proxy.
    pub(crate) fn proxy() -> Self {
        Self::start("127.0.0.1", Target::Requested)
    }

    fn start(address: &str, target: Target) -> Self {
        let listener = TcpListener::bind((address, 0)).unwrap();
        let this = Self { address: listener.local_addr().unwrap(), heads: Arc::default() };
        let heads = Arc::clone(&this.heads);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let heads = Arc::clone(&heads);
                // The daemon must handle failed connections, so ignore errors here.
                thread::spawn(move || forward(stream, target, &heads).unwrap_or_default());
            }
        });
        this
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the request head of each connection. For a relay, it is empty.
    pub(crate) fn heads(&self) -> Vec<String> {
        self.heads.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn forward(mut client: TcpStream, mode: Target, heads: &Mutex<Vec<String>>) -> std::io::Result<()> {
    let mut reader = BufReader::new(client.try_clone()?);
    let (mut head, mut target) = (String::new(), None);
    if matches!(mode, Target::Requested) {
        while !head.ends_with("\r\n\r\n") && reader.read_line(&mut head)? > 0 {}
        target = head.split(' ').nth(1).and_then(|target| target.parse().ok());
    }
    heads.lock().unwrap_or_else(PoisonError::into_inner).push(head);
    let target: Option<SocketAddr> = match mode {
        Target::Fixed(to) => Some(to),
        Target::Requested => target,
    };
    let Some(target) = target.filter(|target| target.ip().is_loopback()) else {
        return client.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n");
    };
    let mut server = TcpStream::connect(target)?;
    if matches!(mode, Target::Requested) {
        client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")?;
    }
    let (mut responses, mut client_writer) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        copy(&mut responses, &mut client_writer).unwrap_or_default();
        client_writer.shutdown(Shutdown::Both).unwrap_or_default();
    });
    copy(&mut reader, &mut server)?;
    server.shutdown(Shutdown::Both)
}
