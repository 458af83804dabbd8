//! Asks an application once, in the way that its check's options describe.

use super::{
    checker::Checker,
    command::CommandCheck,
    dial::Dialer,
    failure::{Attempt, AttemptFailure},
    grpc::GrpcCheck,
    http::HttpCheck,
    keep_alive::KeepAlive,
    listening::ListeningCheck,
    sockets::ApplicationPort,
    time_limit::{Question, TimeLimit},
};
use crate::{
    clock,
    config::{CheckConfig, NodeConfig},
};

/// A check's options, and where they lead on its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) config: CheckConfig,
    /// The host and port to connect to, unless the check is a command or is empty.
    pub(super) address: Option<(String, u16)>,
}

/// Makes one check's attempts, and keeps what lasts from one to the next.
pub(super) struct Probe {
    method: Method,
    limit: TimeLimit,
}

enum Method {
    /// The node has no check.
    Nothing,
    Command(CommandCheck),
    Connection(Dialer, Protocol),
}

enum Protocol {
    Tcp,
    Http(Box<KeepAlive>),
    Grpc(GrpcCheck),
    Listening(ListeningCheck),
}

impl Target {
    pub(super) fn new(config: CheckConfig, node: &NodeConfig) -> Self {
        Self { address: config.address(node.announced_address()), config }
    }

    /// Returns the target of a node's health check, which is empty if it has none.
    pub(super) fn of_health(node: &NodeConfig) -> Self {
        node.check.clone().map_or_else(
            || Self { config: CheckConfig::default(), address: None },
            |config| Self::new(config, node),
        )
    }
}

impl Probe {
    pub(super) fn new(Target { config, address }: &Target, question: Question, checker: &Checker) -> Self {
        let method = if let Some((host, port)) = address {
            let protocol = if let Some(http) = HttpCheck::new(config, question, checker.tls_configs()) {
                Protocol::Http(Box::new(KeepAlive::new(http)))
            } else if let Some(service) = config.grpc_service() {
                Protocol::Grpc(GrpcCheck::new(host, *port, service))
            } else if config.is_tcp() {
                Protocol::Tcp
            } else {
                Protocol::Listening(ListeningCheck::new(
                    ApplicationPort::at(host, *port),
                    checker.socket_scans(),
                ))
            };
            Method::Connection(Dialer::new(host, *port, checker.lookups()), protocol)
        } else if let Some(words) = &config.exec {
            Method::Command(CommandCheck::new(words, &config.pass_env, checker.turns()))
        } else {
            Method::Nothing
        };
        Self { method, limit: TimeLimit { timeout: config.timeout, question } }
    }

    /// Has an HTTP check keep a connection open between attempts, which is [closed](Self::closed) if the application dies.
    pub(super) fn watch_for_crash(&mut self) {
        if let Method::Connection(_, Protocol::Http(http)) = &mut self.method {
            http.enable();
        }
    }

    /// Returns the default check of a found service, if this is one.
    pub(super) fn listening(&mut self) -> Option<&mut ListeningCheck> {
        let Method::Connection(_, Protocol::Listening(listening)) = &mut self.method else { return None };
        Some(listening)
    }

    pub(super) async fn attempt(&mut self) -> Attempt {
        let began = clock::now().instant;
        // On the heap, an attempt's state takes no memory between checks.
        match &mut self.method {
            Method::Nothing => Attempt { began, result: Ok(()) },
            Method::Command(command) => Box::pin(command.attempt(self.limit)).await,
            Method::Connection(dialer, protocol) => {
                Attempt { began, result: Box::pin(protocol.ask(dialer, self.limit)).await }
            }
        }
    }

    /// Does what can wait until an attempt's result has been reported.
    pub(super) async fn prepare_next(&mut self, was_refused: bool) {
        let Method::Connection(dialer, Protocol::Http(http)) = &mut self.method else { return };
        if was_refused {
            http.reset();
        } else {
            http.verify(dialer, self.limit).await;
        }
    }

    /// Waits until the application closes the idle connection. Returns `None` if there isn't one. Cancel safe.
    pub(super) async fn closed(&mut self) -> Option<()> {
        let Method::Connection(_, Protocol::Http(http)) = &mut self.method else { return None };
        http.closed().await
    }
}

impl Protocol {
    async fn ask(&mut self, dialer: &mut Dialer, limit: TimeLimit) -> Result<(), AttemptFailure> {
        dialer.resolve(limit).await?;
        match self {
            Self::Tcp => limit.run(async { Ok(dialer.connect().await.map(drop)?) }).await,
            Self::Listening(listening) => listening.ask(dialer, limit).await,
            Self::Http(http) => http.check(dialer, limit).await,
            Self::Grpc(grpc) => limit.run(Box::pin(grpc.ask(dialer))).await,
        }
    }
}
