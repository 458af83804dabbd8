//! Reports of all sizes, and their cost.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test's helpers may fail the test"
)]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use cluster_sdk::{
    Changes, Completeness, Context, Node, NodeList, Report, ReportError, Result, Strategy, View,
    testing::TestHost,
};
use proptest::{prelude::*, strategy::Strategy as _};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

/// Passes its context to the test.
struct ContextSender;

#[derive(Deserialize, JsonSchema)]
struct Config {
    key: u32,
}

static SENDERS: Mutex<BTreeMap<u32, mpsc::Sender<Context>>> = Mutex::new(BTreeMap::new());

impl Strategy for ContextSender {
    const NAME: &'static str = "context_sender";
    type Config = Config;

    async fn run(config: Config, ctx: Context) -> Result<()> {
        let sender = SENDERS.lock().unwrap().remove(&config.key).unwrap();
        sender.send(ctx)?;
        pending().await
    }
}

fn start(key: u32) -> (TestHost, Context) {
    let (sender, receiver) = mpsc::channel();
    SENDERS.lock().unwrap().insert(key, sender);
    let host = TestHost::strategy::<ContextSender>(json!({ "key": key })).unwrap();
    let context = receiver.recv_timeout(cluster_sdk::testing::WAIT_MAX).unwrap();
    (host, context)
}

fn list(sizes: &[usize]) -> NodeList {
    let node = |(number, size): (usize, &usize)| {
        let node = Node::try_new(&format!("n{number:06}@h")).unwrap().address("10.0.0.1:1");
        node.attribute("a", &"x".repeat(*size)).with_incarnation(7)
    };
    sizes.iter().enumerate().map(node).collect()
}

fn ttl() -> impl proptest::strategy::Strategy<Value = Option<Duration>> {
    prop::option::of((0_u64..1 << 40).prop_map(Duration::from_millis))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn reports_arrive_unchanged(
        upserts in prop::collection::vec(prop_oneof![0_usize..100, 0_usize..16_000], 0..150),
        removals in prop::collection::vec(0_usize..100, 0..10),
        complete in any::<bool>(),
        ttl in ttl(),
        part in prop::option::of("[a-z.]{0,20}"),
    ) {
        let (host, context) = start(1);
        let part: Option<Arc<str>> = part.map(Into::into);
        let completeness = if complete { Completeness::Complete } else { Completeness::Partial };
        let (mut view, mut changes) = (View::partial([]), Changes::default());
        (view.part, view.completeness, view.ttl, view.nodes) = (part.clone(), completeness, ttl, list(&upserts));
        (changes.part, changes.ttl, changes.upserts) = (part, ttl, list(&upserts));
        (changes.removals, changes.silent) = (list(&removals), list(&upserts[..upserts.len() / 2]));
        context.report(view.clone()).unwrap();
        context.apply(changes.clone()).unwrap();
        prop_assert_eq!(host.next_report().unwrap(), Report::Reset(view));
        prop_assert_eq!(host.next_report().unwrap(), Report::Apply(changes));
    }
}

#[test]
fn concurrent_reports_do_not_mix() {
    let (host, context) = start(2);
    let lists = [list(&[15_000; 100]), list(&[14_999; 90])];
    std::thread::scope(|scope| {
        for nodes in &lists {
            let context = context.clone();
            scope.spawn(move || {
                for _ in 0..20 {
                    let mut view = View::complete([]);
                    view.nodes = nodes.clone();
                    context.report(view).unwrap();
                }
            });
        }
    });
    for report in host.reports() {
        let Report::Reset(view) = report else { panic!() };
        assert!(lists.contains(&view.nodes));
    }
}

#[test]
fn context_does_nothing_after_the_end() {
    let (host, context) = start(3);
    assert_eq!(context.report(View::complete([])), Ok(()));
    host.stop().unwrap();
    drop(host);
    assert_eq!(context.report(View::complete([])), Err(ReportError::Stopping));
    context.degraded("still here");
    context.count("late", 1);
}

/// The only allocations are the copy and the index of the host.
#[test]
fn reports_are_not_encoded_again() {
    let (host, context) = start(5);
    let nodes = list(&vec![30; 10_000]);
    let mut view = View::complete([]);
    view.nodes = nodes;
    let before = ALLOCATIONS.get();
    context.report(view).unwrap();
    let allocations = ALLOCATIONS.get() - before;
    assert!(allocations < 100, "{allocations} allocations for 10,000 nodes");
    drop(host);
}

cluster_sdk::plugin!(strategies: [ContextSender]);

/// Counts the allocations of each thread.
struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[expect(unsafe_code, reason = "an allocator")]
// SAFETY: all calls are passed to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.try_with(|count| count.set(count.get() + 1)).unwrap_or_default();
        // SAFETY: same contract as this function.
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: same contract as this function.
        unsafe { System.dealloc(at, layout) }
    }
    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.try_with(|count| count.set(count.get() + 1)).unwrap_or_default();
        // SAFETY: same contract as this function.
        unsafe { System.realloc(at, layout, size) }
    }
}

/// The daemon adds a conflict to each status of the strategy, until a report of the same part ends the
/// conflict.
#[test]
fn nodes_with_one_name_degrade_the_topology() {
    let (host, ctx) = start(u32::MAX);
    let nodes = |names: &str| names.split(' ').map(|name| Node::try_new(name).unwrap()).collect::<Vec<_>>();
    let status = || {
        let status = host.status().unwrap();
        format!("{}: {}", status.health, status.reason.as_ref().map_or("", |reason| reason.message()))
    };
    ctx.report(View::complete(nodes("a@h b@h a@h a@h")).of_part("east")).unwrap();
    assert_eq!(status(), "degraded: 3 nodes use the name a@h");
    ctx.report(View::complete(nodes("b@h")).of_part("west")).unwrap();
    assert_eq!(status(), "degraded: 3 nodes use the name a@h");
    ctx.report(View::complete(nodes("a@h")).of_part("east")).unwrap();
    assert_eq!(status(), "running: ");

    ctx.report(View::partial(nodes("a@h a@h")).of_part("east")).unwrap();
    ctx.healthy();
    assert_eq!(status(), "degraded: 2 nodes use the name a@h");
    ctx.denied("the token has expired");
    assert_eq!(status(), "denied: the token has expired; 2 nodes use the name a@h");
    let removals = nodes("a@h").into_iter().collect();
    let mut changes = Changes::default();
    (changes.part, changes.removals) = (Some("east".into()), removals);
    ctx.apply(changes).unwrap();
    assert_eq!(status(), "denied: the token has expired");

    ctx.report(View::complete(nodes("a@h b@h c@h d@h e@h a@h b@h c@h d@h e@h")).of_part("east")).unwrap();
    assert!(status().ends_with("; 2 nodes use the name c@h; and 2 more"), "{}", status());
}
