//! Checks for `cluster-host doctor`: cookie, epmd, TCP, TLS and handshake.
//!
//! The doctor connects to each node itself, as a hidden node with a fixed name ([`probe_name`]), and hangs up
//! once the cookies have been compared. That brief connection doesn't show up in `nodes()`, `global` or
//! `monitor_nodes(true)`. Nothing registers with epmd, and the local BEAM node isn't involved.

use std::{fmt, time::Duration};

use cluster_sdk::{Check, LocalNode, NodeName, Reason};
use tokio::time::sleep;

use super::{
    config::ErlangConfig,
    cookie::Cookie,
    probe::{list, mismatch, probe_name},
};
use crate::{
    distribution::{
        dial::{DialError, Stage, alive},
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
    config: &'a ErlangConfig,
    own: &'a NodeName,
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
        (Some(own), Ok(cookie)) => {
            checks.extend(NodeCheck { config, own, node: own }.run(&cookie).await);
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
        Ok(cookie) => NodeCheck { config, own, node }.run(&cookie).await,
        Err(_) => vec![Check::skipped("handshake", "there is no cookie")],
    }
}

fn check_cookie(config: &ErlangConfig, cookie: &Result<Cookie, Reason>) -> Check {
    match cookie {
        Ok(Cookie { is_exposed: false, .. }) => {
            Check::pass("cookie", format!("read from {}", config.cookie()))
        }
        Ok(Cookie { is_exposed: true, .. }) => {
            let message = format!("every user of this machine can read the cookie in {}", config.cookie());
            Check::warn("cookie", message, "run chmod 0400, or chmod 0440 for a group")
        }
        Err(error) => Check::fail("cookie", error.message(), error.help().unwrap_or_default()),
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
    async fn run(&self, cookie: &Cookie) -> Vec<Check> {
        let node = self.node;
        let dialer = self.config.dialer();
        let mut checks = Vec::new();
        if dialer.port.is_none() {
            let check = self.registration(&dialer.epmd(node)).await;
            // Only a check that didn't pass suggests a fix.
            let is_found = check.help.is_none();
            checks.push(check);
            if !is_found {
                return checks;
            }
        }

        let name = probe_name(self.own);
        let hello = Hello { name: &name, cookie: cookie.reveal() };
        let mut dialed = dialer.dial(node, hello, CONNECT_TIMEOUT).await;
        for _ in 0..RETRIES_MAX {
            // Someone else, such as another topology, is connecting under the same name right now.
            if !matches!(dialed, Err(DialError::Handshake { source: HandshakeError::Nok, .. })) {
                break;
            }
            sleep(RETRY_AFTER).await;
            dialed = dialer.dial(node, hello, CONNECT_TIMEOUT).await;
        }

        if dialed.as_ref().err().is_none_or(has_reached_node) {
            checks.push(Check::pass("tcp", format!("{node} accepts connections")));
        }
        match dialed {
            Ok(_connection) => {
                let by = if dialer.tls.is_some() { " over TLS" } else { "" };
                let source = self.config.cookie();
                checks.push(Check::pass("handshake", format!("{node} answers{by}")));
                checks.push(Check::pass("same cookie", format!("{node} has the cookie in {source}")));
            }
            Err(error) => {
                if has_answered(&error) {
                    checks.push(Check::pass("handshake", format!("{node} answers")));
                }
                checks.push(self.failed(&error, &dialer.epmd(node)));
            }
        }
        checks
    }

    /// Checks that the node is registered at epmd.
    async fn registration(&self, epmd: &EpmdClient) -> Check {
        let node = self.node;
        let alive = alive(node);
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
            return epmd_check(&error, node, epmd);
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

    /// Returns the check at which an attempt failed.
    fn failed(&self, error: &DialError, epmd: &EpmdClient) -> Check {
        let node = self.node;
        let text = error.to_string();
        match error {
            DialError::Epmd(error) => epmd_check(error, node, epmd),
            DialError::Unresolvable { host, .. } => {
                Check::fail("resolution", text, format!("add {host} to DNS or /etc/hosts"))
            }
            DialError::Refused { .. } => {
                let help = format!(
                    "restart {node}; it does not listen at its registered port, or only at another address \
                     (inet_dist_use_interface)"
                );
                Check::fail("tcp", text, help)
            }
            DialError::Timeout { at, stage: Stage::Connect } => {
                let help = format!(
                    "allow TCP to {at} in the firewall; to give a node a fixed port, set -kernel inet_dist_listen_min and \
                     inet_dist_listen_max"
                );
                Check::fail("tcp", format!("no response from {at}; a firewall may drop the connection"), help)
            }
            DialError::Timeout { stage: Stage::Tls, .. } => {
                let help = format!("remove the tls options, or start {node} with -proto_dist inet_tls");
                Check::fail("tls", text, help)
            }
            DialError::Timeout { .. } => {
                let help = format!("check {node}: it may be stopped, swapping, or writing a crash dump");
                Check::fail("handshake", text, help)
            }
            DialError::Tls { at, source } => {
                let help = "compare connect.erlang.tls with the ssl_dist_optfile of the node; see TLS in docs/guides/erlang.md";
                // A TLS error keeps its details, such as why a file is unreadable, in its sources.
                Check::fail("tls", format!("{at}: {source:#}"), help)
            }
            DialError::Handshake { source, at } => self.refused(source, at),
        }
    }

    /// Like [`Self::failed`], for errors during the handshake.
    fn refused(&self, error: &HandshakeError, at: &dyn fmt::Display) -> Check {
        let node = self.node;
        let help = match error {
            HandshakeError::CookieRejected | HandshakeError::PeerCookieMismatch => {
                let source = self.config.cookie();
                let message = format!("{node} has another cookie than the one in {source}");
                let help = format!(
                    "write the result of erlang:get_cookie() on {node} to {source}, or start {node} with the cookie there"
                );
                return Check::fail("same cookie", message, help);
            }
            HandshakeError::Nok => {
                return Check::skipped(
                    "same cookie",
                    "the node still handles an earlier attempt; run doctor again",
                );
            }
            HandshakeError::OtherNode { found } => {
                let message = format!("{found} answers at {at} instead of {node}");
                let help = format!("replace {node} with {found} in the config, or start the node as {node}");
                return Check::fail("name", message, help);
            }
            HandshakeError::TlsRequired => {
                let help = "set its options: connect = { erlang = { tls = { cacertfile = \"…\", certfile = \"…\" } } }";
                return Check::fail("tls", error.to_string(), help);
            }
            HandshakeError::NotAllowed => {
                format!("read the log of {node}; net_kernel:allow/1 may exclude this node")
            }
            HandshakeError::Closed => {
                format!("read the log of {node}; if it runs with -proto_dist inet_tls, set the tls options")
            }
            _ => format!("check that an Erlang node of OTP 23 or newer listens at {at}"),
        };
        Check::fail("handshake", error.to_string(), help)
    }
}

/// Whether an attempt failed after the TCP connection was open.
fn has_reached_node(error: &DialError) -> bool {
    match error {
        DialError::Timeout { stage, .. } => *stage != Stage::Connect,
        _ => matches!(error, DialError::Tls { .. } | DialError::Handshake { .. }),
    }
}

/// Whether the right node has answered the handshake, although that failed.
fn has_answered(error: &DialError) -> bool {
    matches!(
        error,
        DialError::Handshake {
            source: HandshakeError::CookieRejected | HandshakeError::PeerCookieMismatch | HandshakeError::Nok,
            ..
        }
    )
}
