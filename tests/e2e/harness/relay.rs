//! Intermediaries between a client and its server: a relay with a fixed target, and an HTTP proxy.

use std::{
    io::{BufRead as _, BufReader, Read, Write as _, copy},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard},
    thread,
};

/// A relay or proxy on loopback. It runs until the test process ends.
pub(crate) struct Relay {
    address: SocketAddr,
    heads: Arc<Mutex<Vec<String>>>,
    link: Link,
}

/// Data only passes while nobody holds the write lock.
type Link = Arc<RwLock<()>>;

/// One direction of a connection, which stalls while its link is broken.
struct Linked<R>(R, Link);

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
        let this =
            Self { address: listener.local_addr().unwrap(), heads: Arc::default(), link: Link::default() };
        let heads = Arc::clone(&this.heads);
        let link = Arc::clone(&this.link);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let heads = Arc::clone(&heads);
                let link = Arc::clone(&link);
                // The daemon must handle failed connections, so ignore errors here.
                thread::spawn(move || forward(stream, target, &heads, link).unwrap_or_default());
            }
        });
        this
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Breaks the link until the result is dropped. As with `ssh -L`, the port still accepts connections, and none closes.
    pub(crate) fn break_link(&self) -> RwLockWriteGuard<'_, ()> {
        self.link.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the request head of each connection. For a relay, it is empty.
    pub(crate) fn heads(&self) -> Vec<String> {
        self.heads.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl<R: Read> Read for Linked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let read = self.0.read(buffer);
        drop(self.1.read());
        read
    }
}

fn forward(
    mut client: TcpStream,
    mode: Target,
    heads: &Mutex<Vec<String>>,
    link: Link,
) -> std::io::Result<()> {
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
    let mut responses = Linked(server.try_clone()?, Arc::clone(&link));
    let mut client_writer = client.try_clone()?;
    thread::spawn(move || {
        copy(&mut responses, &mut client_writer).unwrap_or_default();
        client_writer.shutdown(Shutdown::Both).unwrap_or_default();
    });
    copy(&mut Linked(reader, link), &mut server)?;
    server.shutdown(Shutdown::Both)
}
