//! Closes a connection if the machine at its other end is dead.
//!
//! A running node answers over the connection itself. For a paused one, its kernel still accepts or refuses new TCP
//! connections. `cluster_host_probe.erl` in the Elixir package does the same, and both are tested with `machine/cases.txt`.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, SocketAddr},
    pin::pin,
    time::Duration,
};

use cluster_sdk::NodeName;
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpSocket, TcpStream},
    time::{Instant, timeout},
};

use crate::distribution::{dial::Dialer, rpc::Rpc, term::Term};

/// How long the node has to answer before we try its machine too.
const PROMPT_MAX: Duration = Duration::from_millis(250);
/// How long its machine has to answer. That covers one lost SYN, which TCP repeats after 1 s (RFC 6298, section 2.1).
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_250);
/// Timeout for the calls to the local node. If a whole check takes this long, the daemon itself was paused, so the
/// silence proves nothing.
const CHECK_MAX: Duration = Duration::from_secs(2);
/// A harmless request for a node's port. epmd logs an error if a connection sends none, or if it closes during an answer
/// that takes several writes, as the list of names does.
const EPMD_REQUEST: &[u8] = b"\x00\x13\x7acluster_host_probe";

/// Where a node's machine may show a sign of life.
struct Ports {
    /// The other end of the connection.
    peer: SocketAddr,
    /// The port that all nodes listen at, if it's fixed.
    fixed: Option<u16>,
    epmd: u16,
}

pub(super) async fn disconnect_if_dead(rpc: &Rpc, dialer: &Dialer, node: &NodeName) {
    if !is_dead(rpc, dialer, node).await {
        return;
    }
    tracing::warn!(%node, reason = "its source has dropped it, and its machine does not answer", "connection closed");

    // `erlang:disconnect_node/1` can block `net_kernel` (OTP 29.0.1), so we kill the connection's controller instead. If
    // that fails, the next check tries again.
    let Ok(controllers) = rpc.call("erlang", "system_info", vec![Term::atom("dist_ctrl")], CHECK_MAX).await
    else {
        return;
    };
    for pair in controllers.as_list().into_iter().flatten() {
        if let Some([name, controller]) = pair.as_tuple()
            && name.is_atom(node.as_str())
        {
            let _killed =
                rpc.call("erlang", "exit", vec![controller.clone(), Term::atom("kill")], CHECK_MAX).await;
        }
    }
}

/// Whether neither the node nor its machine answers. If we can't tell, the machine counts as alive.
async fn is_dead(rpc: &Rpc, dialer: &Dialer, node: &NodeName) -> bool {
    let started = Instant::now();
    let name = Term::atom(node.as_str());
    // The connection's own address needs no name lookup, which fails for a node that DNS has dropped.
    let info =
        rpc.call("net_kernel", "node_info", vec![name.clone(), Term::atom("address")], CHECK_MAX).await;
    let Some(peer) = info.ok().as_ref().and_then(peer_address) else { return false };

    let arguments = vec![name, Term::atom("erlang"), Term::atom("node"), Term::List(Vec::new())];
    let ping = rpc.call("erpc", "call", arguments, CHECK_MAX);
    let ports = Ports { peer, fixed: dialer.port, epmd: dialer.epmd_port };
    is_machine_silent(ping, ports).await && started.elapsed() < CHECK_MAX
}

/// Whether the node leaves `ping` unanswered, and none of its machine's ports answers either.
async fn is_machine_silent(ping: impl Future, Ports { peer, fixed, epmd }: Ports) -> bool {
    let mut ping = pin!(ping);
    if timeout(PROMPT_MAX, &mut ping).await.is_ok() {
        return false;
    }

    // The peer's port is the node's own only if we opened the connection. And a paused node's backlog fills up, after
    // which its port looks dead. So we try epmd's port as well, where even a refusal is a sign of life.
    let at =
        |port| is_silent(SocketAddr::new(peer.ip(), port), if port == epmd { EPMD_REQUEST } else { &[] });
    let ports = async { tokio::join!(at(peer.port()), at(fixed.unwrap_or_else(|| peer.port())), at(epmd)) };
    tokio::select! {
        biased;
        _answer = ping => false,
        silent = ports => silent == (true, true, true),
    }
}

/// Whether a new TCP connection times out, or has no route.
async fn is_silent(address: SocketAddr, request: &[u8]) -> bool {
    let connected = timeout(CONNECT_TIMEOUT, connect(address, request.is_empty())).await;
    match connected {
        Ok(Ok(mut stream)) => {
            let _closed = stream.write_all(request).await;
            false
        }
        Ok(Err(error)) => matches!(error.kind(), ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable),
        Err(_elapsed) => true,
    }
}

/// On Linux, a `half_open` connection ends with a reset in place of the handshake's last packet. That way, our own checks
/// don't fill a paused node's backlog.
async fn connect(address: SocketAddr, half_open: bool) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if half_open {
        let options = socket2::SockRef::from(&socket);
        options.set_linger(Some(Duration::ZERO))?;
        #[cfg(target_os = "linux")]
        options.set_tcp_quickack(false)?;
    }
    socket.connect(address).await
}

/// Parses `{ok, #net_address{address = {Ip, Port}}}`. Returns `None` for a transport that isn't based on TCP.
fn peer_address(info: &Term) -> Option<SocketAddr> {
    let [_, address, _, protocol, _] = info.as_tuple()?.get(1)?.as_tuple()? else { return None };
    let [ip, port] = address.as_tuple()? else { return None };
    let number = |term: &Term| u16::try_from(term.as_integer()?).ok();
    let parts = ip.as_tuple()?.iter().map(number).collect::<Option<Vec<_>>>()?;
    let ip = match parts[..] {
        [a, b, c, d] => format!("{a}.{b}.{c}.{d}").parse().ok()?,
        _ => IpAddr::from(<[u16; 8]>::try_from(parts).ok()?),
    };
    matches!(protocol.as_atom()?, "tcp" | "tls").then_some(SocketAddr::new(ip, number(port)?))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
