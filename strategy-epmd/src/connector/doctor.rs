//! Checks for `cluster-host doctor`: cookie, epmd, TCP, TLS and handshake.
//!
//! The doctor connects to each node itself, as a hidden node with a fixed name ([`probe_name`]), and hangs up
//! once the cookies have been compared. That brief connection doesn't show up in `nodes()`, `global` or
//! `monitor_nodes(true)`. Nothing registers with epmd, and the local BEAM node isn't involved.

use std::{fmt, time::Duration};

use cluster_sdk::{Check, LocalNode, NodeName};
use tokio::time::sleep;

use super::{
    config::ErlangConfig,
    cookie::{Cookie, CookieError, CookieWithSource},
    probe::{list, mismatch, probe_name},
};
use crate::{
    dist::{
        dial::{DialError, Dialer, Stage, alive},
        handshake::{HandshakeError, Hello},
        tls::TlsConfig,
    },
    epmd::{EpmdClient, EpmdError, default_port},
};

/// Timeout for a query to epmd.
const EPMD_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How often to retry, and how long to wait in between, while the node is busy with another connection under
/// our name.
const RETRIES_MAX: usize = 4;
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// Default port of epmd.
const EPMD_PORT: u16 = 4369;

/// Checks the connection to one node, step by step.
struct NodeCheck<'a> {
    dialer: Dialer,
    own: &'a NodeName,
    cookie: Cookie,
    /// Where the cookie came from, for messages.
    source: String,
    node: &'a NodeName,
}

/// Checks what every connection depends on: the cookie and the local BEAM node.
pub(super) async fn check_common(config: &ErlangConfig, local: &LocalNode) -> Vec<Check> {
    let cookie = config.cookie().read();
    let mut checks = vec![check_cookie(config, &cookie)];
    if let Some(warning) = config.tls.as_ref().and_then(TlsConfig::keyfile_exposed) {
        checks.push(Check::warn("tls key", warning.message(), warning.help().unwrap_or_default()));
    }

    match (&local.name, cookie) {
        (Some(own), Ok(CookieWithSource { cookie, .. })) => {
            checks.extend(node_check(config, own, own, cookie).run().await);
        }
        // There can be no handshake, but epmd can still show which nodes are running.
        _ => checks.push(check_epmd(config).await),
    }
    checks
}

/// Checks the connection to a node.
pub(super) async fn check_node(config: &ErlangConfig, node: &NodeName, local: &LocalNode) -> Vec<Check> {
    // Validation has already reported a missing name.
    let Some(own) = &local.name else { return Vec::new() };
    if let Some(mismatch) = mismatch(own, node) {
        let help = format!(
            "start both with -name, or both with -sname; then correct [node].name and the source of {node}"
        );
        return vec![Check::fail("name", mismatch, help)];
    }
    match config.cookie().read() {
        Ok(CookieWithSource { cookie, .. }) => node_check(config, own, node, cookie).run().await,
        Err(_) => vec![Check::skipped("handshake", "there is no cookie")],
    }
}

fn node_check<'a>(
    config: &ErlangConfig,
    own: &'a NodeName,
    node: &'a NodeName,
    cookie: Cookie,
) -> NodeCheck<'a> {
    let source = config.cookie().to_string();
    NodeCheck { dialer: config.dialer(), own, cookie, source, node }
}

fn check_cookie(config: &ErlangConfig, cookie: &Result<CookieWithSource, CookieError>) -> Check {
    match cookie {
        Ok(CookieWithSource { exposed: None, .. }) => {
            Check::pass("cookie", format!("read from {}", config.cookie()))
        }
        Ok(CookieWithSource { exposed: Some(path), .. }) => {
            let message = format!("{} can be read by every user of this machine", path.display());
            let help = format!("run chmod 0400 {0}, or chmod 0440 {0} for a group", path.display());
            Check::warn("cookie", message, help)
        }
        Err(error) => Check::fail("cookie", error.to_string(), error.help()),
    }
}

/// Checks the local epmd, if it is needed.
async fn check_epmd(config: &ErlangConfig) -> Check {
    let dialer = config.dialer();
    if dialer.port.is_some() {
        return Check::skipped("epmd", "epmd is not used, because port is set");
    }
    let epmd = EpmdClient::local(dialer.epmd_port);
    match epmd.alive_names(EPMD_TIMEOUT).await {
        Ok(names) => Check::pass("epmd", format!("registered at epmd on {}: {}", epmd.at(), list(&names))),
        Err(error) => epmd_check(&error, &"a node of this machine", &epmd),
    }
}

fn epmd_check(error: &EpmdError, node: &dyn fmt::Display, epmd: &EpmdClient) -> Check {
    let help = match error {
        EpmdError::Unresolvable { host, .. } => {
            let help = format!("add {host} to DNS or /etc/hosts");
            return Check::fail("resolution", error.to_string(), help);
        }
        EpmdError::Unreachable { .. } | EpmdError::Closed { .. } | EpmdError::Io { .. } => format!(
            "start {node}, which starts epmd; if its ERL_EPMD_PORT is not {}, set epmd_port; if it runs without epmd, \
             set port",
            epmd.port
        ),
        EpmdError::Timeout { .. } => {
            format!("allow TCP port {} of {} in the firewall", epmd.port, epmd.host)
        }
        EpmdError::Malformed { .. } => {
            "set epmd_port to the port where epmd listens (ERL_EPMD_PORT of the node)".to_owned()
        }
        EpmdError::NotRegistered { .. } | EpmdError::BadName { .. } => {
            format!("start {node} with this name")
        }
    };
    Check::fail("epmd", error.to_string(), help)
}

impl NodeCheck<'_> {
    async fn run(&self) -> Vec<Check> {
        let mut checks = Vec::new();
        if self.dialer.port.is_none() {
            let check = self.registration().await;
            // Only a check that didn't pass suggests a fix.
            let is_found = check.help.is_none();
            checks.push(check);
            if !is_found {
                return checks;
            }
        }

        let name = probe_name(self.own);
        let hello = Hello { name: &name, cookie: self.cookie.reveal() };
        let mut dialed = self.dialer.dial(self.node, hello, CONNECT_TIMEOUT).await;
        for _ in 0..RETRIES_MAX {
            // Someone else, such as another topology, is connecting under the same name right now.
            if !matches!(dialed, Err(DialError::Handshake { source: HandshakeError::Nok, .. })) {
                break;
            }
            sleep(RETRY_AFTER).await;
            dialed = self.dialer.dial(self.node, hello, CONNECT_TIMEOUT).await;
        }

        let node = self.node;
        match dialed {
            Ok(_connection) => {
                checks.push(Check::pass("tcp", format!("{node} accepts connections")));
                let by = if self.dialer.tls.is_some() { " over TLS" } else { "" };
                checks.push(Check::pass("handshake", format!("{node} answers{by}")));
                checks.push(Check::pass("same cookie", format!("{node} has the cookie in {}", self.source)));
            }
            Err(error) => checks.extend(self.failed(&error)),
        }
        checks
    }

    /// Checks that the node is registered at epmd.
    async fn registration(&self) -> Check {
        let node = self.node;
        let alive = alive(node);
        let epmd = self.dialer.epmd(node);
        let error = match epmd.lookup(alive, EPMD_TIMEOUT).await {
            Ok(found) => {
                let message =
                    format!("{alive} is registered at epmd on {} with port {}", epmd.at(), found.port);
                return Check::pass("epmd", message);
            }
            Err(error) => error,
        };

        // The node may have been started with a different `ERL_EPMD_PORT`, so try the likely ports.
        for port in [default_port(), EPMD_PORT] {
            let other = EpmdClient { port, ..epmd.clone() };
            if port != epmd.port && other.lookup(alive, EPMD_TIMEOUT).await.is_ok() {
                let message = format!("{error}, but {alive} is registered at epmd on {}", other.at());
                let help = format!("set epmd_port = {port} in connect = {{ erlang = {{ … }} }}");
                return Check::fail("epmd", message, help);
            }
        }

        if !matches!(error, EpmdError::NotRegistered { .. }) {
            return epmd_check(&error, node, &epmd);
        }
        // epmd is running but doesn't know the name. Showing what it does know exposes a typo.
        let names = epmd.alive_names(EPMD_TIMEOUT).await.unwrap_or_default();
        let message = format!("{error}; registered there: {}", list(&names));
        let alternative = if node == self.own {
            ", or correct [node].name; without a BEAM node, set connect = \"none\""
        } else {
            ""
        };
        Check::fail("epmd", message, format!("start {node} with this name (-name {node}){alternative}"))
    }

    /// Turns an error into the checks that passed, followed by the one that failed.
    fn failed(&self, error: &DialError) -> Vec<Check> {
        let node = self.node;
        let text = error.to_string();
        let tcp = || Check::pass("tcp", format!("{node} accepts connections"));
        match error {
            DialError::Epmd(error) => vec![epmd_check(error, node, &self.dialer.epmd(node))],
            DialError::Unresolvable { host, .. } => {
                vec![Check::fail("resolution", text, format!("add {host} to DNS or /etc/hosts"))]
            }
            DialError::Refused { .. } => {
                let help = format!(
                    "restart {node}; it does not listen at its registered port, or only at another address \
                     (inet_dist_use_interface)"
                );
                vec![Check::fail("tcp", text, help)]
            }
            DialError::Timeout { at, stage: Stage::Connect } => {
                let help = format!(
                    "allow TCP to {at} in the firewall; to give a node a fixed port, set -kernel inet_dist_listen_min and \
                     inet_dist_listen_max"
                );
                vec![Check::fail(
                    "tcp",
                    format!("no response from {at}; a firewall may drop the connection"),
                    help,
                )]
            }
            DialError::Timeout { stage: Stage::Tls, .. } => {
                let help = format!("remove the tls options, or start {node} with -proto_dist inet_tls");
                vec![tcp(), Check::fail("tls", text, help)]
            }
            DialError::Timeout { .. } => {
                let help = format!("check {node}: it may be stopped, swapping, or writing a crash dump");
                vec![tcp(), Check::fail("handshake", text, help)]
            }
            DialError::Tls { source, .. } => {
                let help = "compare connect.erlang.tls with the ssl_dist_optfile of the node; see TLS in docs/guides/erlang.md";
                // A TLS error keeps its details, such as why a file is unreadable, in its sources.
                let mut message = text;
                let mut cause = std::error::Error::source(&**source);
                while let Some(error) = cause {
                    message = format!("{message}: {error}");
                    cause = error.source();
                }
                vec![tcp(), Check::fail("tls", message, help)]
            }
            DialError::Handshake { source, at } => {
                let mut checks = vec![tcp()];
                checks.extend(self.refused(source, at));
                checks
            }
        }
    }

    /// Like [`Self::failed`], for errors during the handshake.
    fn refused(&self, error: &HandshakeError, at: &dyn fmt::Display) -> Vec<Check> {
        let node = self.node;
        let failed = |check, help: String| vec![Check::fail(check, error.to_string(), help)];
        match error {
            HandshakeError::CookieRejected | HandshakeError::PeerCookieMismatch => {
                let answered = Check::pass("handshake", format!("{node} answers"));
                let message = format!("{node} has another cookie than the one in {}", self.source);
                let help = format!(
                    "write the result of erlang:get_cookie() on {node} to {}, or start {node} with the cookie there",
                    self.source
                );
                vec![answered, Check::fail("same cookie", message, help)]
            }
            // The node answers, but still remembers an earlier attempt.
            HandshakeError::Nok => vec![
                Check::pass("handshake", format!("{node} answers")),
                Check::skipped("same cookie", "the node still handles an earlier attempt; run doctor again"),
            ],
            HandshakeError::OtherNode { found } => {
                let message = format!("{found} answers at {at} instead of {node}");
                let help = format!("replace {node} with {found} in the config, or start the node as {node}");
                vec![Check::fail("name", message, help)]
            }
            HandshakeError::TlsRequired => failed(
                "tls",
                "set its options: connect = { erlang = { tls = { cacertfile = \"…\", certfile = \"…\" } } }"
                    .to_owned(),
            ),
            HandshakeError::NotAllowed => failed(
                "handshake",
                format!("read the log of {node}; net_kernel:allow/1 may exclude this node"),
            ),
            HandshakeError::Closed => failed(
                "handshake",
                format!("read the log of {node}; if it runs with -proto_dist inet_tls, set the tls options"),
            ),
            HandshakeError::Flags(_)
            | HandshakeError::Message(_)
            | HandshakeError::TooLong(_)
            | HandshakeError::Io(_) => {
                failed("handshake", format!("check that an Erlang node of OTP 23 or newer listens at {at}"))
            }
        }
    }
}
