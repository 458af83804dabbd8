//! Fake DNS server for responses that a real server never sends. It has no TCP port.

use std::{
    io::ErrorKind,
    net::{Ipv4Addr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use hickory_resolver::proto::{
    op::{Message, OpCode, ResponseCode},
    rr::{RData, Record, RecordType, rdata::A},
};
use test_support::free_port;

/// Fake server. It ends when it is dropped.
pub(super) struct FakeServer {
    port: u16,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl FakeServer {
    /// Starts a server. The function receives the query and changes the prepared response.
    pub(super) fn start(respond: impl Fn(&Message, &mut Message) + Send + 'static) -> Self {
        let port = free_port();
        let socket = UdpSocket::bind(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&is_stopped);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let mut buffer = [0; 4096];
                match socket.recv_from(&mut buffer) {
                    Ok((length, from)) => {
                        let question = Message::from_vec(&buffer[..length]).unwrap();
                        let mut answer = Message::response(question.metadata.id, OpCode::Query);
                        answer.metadata.recursion_available = true;
                        answer.queries.clone_from(&question.queries);
                        respond(&question, &mut answer);
                        socket.send_to(&answer.to_vec().unwrap(), from).unwrap();
                    }
                    Err(err) if matches!(err.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                    Err(err) => panic!("{err}"),
                }
            }
        });
        Self { port, is_stopped, thread: Some(thread) }
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

impl Drop for FakeServer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // The panic has already been printed.
            let _end = thread.join();
        }
    }
}

/// Returns the type of the query.
pub(super) fn kind(question: &Message) -> RecordType {
    question.queries[0].query_type()
}

/// Adds the address 10.0.0.`last` to the response.
pub(super) fn add_address(answer: &mut Message, last: u8) {
    let data = RData::A(A(Ipv4Addr::new(10, 0, 0, last)));
    answer.answers.push(Record::from_rdata(answer.queries[0].name().clone(), 60, data));
}

/// Changes the response to an error.
pub(super) fn fail(answer: &mut Message, code: ResponseCode) {
    answer.metadata.response_code = code;
}
