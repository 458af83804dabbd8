//! Observes every address of every host in `url`: all of them when connecting, and then those not in use at every
//! interval.
//!
//! Each address keeps its own connection, because a query is cheaper than a login.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use cluster_sdk::Reason;
use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use tokio::{
    net::lookup_host,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    connection::{Channels, Connection},
    observation::{Login, ObservedServer, State, show_successor},
    options::PostgresConfig,
    settings::{Server, Settings},
    timeline::{Endpoint, History, Identity},
};

/// How long to wait for the other hosts once one is usable. A frozen host causes this much delay.
const OTHERS_WITHIN: Duration = Duration::from_secs(1);
/// How long a host gets to accept a connection and answer. This expires before the SDK's timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// The maximum number of addresses per name. Each one costs a connection.
const ADDRESSES_MAX: usize = 16;

/// The last known state of every address.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) observations: BTreeMap<Endpoint, ObservedServer>,
    /// Whether the name of the host in use no longer resolves to the address in use.
    pub(crate) has_moved: bool,
}

/// A task that watches one host's addresses, except the one in use.
pub(crate) struct Monitor {
    /// The host's position in `url`.
    pub(crate) host: usize,
    pub(crate) own: Endpoint,
    pub(crate) config: PostgresConfig,
    pub(crate) channels: Channels,
    pub(crate) survey: Rc<RefCell<Survey>>,
}

pub(crate) type Connections = BTreeMap<Endpoint, Connection>;

impl Survey {
    /// Connects to all addresses concurrently.
    pub(crate) async fn take(login: Login<'_>, history: &History) -> (Self, Connections) {
        let (mut observations, mut connections) = (BTreeMap::new(), Connections::new());
        let (mut lookups, mut attempts) = (FuturesUnordered::new(), FuturesUnordered::new());
        for (host, server) in login.settings.servers.iter().enumerate() {
            observations.insert(Endpoint { host, address: None }, ObservedServer::unanswered(server));
            lookups.push(async move { (host, server, resolve(host, server).await) });
        }
        let (begin, mut deadline) = (Instant::now(), None);
        while !lookups.is_empty() || !attempts.is_empty() {
            tokio::select! {
                biased;
                Some((host, server, result)) = lookups.next() => {
                    let unresolved = Endpoint { host, address: None };
                    observations.remove(&unresolved);
                    let endpoints = result.unwrap_or_else(|reason| {
                        observations.insert(unresolved, ObservedServer::failed(server, reason));
                        Vec::new()
                    });
                    for endpoint in endpoints {
                        let server = server.at(endpoint.address);
                        observations.insert(endpoint, ObservedServer::unanswered(&server));
                        attempts.push(async move { (endpoint, login.observe(endpoint, &server, None).await) });
                    }
                }
                Some((endpoint, (observation, connection))) = attempts.next() => {
                    let until = match observation.state {
                        // A slow successor must not lose to a fast former primary.
                        State::Writable(primary) if history.has_newer(primary) => Some(begin + ANSWER_WITHIN),
                        State::Writable(_) => Some(Instant::now() + OTHERS_WITHIN),
                        State::ReadOnly(_) if !login.settings.needs_primary => Some(Instant::now() + OTHERS_WITHIN),
                        State::ReadOnly(_) | State::Failed(_) => None,
                    };
                    deadline = deadline.into_iter().chain(until).min();
                    observations.insert(endpoint, observation);
                    connections.extend(connection.map(|it| (endpoint, it)));
                }
                () = sleep_until(deadline.unwrap_or(begin)), if deadline.is_some() => break,
                else => break,
            }
        }
        (Self { observations, has_moved: false }, connections)
    }

    /// Returns why addresses couldn't be compared. Many servers and networks lack either IPv4 or IPv6, so if a name
    /// only answers in one family, failures in the other don't count.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &Reason> {
        let answers = |host, is_ipv4| {
            self.observations.iter().any(|(endpoint, observation)| {
                endpoint.host == host
                    && endpoint.address.is_some_and(|it| it.is_ipv4() == is_ipv4)
                    && observation.failure().is_none()
            })
        };
        self.observations.iter().filter_map(move |(&Endpoint { host, address }, observation)| {
            let lacks_family =
                address.is_some_and(|it| !answers(host, it.is_ipv4()) && answers(host, !it.is_ipv4()));
            if lacks_family { None } else { observation.failure() }
        })
    }
}

impl Monitor {
    pub(crate) async fn run(self, mut connections: Connections) {
        loop {
            sleep(self.config.heartbeat_interval.get()).await;
            match Settings::read(&self.config) {
                Ok(settings) => connections = self.observe(&settings, connections).await,
                Err(err) => self.handle_unreadable(&format!("{err:#}").into()),
            }
        }
    }

    /// Resolves the name again and observes its addresses. Returns the connections that answered.
    async fn observe(&self, settings: &Settings, mut kept: Connections) -> Connections {
        let Some(server) = settings.servers.get(self.host) else {
            self.survey.borrow_mut().observations.retain(|endpoint, _| !self.watches(*endpoint));
            return Connections::new();
        };
        let resolved = timeout(ANSWER_WITHIN, resolve(self.host, server)).await;
        let endpoints = self.handle_lookup(
            server,
            resolved.unwrap_or_else(|_| Err(format!("resolving {server}: no answer in time").into())),
        );
        let login = Login { settings, channels: &self.channels, plain_hosts: &self.config.plain_hosts };
        let attempts = endpoints.into_iter().map(|endpoint| {
            let (server, connection) = (server.at(endpoint.address), kept.remove(&endpoint));
            async move {
                let attempt = async {
                    let (observation, connection) = login.observe(endpoint, &server, connection).await;
                    if let Some((connection, own)) =
                        connection.as_ref().zip(self.own_if_preferred(&observation))
                        && let Err(error) = show_successor(connection, own).await
                    {
                        tracing::debug!(%server, %error, "cannot name the session at another primary");
                    }
                    (observation, connection)
                };
                let answer = timeout(ANSWER_WITHIN, attempt).await;
                let (observation, connection) =
                    answer.unwrap_or_else(|_| (ObservedServer::unanswered(&server), None));
                self.survey.borrow_mut().observations.insert(endpoint, observation);
                connection.map(|it| (endpoint, it))
            }
        });
        join_all(attempts).await.into_iter().flatten().collect()
    }

    /// Returns the identity of the host in use, if it's a copy of an observed primary and takes precedence.
    fn own_if_preferred(&self, other: &ObservedServer) -> Option<Identity> {
        let (own, other) = (self.survey.borrow().observations.get(&self.own)?.primary()?, other.primary()?);
        if own.supersedes(other) { own.identity } else { None }
    }

    /// Returns the addresses to observe. If the lookup failed, these are the previous ones.
    fn handle_lookup(&self, server: &Server, resolved: Result<Vec<Endpoint>, Reason>) -> Vec<Endpoint> {
        let mut survey = self.survey.borrow_mut();
        let endpoints = match resolved {
            Ok(endpoints) => {
                survey.observations.retain(|known, _| !self.watches(*known) || endpoints.contains(known));
                if self.host == self.own.host {
                    survey.has_moved = !endpoints.contains(&self.own);
                }
                endpoints
            }
            Err(reason) => {
                let unresolved = Endpoint { host: self.host, address: None };
                if self.watches(unresolved) {
                    survey.observations.insert(unresolved, ObservedServer::failed(server, reason));
                }
                survey.observations.keys().copied().filter(|known| known.address.is_some()).collect()
            }
        };
        endpoints.into_iter().filter(|endpoint| self.watches(*endpoint)).collect()
    }

    /// Handles a `url` or a password that cannot be read.
    fn handle_unreadable(&self, reason: &Reason) {
        for (endpoint, observation) in &mut self.survey.borrow_mut().observations {
            if self.watches(*endpoint) {
                observation.state = State::Failed(reason.clone().context(&observation.name));
            }
        }
    }

    fn watches(&self, endpoint: Endpoint) -> bool {
        endpoint.host == self.host && endpoint != self.own
    }
}

/// Returns a host's addresses, in an order that doesn't depend on the resolver.
async fn resolve(host: usize, server: &Server) -> Result<Vec<Endpoint>, Reason> {
    if !server.needs_lookup() {
        return Ok(vec![Endpoint { host, address: None }]);
    }
    let found = lookup_host((server.name.as_str(), server.port)).await.map_err(|err| {
        Reason::from_error(&err)
            .context(format!("resolving {server}"))
            .with_help("check the name in url, and the name server")
    })?;
    let addresses: BTreeSet<_> = found.map(|it| it.ip()).collect();
    Ok(addresses.into_iter().take(ADDRESSES_MAX).map(|it| Endpoint { host, address: Some(it) }).collect())
}
