//! A DNS client that sends one query to one server. It uses UDP, and falls back to TCP if the response is truncated.

use std::{net::SocketAddr, time::Duration};

use hickory_resolver::{
    net::{
        NetError,
        runtime::TokioRuntimeProvider,
        tcp::TcpClientStream,
        udp::UdpClientStream,
        xfer::{DnsExchange, DnsHandle as _, FirstAnswer as _},
    },
    proto::{
        op::{DnsRequest, DnsRequestOptions, Message, Query, ResponseCode},
        rr::{Name, RecordType},
    },
};

use crate::{
    error::ServerError,
    response::{self, Response},
};

/// A DNS client. All of its tasks end with the query.
#[derive(Clone)]
pub(crate) struct DnsClient {
    provider: TokioRuntimeProvider,
    /// The timeout for a UDP response, and for a TCP connection.
    timeout: Duration,
}

impl DnsClient {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self { provider: TokioRuntimeProvider::new(), timeout }
    }

    /// Queries a name's records.
    pub(crate) async fn query(
        &self,
        server: SocketAddr,
        name: &Name,
        kind: RecordType,
    ) -> Result<Response, ServerError> {
        let query = Query::query(name.clone(), kind);
        let message = match self.message(server, &query, true).await? {
            message if may_lack_edns(message.metadata.response_code) => {
                self.message(server, &query, false).await?
            }
            message => message,
        };
        response::parse(&message, name, kind)
    }

    /// Returns a server's complete response. With `is_extended` (EDNS), it may exceed 512 bytes over UDP.
    async fn message(
        &self,
        server: SocketAddr,
        query: &Query,
        is_extended: bool,
    ) -> Result<Message, ServerError> {
        let mut options = DnsRequestOptions::default();
        options.use_edns = is_extended;
        let request = DnsRequest::from_query(query.clone(), options);
        // Retries are up to the resolver.
        let udp = UdpClientStream::builder(server, self.provider.clone())
            .with_timeout(Some(self.timeout))
            .with_max_retries(1)
            .exchange();
        let message = self.send(udp, &request).await.map_err(|err| self.server_error(server, &err))?;
        if !message.metadata.truncation {
            return Ok(message);
        }
        let no_tcp = |err: NetError| ServerError::NoTcp(self.message_of(&err), server.port());
        let tcp = TcpClientStream::exchange(server, None, self.timeout, None, self.provider.clone());
        let message = self.send(tcp.await.map_err(no_tcp)?, &request).await.map_err(no_tcp)?;
        if message.metadata.truncation { Err(ServerError::Truncated) } else { Ok(message) }
    }

    async fn send(
        &self,
        exchange: DnsExchange<TokioRuntimeProvider>,
        request: &DnsRequest,
    ) -> Result<Message, NetError> {
        Ok(exchange.send(request.clone()).first_answer().await?.into_message())
    }

    fn server_error(&self, server: SocketAddr, err: &NetError) -> ServerError {
        match err {
            NetError::Timeout => ServerError::Timeout { within: self.timeout, port: server.port() },
            err => ServerError::Unreachable(self.message_of(err)),
        }
    }

    fn message_of(&self, err: &NetError) -> String {
        match err {
            NetError::Timeout => format!("no answer within {}ms", self.timeout.as_millis()),
            NetError::Io(err) => err.to_string(),
            err => err.to_string(),
        }
    }
}

/// Whether this response code suggests that the server doesn't support EDNS.
fn may_lack_edns(code: ResponseCode) -> bool {
    matches!(code, ResponseCode::FormErr | ResponseCode::NotImp | ResponseCode::BADVERS)
}
