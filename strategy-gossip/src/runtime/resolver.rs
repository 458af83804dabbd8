//! Resolves the names in `unicast`. Each name has its own task, so a slow name server does not delay
//! datagrams or other names.

use std::{
    future,
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
    num::NonZeroU16,
    pin::pin,
    time::Duration,
};

use cluster_sdk::Backoff;
use tokio::{
    net::lookup_host,
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::config::{Target, UNICAST_MAX};

/// Time after which a name is resolved again.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);
/// Time without an answer after which a problem is reported. A later answer is still used.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between attempts after a failure.
const RETRY: Backoff = Backoff { first: Duration::from_secs(1), cap: RESOLVE_INTERVAL };
/// Maximum number of addresses, of one name and in total.
pub(super) const ADDRESSES_MAX: usize = 10_000;

/// Result of resolving an entry of `unicast`.
#[derive(Debug, PartialEq)]
pub(super) struct Answer {
    /// Index of the entry in `unicast`.
    pub(super) target: usize,
    /// Addresses, or the reason.
    pub(super) addresses: Result<Vec<SocketAddrV4>, String>,
}

/// Tasks that resolve the names. They end when this value is dropped.
#[derive(Debug)]
pub(super) struct Resolver {
    _tasks: JoinSet<()>,
    answers: mpsc::Receiver<Answer>,
}

impl Resolver {
    /// Starts to resolve the entries. For entries that are addresses, the answer is available immediately.
    pub(super) fn new(targets: &[Target], default_port: NonZeroU16) -> Self {
        let mut tasks = JoinSet::new();
        let (sender, answers) = mpsc::channel(UNICAST_MAX);
        for (index, target) in targets.iter().enumerate() {
            let port = target.port.unwrap_or(default_port).get();
            let (host, sender) = (target.host.clone(), sender.clone());
            tasks.spawn(async move {
                match host.parse::<Ipv4Addr>() {
                    Ok(address) => {
                        let addresses = Ok(vec![SocketAddrV4::new(address, port)]);
                        // There is no receiver if the topology has stopped.
                        sender.send(Answer { target: index, addresses }).await.unwrap_or_default();
                    }
                    Err(_name) => watch(index, &host, port, &sender).await,
                }
            });
        }
        Self { _tasks: tasks, answers }
    }

    /// Waits for the next answer. If there are no names, it waits indefinitely. The future can be dropped
    /// without losing an answer.
    pub(super) async fn next(&mut self) -> Answer {
        match self.answers.recv().await {
            Some(answer) => answer,
            None => future::pending().await,
        }
    }
}

/// Resolves one name repeatedly, until there is no receiver.
async fn watch(target: usize, host: &str, port: u16, answers: &mpsc::Sender<Answer>) {
    let mut failures = 0;
    loop {
        let mut resolving = pin!(resolve(host, port));
        let addresses = match timeout(RESOLVE_TIMEOUT, &mut resolving).await {
            Ok(addresses) => addresses,
            Err(_late) => {
                let reason =
                    format!("cannot resolve {host} in unicast: no answer within {RESOLVE_TIMEOUT:?}");
                if answers.send(Answer { target, addresses: Err(reason) }).await.is_err() {
                    return;
                }
                // A lookup cannot be cancelled, and another one would also hang.
                resolving.await
            }
        };
        failures = if addresses.is_ok() { 0 } else { failures + 1 };
        if answers.send(Answer { target, addresses }).await.is_err() {
            return;
        }
        sleep(if failures == 0 { RESOLVE_INTERVAL } else { RETRY.wait(failures, fastrand::f64()) }).await;
    }
}

async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddrV4>, String> {
    let found = lookup_host((host, port)).await;
    let found = found.map_err(|err| format!("cannot resolve {host} in unicast: {err}"))?;
    let ipv4 = found.filter_map(|address| match address.ip() {
        IpAddr::V4(ip) => Some(SocketAddrV4::new(ip, port)),
        IpAddr::V6(_) => None,
    });
    let addresses: Vec<_> = ipv4.take(ADDRESSES_MAX).collect();
    if addresses.is_empty() {
        return Err(format!("{host} in unicast has no IPv4 address"));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The last name has an empty label, so it cannot exist, and no name server receives a request.
    #[tokio::test]
    async fn addresses_and_names_are_resolved_and_unknown_names_are_errors() {
        let targets = ["10.0.0.5", "localhost:4711", "no..name"].map(|text| text.parse().unwrap());
        let mut resolver = Resolver::new(&targets, NonZeroU16::new(45_892).unwrap());
        let mut found = [const { None }; 3];
        while found.iter().any(Option::is_none) {
            let answer = resolver.next().await;
            found[answer.target] = Some(answer.addresses);
        }
        let [address, name, nothing] = found.map(Option::unwrap);
        assert_eq!(address, Ok(vec!["10.0.0.5:45892".parse().unwrap()]));
        assert!(name.unwrap().contains(&"127.0.0.1:4711".parse().unwrap()));
        let reason = nothing.unwrap_err();
        assert!(reason.starts_with("cannot resolve no..name in unicast: "), "{reason}");
    }
}
