//! Tests everyday operations of a cluster with recordings of a real API server. They use the real strategy
//! and the real membership, in virtual time.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::{Duration, SystemTime},
};

use cluster_core::{
    MemberState, Membership, Now, Report, TopologyName,
    membership::{MembershipOptions, PrunePolicy, TopologySpec},
};
use cluster_sdk::{Changes, ReportError, View};
use serde_json::{Value, json};
use test_apiserver::{ApiServer, Kind, Scenario, Step, Verb};
use tokio::{
    task::spawn_local,
    time::{Instant, sleep, sleep_until},
};

use crate::{
    reporter::{Health, ReportSink},
    testing::{config, follow_as, simulate},
};

/// Maximum time until a change reaches the members.
const REPORT_DELAY: Duration = Duration::from_millis(20);
/// Time after which the daemon removes a missing node.
const MISSING_REMOVED: Duration = Duration::from_secs(11);

/// Membership of a daemon with one topology and without connections.
#[derive(Clone)]
struct Daemon(Rc<RefCell<Membership>>);

impl Daemon {
    /// Starts a daemon that watches the Service `shop-nodes`.
    async fn start(server: &ApiServer, options: Value) -> Self {
        let mut membership = Membership::new(MembershipOptions::default(), now());
        let prune = PrunePolicy::default();
        let spec = TopologySpec { prune, ..TopologySpec::new(topology()) };
        membership.add_topology(spec, now());
        membership.strategy_started(&topology(), now());
        let daemon = Self(Rc::new(RefCell::new(membership)));
        let mut all = json!({ "kubernetes_selector": null, "kubernetes_service_name": "shop-nodes" });
        all.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
        let driven = daemon.clone();
        spawn_local(async move {
            loop {
                sleep(Duration::from_millis(100)).await;
                driven.0.borrow_mut().handle_timeout(now());
            }
        });
        follow_as(daemon.clone(), server, &config(all), None);
        while server.requests().is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        sleep(REPORT_DELAY).await;
        daemon
    }

    /// Returns the addresses of the members with their states.
    fn members(&self) -> BTreeMap<String, MemberState> {
        let membership = &mut *self.0.borrow_mut();
        membership.handle_timeout(now());
        let members = membership.snapshot().members;
        members
            .values()
            .map(|member| (member.name.as_str().trim_start_matches("myapp@").to_owned(), member.state))
            .collect()
    }

    fn addresses(&self) -> BTreeSet<String> {
        self.members().into_keys().collect()
    }

    fn handle(&self, report: Report) -> Result<(), ReportError> {
        let membership = &mut *self.0.borrow_mut();
        membership.handle_timeout(now());
        membership.handle_report(&topology(), report, now()).unwrap();
        Ok(())
    }
}

impl ReportSink for Daemon {
    fn report(&self, view: View) -> Result<(), ReportError> {
        self.handle(Report::Reset(view))
    }

    fn apply(&self, changes: Changes) -> Result<(), ReportError> {
        self.handle(Report::Apply(changes))
    }

    fn health(&self, _: &Health) {}

    fn count(&self, _: &'static str) {}
}

fn topology() -> TopologyName {
    TopologyName::try_new("shop").unwrap()
}

fn now() -> Now {
    Now { instant: Instant::now().into_std(), wall: SystemTime::UNIX_EPOCH }
}

/// Replays a recorded scenario. `check` examines the members after each step, shortly before the next one.
async fn play(name: &str, server: &ApiServer, options: Value, check: impl Fn(&Daemon, &Step)) -> Daemon {
    let scenario = Scenario::open(name);
    server.apply(scenario.slice_before());
    let daemon = Daemon::start(server, options).await;
    let begin = Instant::now();
    for (index, step) in scenario.steps().iter().enumerate() {
        sleep_until(begin + step.at).await;
        step.happen(server);
        let next = scenario.steps().get(index + 1).map_or(step.at + REPORT_DELAY, |next| next.at);
        if next.saturating_sub(step.at) >= REPORT_DELAY {
            sleep(REPORT_DELAY).await;
            check(&daemon, step);
        }
    }
    daemon
}

/// This applies immediately, even if many pods change at the same time.
#[test]
fn pods_are_up_if_they_are_ready_and_leaving_if_they_terminate() {
    for name in [
        "scale-10-to-3",
        "scale-10-to-0",
        "recreate-10",
        "rollout-of-3-without-surge",
        "rollout-of-10-with-surge",
        "evict-6-of-10",
        "crash-loop-among-3",
        "all-10-unready-for-20s",
    ] {
        simulate(async || {
            let server = ApiServer::new();
            play(name, &server, json!({}), |daemon, step| {
                let ready = step.addresses(|pod| pod["ready"] == true);
                let terminating = step.addresses(|pod| pod["terminating"] == true);
                let ready = ready.into_iter().map(|address| (address, MemberState::Up));
                let terminating = terminating.into_iter().map(|address| (address, MemberState::Leaving));
                let expected: BTreeMap<_, _> = ready.chain(terminating).collect();
                let mut members = daemon.members();
                assert!(
                    members.keys().eq(&step.addresses(|_| true)),
                    "{name} after {:?}: {members:?}",
                    step.at
                );
                members.retain(|_, state| matches!(state, MemberState::Up | MemberState::Leaving));
                assert_eq!(members, expected, "{name} after {:?}", step.at);
            })
            .await;
        });
    }
}

/// Covers a Role that permits only Endpoints.
#[test]
fn endpoints_remove_the_pods_of_a_deployment_that_was_scaled_down() {
    simulate(async || {
        let server = ApiServer::new();
        server.deny(Kind::EndpointSlice, Verb::List);
        let scenario = Scenario::open("scale-10-to-3");
        let endpoints = |slice: Value| test_apiserver::objects::Slice::from(slice).to_endpoints();
        server.apply(endpoints(scenario.slice_before()));
        let daemon = Daemon::start(&server, json!({})).await;
        assert_eq!(daemon.members().len(), 10);
        for step in scenario.steps() {
            server.apply(endpoints(step.slice().unwrap().clone()));
            sleep(REPORT_DELAY).await;
        }
        sleep(MISSING_REMOVED).await;
        assert_eq!(daemon.addresses(), scenario.steps().last().unwrap().addresses(|_| true));
    });
}

/// All ten pods are replaced before the daemon may list them again.
#[test]
fn pods_that_were_replaced_while_access_was_denied_are_removed() {
    simulate(async || {
        let server = ApiServer::new();
        let scenario = Scenario::open("recreate-10");
        server.apply(scenario.slice_before());
        let daemon = Daemon::start(&server, json!({})).await;
        let before = daemon.members();
        server.deny_namespace("demo");
        server.end_watches();
        sleep(Duration::from_secs(60)).await;
        for step in scenario.steps() {
            step.happen(&server);
        }
        sleep(Duration::from_secs(60)).await;
        assert_eq!(daemon.members(), before);
        server.allow_namespace("demo");
        sleep(Duration::from_secs(30) + MISSING_REMOVED).await;
        let after = scenario.steps().last().unwrap().addresses(|pod| pod["ready"] == true);
        assert_eq!((before.len(), after.len()), (10, 10));
        assert_eq!(daemon.addresses(), after);
    });
}

#[test]
fn members_stay_while_a_service_is_deleted_and_created_again() {
    simulate(async || {
        let server = ApiServer::new();
        let daemon = play("service-deleted-and-recreated", &server, json!({}), |daemon, step| {
            let members = daemon.members();
            assert!(
                members.len() == 10 && members.values().all(|state| *state == MemberState::Up),
                "{members:?} {step:?}"
            );
        })
        .await;
        sleep(Duration::from_secs(600)).await;
        assert_eq!(daemon.members().len(), 10);
    });
}
