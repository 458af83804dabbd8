//! The gRPC check, which follows the [health checking protocol](https://grpc.io/docs/guides/health-checking/).

use hyper::{Uri, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tonic::{Code, Status};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::{
    dial::Dialer,
    failure::{AttemptFailure, FailureKind},
};
use crate::net::with_port;

/// The largest response. A real one has two bytes.
const RESPONSE_BYTES_MAX: usize = 10 * 1024;
const PROTOCOL_HELP: &str =
    "check that the port speaks gRPC without TLS; for TLS, run a client in an `exec` check";

pub(super) struct GrpcCheck {
    /// The server's host and port.
    authority: String,
    /// Empty for the whole server.
    service: String,
}

impl GrpcCheck {
    pub(super) fn new(host: &str, port: u16, service: &str) -> Self {
        Self { authority: with_port(host, port), service: service.to_owned() }
    }

    /// Asks on a new connection, to prove that the application accepts clients.
    pub(super) async fn ask(&self, dialer: &Dialer) -> Result<(), AttemptFailure> {
        let origin = Uri::try_from(format!("http://{}", self.authority)).map_err(anyhow::Error::from)?;
        let stream = dialer.connect().await?;
        stream.set_nodelay(true)?;

        // The connection's task closes it once the sender is gone.
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.map_err(|error| broken_connection(&error))?;
        tokio::spawn(connection);

        let transport = tower::service_fn(move |request| sender.send_request(request));
        let mut client =
            HealthClient::with_origin(transport, origin).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let response = client.check(HealthCheckRequest { service: self.service.clone() }).await;
        match response.map_err(|status| explain(&status))?.into_inner().status() {
            ServingStatus::Serving => Ok(()),
            other => Err(AttemptFailure::new(
                FailureKind::Other,
                format_args!("gRPC health {}", other.as_str_name()),
            )),
        }
    }
}

fn explain(status: &Status) -> AttemptFailure {
    // A status that the server has sent has no source.
    if let Some(error) = std::error::Error::source(status) {
        return broken_connection(error);
    }

    // Like a command's output, the server's own words stay on this machine.
    let announced = format!("gRPC status {:?}", status.code());
    let message = match status.message() {
        "" => announced.clone(),
        words => format!("{announced}: {words:.300?}"),
    };
    let failure = AttemptFailure::new(FailureKind::Other, message).with_announced(announced);
    match status.code() {
        Code::Unimplemented => {
            failure.with_help("add the service grpc.health.v1.Health to the application's server")
        }
        Code::NotFound => {
            failure.with_help("name a service that the application reports on, or else the whole server")
        }
        _ => failure,
    }
}

fn broken_connection(error: &(dyn std::error::Error + 'static)) -> AttemptFailure {
    let message = crate::text::joined(anyhow::Chain::new(error), ": ");
    AttemptFailure::new(FailureKind::Other, message).with_help(PROTOCOL_HELP)
}
