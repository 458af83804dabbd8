//! Intervals, delays and deadlines by the fake clock.
#![cfg(test)]

use std::time::Duration;

use cluster_sdk::{
    Connector, ConnectorContext, Context, Discover, Node, NodeName, Operation, Outcome, Report, Result,
    Strategy, View,
    anyhow::bail,
    host::{ExitKind, OperationOutcome},
    schemars::JsonSchema,
    serde::Deserialize,
    testing::{FAKE_WAIT_MAX, TestHost, TestOptions},
    tokio::time::sleep,
};
use serde_json::json;

const HOUR: Duration = Duration::from_secs(3_600);
const LOOKUP_DURATION: Duration = Duration::from_secs(2);

#[derive(Deserialize, JsonSchema)]
struct Config {
    #[serde(default)]
    failures: u64,
}

/// Fails this number of times first.
struct Flaky;

impl Discover for Flaky {
    const NAME: &'static str = "flaky";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self)
    }
    const INTERVAL: Duration = HOUR;

    async fn discover(&mut self, config: &Config, _ctx: &Context) -> Result<View> {
        sleep(LOOKUP_DURATION).await;
        if TRIES.with(|tries| tries.replace(tries.get() + 1)) < config.failures {
            bail!("not yet");
        }
        Ok(View::complete([Node::try_new("a@h")?]))
    }
}

thread_local! {
    static TRIES: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

fn flaky(failures: u64) -> TestHost {
    TestOptions::with_fake_clock().discover::<Flaky>(json!({ "failures": failures })).unwrap()
}

/// Its first connection never answers.
struct Stalling {
    is_first: bool,
}

impl Discover for Stalling {
    const NAME: &'static str = "stalling";
    type Config = Config;

    fn new(_: &Config) -> Result<Self> {
        Ok(Self { is_first: TRIES.with(|tries| tries.replace(1)) == 0 })
    }

    async fn discover(&mut self, _: &Config, ctx: &Context) -> Result<View> {
        if self.is_first {
            ctx.healthy();
            std::future::pending::<()>().await;
        }
        Ok(View::complete([Node::try_new("a@h")?]))
    }
}

#[test]
fn a_lookup_that_never_returns_fails_after_a_minute_and_the_strategy_is_built_anew() {
    let host = TestOptions::with_fake_clock().discover::<Stalling>(json!({})).unwrap();
    let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
    assert_eq!(status.reason.unwrap().message(), "the lookup timed out after 60s");
    assert_eq!(host.elapsed().as_secs(), 60);
    assert_eq!(host.next_view().unwrap().names(), ["a@h"]);
}

/// The interval varies by a tenth. Time stands still between the calls that wait.
#[test]
fn views_have_the_interval() {
    let host = flaky(0);
    assert_eq!(host.elapsed(), Duration::ZERO);
    assert_eq!(host.next_view().unwrap().names(), ["a@h"]);
    assert_eq!(host.elapsed(), LOOKUP_DURATION);
    for _ in 0..5 {
        let before = host.elapsed();
        host.next_view().unwrap();
        let apart = host.elapsed().saturating_sub(before);
        let (least, most) = (HOUR.mul_f64(0.9) + LOOKUP_DURATION, HOUR.mul_f64(1.1) + LOOKUP_DURATION);
        assert!((least..=most).contains(&apart), "{apart:?}");
    }
    host.run_for(24 * HOUR).unwrap();
    assert!((20..=28).contains(&host.reports().len()));
    host.stop().unwrap();
}

#[test]
fn failed_lookups_are_repeated_with_growing_delays() {
    let host = flaky(6);
    let status = host.wait_for_status(|status| status.reason.is_some()).unwrap();
    assert_eq!(status.reason, Some("not yet".into()));
    assert_eq!(host.elapsed(), LOOKUP_DURATION);
    for failures in 1..=6_u32 {
        let host = flaky(failures.into());
        host.next_view().unwrap();
        let waited = host.elapsed().saturating_sub((failures + 1) * LOOKUP_DURATION);
        // The delays double from 500 ms. The jitter can halve each, and the timer rounds it up.
        let sum = (2_u32.pow(failures) - 1) * Duration::from_millis(500);
        assert!((sum / 2..=sum.mul_f64(1.01)).contains(&waited), "{waited:?} for {failures} failures");
    }
}

/// Also, the method fails without a fake clock.
#[test]
fn run_for_takes_exactly_this_time() {
    let host = flaky(0);
    host.run_for(Duration::from_millis(1_999)).unwrap();
    assert_eq!((host.elapsed(), host.reports().len()), (Duration::from_millis(1_999), 0));
    host.run_for(Duration::from_millis(1)).unwrap();
    assert_eq!((host.elapsed(), host.reports().len()), (Duration::from_secs(2), 1));

    let host = TestHost::discover::<Flaky>(json!({})).unwrap();
    let err = host.run_for(HOUR).unwrap_err();
    assert!(
        err.to_string().starts_with("no fake clock: start the instance with TestOptions::with_fake_clock()"),
        "{err}"
    );
}

struct Ending;

impl Strategy for Ending {
    const NAME: &'static str = "ending";
    type Config = Config;

    async fn run(config: Config, ctx: Context) -> Result<()> {
        ctx.report(View::partial([]))?;
        sleep(HOUR).await;
        match config.failures {
            0 => Ok(()),
            1 => bail!("after an hour"),
            _ => panic!("after an hour, with a panic"),
        }
    }
}

#[test]
fn end_of_an_instance_is_reported() {
    let start = |failures| {
        TestOptions::with_fake_clock().strategy::<Ending>(json!({ "failures": failures })).unwrap()
    };
    for (failures, kind) in [(0, ExitKind::Finished), (1, ExitKind::Failed), (2, ExitKind::Panicked)] {
        let host = start(failures);
        assert_eq!(host.exit().unwrap().kind, kind);
        assert_eq!(host.elapsed(), HOUR);
    }
    let err = start(1).run_for(2 * HOUR).unwrap_err();
    assert!(
        err.to_string().starts_with("end of the instance before that time; instance failed: after an hour")
    );
    let host = start(0);
    assert!(matches!(host.next_report().unwrap(), Report::Reset(_)));
    let err = host.next_report().unwrap_err();
    assert!(err.to_string().starts_with("no report; instance finished"), "{err}");
}

#[test]
fn missing_event_is_an_error_after_a_day() {
    let host = flaky(0);
    let err = host.wait_for_report(|_| false).unwrap_err();
    assert!(err.to_string().starts_with("no report with this condition; instance runs"), "{err}");
    assert_eq!(host.elapsed(), FAKE_WAIT_MAX);
}

struct Slow;

impl Connector for Slow {
    const NAME: &'static str = "slow";
    type Config = Config;

    async fn start(_: Config, _: ConnectorContext) -> Result<Self> {
        Ok(Self)
    }
    async fn connect(&self, _: &Node) -> Outcome {
        sleep(10 * HOUR).await;
        Outcome::Done
    }
    async fn disconnect(&self, _: &NodeName) -> Outcome {
        sleep(HOUR).await;
        Outcome::Done
    }
}

#[test]
fn deadlines_of_operations_use_the_fake_clock() {
    let host = TestOptions::with_fake_clock().connector::<Slow>(json!({})).unwrap();
    host.run_for(5 * HOUR).unwrap();
    let connect = host.submit(&Operation::Connect(Node::try_new("a@h").unwrap()), 2 * HOUR).unwrap();
    let disconnect = host.submit(&Operation::Disconnect("a@h".parse().unwrap()), 2 * HOUR).unwrap();
    assert_eq!(host.outcome(disconnect).unwrap(), OperationOutcome::Done);
    assert_eq!(host.elapsed(), 6 * HOUR);
    assert_eq!(
        host.outcome(connect).unwrap(),
        OperationOutcome::Unreachable("no answer within 7200s".into())
    );
    assert_eq!(host.elapsed(), 7 * HOUR);
}

/// Numbers its lookups, fails in the third one, and waits a minute for each lookup and an hour for a failure.
struct Counting(u32);

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct NoOptions {}

impl Discover for Counting {
    const NAME: &'static str = "counting";
    type Config = NoOptions;

    fn new(_: &NoOptions) -> Result<Self> {
        Ok(Self(0))
    }

    async fn discover(&mut self, _: &NoOptions, _: &Context) -> Result<View> {
        self.0 += 1;
        cluster_sdk::anyhow::ensure!(self.0 != 3, "the third lookup fails");
        Ok(View::complete([Node::try_new(&format!("n{}@h", self.0))?]))
    }

    fn next_delay(&self, failures: u32, _: Duration) -> Duration {
        Duration::from_mins(u64::from(self.0 + 60 * failures))
    }
}

#[test]
fn a_polling_strategy_keeps_its_state_and_chooses_its_delays() {
    let host = TestOptions::with_fake_clock().discover::<Counting>(json!({})).unwrap();
    for (name, minutes) in [("n1@h", 0), ("n2@h", 1), ("n4@h", 1 + 2 + 63)] {
        assert_eq!(host.next_view().unwrap().names(), [name]);
        assert_eq!(host.elapsed().as_secs() / 60, minutes);
    }
    let counters = host.wait_for_status(|status| status.counters.get("rounds") == Some(&4)).unwrap().counters;
    assert_eq!(counters["failed_rounds"], 1);
}
