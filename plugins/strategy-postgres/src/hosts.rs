//! Picks one address among the hosts in `url`, and keeps comparing it with the others.
//!
//! A connection to a former primary works just as well as one to its successor, so only the other addresses can reveal
//! that the nodes are split.

use std::{cell::RefCell, rc::Rc};

use cluster_sdk::{Check, Reason, Result};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    connection::{Channels, Connection},
    error,
    observation::{Login, ObservedServer, State, examine},
    options::PostgresConfig,
    settings::Settings,
    survey::{Monitor, Survey},
    timeline::{Age, Endpoint, History, Identity, OLDER_AFTER, Primary},
};

const GRANT_HELP: &str = "grant EXECUTE on pg_control_system and pg_current_wal_lsn to the user in url";

/// The hosts behind one connection.
#[derive(Debug)]
pub(crate) struct Hosts {
    own: Endpoint,
    history: History,
    age: Age,
    survey: Rc<RefCell<Survey>>,
    /// A failed check for each other server that accepted writes at the last review.
    rivals: Vec<Check>,
    /// Dropping this aborts the tasks.
    _monitors: JoinSet<()>,
}

impl Hosts {
    /// Connects to the preferred host.
    pub(crate) async fn connect(config: &PostgresConfig, channels: &Channels) -> Result<(Self, Connection)> {
        let settings = Settings::read(config)?;
        let login = Login { settings: &settings, channels, plain_hosts: &config.plain_hosts };
        let (survey, mut connections) = Survey::take(login, &config.history).await;
        let primaries: Vec<_> = survey.observations.values().filter_map(ObservedServer::primary).collect();
        let best = Primary::preferred(&primaries);
        let standby = if settings.needs_primary { None } else { connections.keys().next().copied() };
        let chosen = best.map(|it| it.endpoint).or(standby).and_then(|own| connections.remove_entry(&own));
        let Some((own, connection)) = chosen else {
            let reasons = survey.observations.values().map(|it| {
                let refusal = Reason::new(format!("PostgreSQL at {} does not allow writes", it.name));
                it.failure().cloned().unwrap_or_else(|| refusal.with_help(error::READ_ONLY_HELP))
            });
            return Err(Reason::join(reasons).unwrap_or_else(|| "url has no host".into()).into());
        };
        let (survey, mut monitors) = (Rc::new(RefCell::new(survey)), JoinSet::new());
        for (host, server) in settings.servers.iter().enumerate() {
            if host != own.host || server.needs_lookup() {
                let (config, channels, survey) = (config.clone(), channels.clone(), Rc::clone(&survey));
                let kept = connections.extract_if(.., |endpoint, _| endpoint.host == host).collect();
                monitors.spawn_local(Monitor { host, own, config, channels, survey }.run(kept));
            }
        }
        let history = config.history.clone();
        let mut hosts =
            Self { own, history, age: Age::Newest, survey, rivals: Vec::new(), _monitors: monitors };
        if let Some(best) = best {
            hosts.admit(best)?;
        }
        if let Age::Accepted { newest } = hosts.age {
            tracing::warn!(host = hosts.describe(own), newest, "older timeline is used");
        }
        Ok((hosts, connection))
    }

    /// Compares our host with the others. An error closes the connection, and the next one uses the better host.
    pub(crate) async fn review(&mut self, connection: &Connection) -> Result<(), Reason> {
        self.rivals.clear();
        if !self.is_contested() {
            return Ok(());
        }
        // A pooler can replace the server without closing the connection.
        let state = examine(self.own, connection).await;
        let state = state.map_err(|err| error::reason("reading the state of the server", &err))?;
        self.survey.borrow_mut().observations.entry(self.own).and_modify(|own| own.state = state);
        let mut all: Vec<_> =
            self.survey.borrow().observations.values().filter_map(ObservedServer::primary).collect();
        let own = all.iter().copied().find(|it| it.endpoint == self.own);
        // A node starting now wouldn't find this address, so only a later timeline justifies staying on it.
        if let Some(own) = own
            && self.survey.borrow().has_moved
            && all.iter().any(|other| *other != own && !own.is_newer_than(*other))
        {
            all.retain(|other| *other != own);
        }
        let Some(best) = Primary::preferred(&all) else { return Ok(()) };
        self.admit(best)?;
        let Some(own) = own.filter(|own| own.is_same_server(best)) else {
            let (from, to) = (self.describe(self.own), self.describe(best.endpoint));
            tracing::warn!(from, to, "changing to another primary");
            return Err(format!("{to} has precedence over {from}").into());
        };
        let rivals = all.into_iter().filter(|other| !own.is_same_server(*other));
        self.rivals = rivals.map(|rival| self.rival_check(own, rival)).collect();
        Ok(())
    }

    pub(crate) fn checks(&self) -> Vec<Check> {
        let (survey, mut checks) = (self.survey.borrow(), self.rivals.clone());
        if let Age::Accepted { newest } = self.age {
            let own = self.describe(self.own);
            let (cause, fix) = self.successor(self.own);
            checks.push(Check::warn(
                "timeline",
                format!("this node uses {own}, although it has seen timeline {newest}{cause}"),
                format!("{fix}; if you have restored a backup, restart the daemon to end this warning"),
            ));
        }
        checks.extend(survey.failures().map(|reason| {
            let fix = reason.help().unwrap_or("start that host, or remove it from url");
            Check::warn(
                "hosts",
                format!("a host could not be compared: {reason}"),
                format!("{fix}; if that host was promoted, this node uses a former primary"),
            )
        }));
        checks.extend(survey.observations.values().filter_map(|it| it.fallback.clone()));
        checks
    }

    /// Whether another address accepts writes, has a later timeline, or could not be compared.
    fn is_contested(&self) -> bool {
        let survey = self.survey.borrow();
        let mut others = survey.observations.iter().filter(|(endpoint, _)| **endpoint != self.own);
        others.any(|(_, other)| other.primary().is_some())
            || survey.failures().next().is_some()
            || self.later_read_only(self.own).is_some()
    }

    /// Refuses a host that is older than the history allows.
    fn admit(&mut self, primary: Primary) -> Result<(), Reason> {
        if let Some((later, _)) = self.later_read_only(primary.endpoint) {
            self.history.handle_read_only(later);
        }
        self.age = self.history.handle(primary, Instant::now());
        let Age::Refused { newest } = self.age else { return Ok(()) };
        let (host, (cause, fix)) = (self.describe(primary.endpoint), self.successor(primary.endpoint));
        let seconds = OLDER_AFTER.as_secs();
        let refusal = if primary.successor.is_some_and(|it| Some(it) == primary.identity) {
            Reason::new(format!("other nodes use another copy than {host}, with the same timeline"))
                .with_help("let this node reach the other host, and stop one of the two")
        } else if primary.successor.is_some() {
            Reason::new(format!("{host} is a former primary: other nodes use timeline {newest}{cause}"))
                .with_help(fix)
        } else {
            Reason::new(format!("{host} is a former primary: this node has seen timeline {newest}{cause}"))
                .with_help(format!("{fix}; otherwise, the former primary is used after {seconds} s"))
        };
        let survey = self.survey.borrow();
        let reasons = [&refusal].into_iter().chain(survey.failures()).cloned();
        Err(Reason::join(reasons).unwrap_or(refusal))
    }

    /// Explains why a former primary's successor isn't being used. Returns a message suffix and the fix.
    fn successor(&self, former: Endpoint) -> (String, &'static str) {
        let survey = self.survey.borrow();
        let is_unknown = |it: &&ObservedServer| it.primary().is_some_and(|it| it.identity.is_none());
        if let Some(ObservedServer { name, .. }) = survey.observations.values().find(is_unknown) {
            (format!("; {name} accepts writes, but does not show its timeline"), GRANT_HELP)
        } else if let Some((_, host)) = self.later_read_only(former) {
            (format!("; {host} is read-only"), "allow writes at the promoted host, or promote its standby")
        } else {
            (String::new(), "start the promoted host, or let this node log in there")
        }
    }

    /// Returns the server's read-only copy with the latest timeline, if that is later than the server's own.
    fn later_read_only(&self, endpoint: Endpoint) -> Option<(Identity, String)> {
        let survey = self.survey.borrow();
        let identity = survey.observations.get(&endpoint)?.identity()?;
        let later = survey.observations.values().filter_map(|other| match other.state {
            State::ReadOnly(Some(it)) if it.is_newer_than(identity) => Some((it, other.describe())),
            _ => None,
        });
        later.max_by_key(|(it, _)| it.timeline)
    }

    fn rival_check(&self, own: Primary, rival: Primary) -> Check {
        let (cause, fix) = match own.identity.zip(rival.identity) {
            None => ("; their timelines cannot be compared".to_owned(), GRANT_HELP),
            Some((own, rival)) if own.system != rival.system => (
                format!(
                    "; they are unrelated, with the system identifiers {} and {}",
                    own.system, rival.system
                ),
                "name only one primary and its standbys in url",
            ),
            Some((own, rival)) if own.timeline == rival.timeline => (
                "; they are copies with the same timeline".to_owned(),
                "keep the host with the data that you need; stop the other one, or create it again as a standby",
            ),
            Some(_) => (String::new(), "stop the former primary, or make it a standby"),
        };
        let (own, rival) = (self.describe(own.endpoint), self.describe(rival.endpoint));
        Check::fail(
            "primary",
            format!("several hosts accept writes: this node uses {own}, and not {rival}{cause}"),
            format!("{fix}; a node that reaches only the other host is in another cluster"),
        )
    }

    fn describe(&self, endpoint: Endpoint) -> String {
        self.survey.borrow().observations.get(&endpoint).map(ObservedServer::describe).unwrap_or_default()
    }
}
