//! Real epmd for the tests of this crate and of `strategy-epmd`.

#![allow(dead_code, reason = "each crate uses only some of it")]

use std::{io, net::TcpStream, time::Duration};

use test_support::{DEADLINE, Process, free_port, tied};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{EpmdClient, NodeKind};

/// Time limit for a response.
pub(crate) const TIMEOUT: Duration = DEADLINE;

/// Port in the registrations of tests. No program listens there.
pub(crate) const REGISTERED_PORT: u16 = 4711;

/// epmd process on its own port. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct RealEpmd {
    process: Process,
    pub(crate) port: u16,
}

impl RealEpmd {
    pub(crate) fn start() -> Self {
        Self::start_at(free_port())
    }

    pub(crate) fn start_at(port: u16) -> Self {
        let mut command = tied("epmd");
        command.args(["-port", &port.to_string(), "-address", "127.0.0.1", "-relaxed_command_check"]);
        let process = Process::start(&mut command);
        let what = "epmd (package erlang-base) to listen";
        process.wait_for(what, || TcpStream::connect(("127.0.0.1", port)).ok());
        Self { process, port }
    }

    pub(crate) fn client(&self) -> EpmdClient {
        EpmdClient::local(self.port)
    }

    /// Registers a node with `ALIVE2_REQ`. The registration lasts as long as the returned connection.
    pub(crate) async fn register(&self, alive: &str, kind: NodeKind) -> io::Result<tokio::net::TcpStream> {
        let mut request = vec![120];
        request.extend(REGISTERED_PORT.to_be_bytes());
        request.push(if kind == NodeKind::Hidden { b'H' } else { b'M' });
        // TCP, and the protocol versions from 6 down to 5.
        request.extend([0, 0, 6, 0, 5]);
        request.extend(u16::try_from(alive.len()).unwrap().to_be_bytes());
        request.extend(alive.as_bytes());
        // No extra data.
        request.extend([0, 0]);

        let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", self.port)).await?;
        stream.write_u16(u16::try_from(request.len()).unwrap()).await?;
        stream.write_all(&request).await?;
        let mut response = [0; 6];
        stream.read_exact(&mut response).await?;
        assert_eq!(response[1], 0, "epmd refused the name {alive}");
        Ok(stream)
    }

    /// Kills the process.
    pub(crate) fn kill(&self) {
        self.process.kill();
    }
}
