//! Checks the announced addresses, which is where other machines send their requests.

use std::{io, time::Duration};

use cluster_sdk::Check;
use tokio::{net::TcpStream, time::timeout};

use crate::net::{host_and_port, is_loopback_host};

const NAME: &str = "address";
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// Connects to one of the local node's addresses, if it has a port. `remote` is the host of a node on another machine.
pub(super) async fn check(address: &str, remote: Option<&String>) -> Option<Check> {
    let (host, port) = host_and_port(address);
    if is_loopback_host(host)
        && let Some(remote) = remote
    {
        let details = format!("only this machine can reach {address}, but other nodes are at {remote}");
        return Some(Check::fail(
            NAME,
            details,
            "announce an address of the network, as `port` in [node] does by default",
        ));
    }
    let port = port?;
    let Err(error) = connect(host, port).await else {
        return Some(Check::pass(NAME, format!("{address} accepts connections")));
    };
    Some(if connect("127.0.0.1", port).await.is_ok() || connect("::1", port).await.is_ok() {
        let details = format!("the application answers on loopback, but not at {address}");
        Check::fail(
            NAME,
            details,
            format!("let it listen at 0.0.0.0:{port}, or correct the address in [node]"),
        )
    } else {
        let details = format!("cannot connect to {address}: {error}");
        Check::warn(NAME, details, "start the application, or correct its `port`")
    })
}

async fn connect(host: &str, port: u16) -> io::Result<()> {
    timeout(CONNECT_TIME_MAX, TcpStream::connect((host, port))).await?.map(drop)
}
