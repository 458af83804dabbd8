//! Registration of a node at the local epmd.

use std::time::Duration;

use tokio::{io::AsyncReadExt as _, net::TcpStream};

use super::{
    EpmdClient, EpmdError, NodeKind,
    client::{Request, Response},
    message::{
        RESPONSE_BYTES_MAX, RegistrationResponse, encode_registration_request, parse_registration_response,
    },
};

/// Registration of a name at epmd. It ends when this value is dropped, or when epmd ends.
#[derive(Debug)]
pub(crate) struct Registration {
    creation: u32,
    /// epmd removes the name when this connection ends.
    stream: TcpStream,
}

impl Registration {
    /// Registers a node with this port. `alive` is its name without the host. Use [`EpmdClient::local`]: epmd
    /// refuses registrations from other machines.
    pub(crate) async fn register(
        epmd: &EpmdClient,
        alive: &str,
        port: u16,
        kind: NodeKind,
        within: Duration,
    ) -> Result<Self, EpmdError> {
        let message =
            encode_registration_request(alive, port, kind).map_err(|what| epmd.bad_name(alive, what))?;
        let request = Request {
            message: &message,
            response_bytes_max: RESPONSE_BYTES_MAX,
            parse: |bytes, _is_end| parse_registration_response(bytes),
        };
        // All addresses belong to the same epmd, so a name that is taken at one of them is taken at all.
        let Response { value, stream, .. } = epmd.request(&request, within, |_| Ok(())).await?;
        match value {
            RegistrationResponse::Registered { creation } => Ok(Self { creation, stream }),
            RegistrationResponse::Taken => {
                Err(EpmdError::NameTaken { alive: alive.to_owned(), at: epmd.at() })
            }
        }
    }

    /// Returns a number that differs from that of earlier nodes with this name.
    pub(crate) fn creation(&self) -> u32 {
        self.creation
    }

    /// Waits until epmd has ended or was restarted, so the name is no longer registered. Cancel safe.
    pub(crate) async fn ended(&mut self) {
        // epmd sends nothing more on this connection. Unexpected bytes are ignored.
        let mut ignored = [0; 64];
        while !matches!(self.stream.read(&mut ignored).await, Ok(0) | Err(_)) {}
    }
}
