//! A thousand plugin faults in one daemon.

use std::collections::BTreeMap;

use serde_json::Value;
use test_support::slope;

use super::{check_steady, children, faults::broken, start, start_with};

/// Faults that end a plugin process. Without isolation, they would end or block the daemon.
const FAULTS: [&str; 16] = [
    "panic",
    "error",
    "segv",
    "abort",
    "double_free",
    "stack_overflow",
    "oom",
    "spin",
    "deadlock",
    "thread_leak",
    "fd_leak",
    "exit",
    "large_frame",
    "garbage",
    "noise",
    "fork",
];
/// Number of topologies. Each has one of the faults. They run at the same time, because a restart is delayed.
const TOPOLOGIES: usize = 208;
/// Number of restarts after which a topology stops.
const RESTARTS: u64 = 4;
/// Maximum growth of the daemon's memory per fault, in KiB.
const GROWTH_KIB_MAX: f64 = 4.0;
/// Largest single rise of the daemon's memory that isn't counted as a leak, in KiB. Every 30 s, the daemon parses its
/// config file to look for restart risks. That takes 2.5 MiB for this file, which the allocator keeps for next time.
const RISE_KIB_MAX: u64 = 4 * 1024;

/// A thousand faults of sixteen kinds leave no process, no descriptor and no memory behind. Each topology is
/// restarted as often as its limit allows, and other topologies are not affected.
#[test]
#[ignore = "make lab SUITE=soak"]
fn soak_a_thousand_faults_leave_nothing_behind() {
    let alone = start(&broken("one", "error", "", "restart = \"temporary\""));
    alone.wait_for("the topology to stop", || (alone.topology("one")["health"] == "stopped").then_some(()));
    alone.wait_for("the end of its process", || (children(&alone).len() == 1).then_some(()));
    let expected = alone.descriptors();
    drop(alone);

    let opts = format!("max_restarts = {RESTARTS}, max_seconds = 86400");
    let topologies = (0..TOPOLOGIES).map(|number| {
        let fault = FAULTS[number % FAULTS.len()];
        broken(&format!("{fault}{number}"), fault, "", &opts)
    });
    // By default, glibc gives each thread its own arena, and the rise recurs whenever another thread does the parsing.
    let host = start_with(&topologies.collect::<String>(), &[("MALLOC_ARENA_MAX", "1")]);

    let mut memory = Vec::new();
    let mut faults = 0;
    while faults < TOPOLOGIES as u64 * (RESTARTS + 1) {
        faults = host.wait_for("more faults", || {
            let now: u64 =
                states(&host).values().map(|(restarts, stopped)| restarts + u64::from(*stopped)).sum();
            (now > faults).then_some(now)
        });
        memory.push(host.memory_kib());
    }
    for (name, (restarts, stopped)) in states(&host) {
        assert_eq!((restarts, stopped), (RESTARTS, true), "{name}");
    }
    assert!(faults >= 1_000, "{faults}");
    check_steady(&host);
    host.wait_for("only the process of steady to be left", || (children(&host).len() == 1).then_some(()));
    host.wait_for("its descriptors to be closed", || (host.descriptors() <= expected).then_some(()));

    let (rise, rest) = split_largest_rise(&memory);
    let growth = slope(&rest) * memory.len() as f64 / faults as f64;
    println!("largest rise: {rise} KiB; growth without it: {growth:.2} KiB per fault");
    assert!(rise <= RISE_KIB_MAX, "the memory rose by {rise} KiB at once: {memory:?}");
    assert!(growth < GROWTH_KIB_MAX, "{growth} KiB more with each fault: {memory:?}");
    assert!(host.terminate().success(), "{}", host.log());
}

/// Returns the largest rise, and the samples without it. A leak shows in the rest, because it has many steps.
fn split_largest_rise(samples: &[u64]) -> (u64, Vec<u64>) {
    let rises = (1..samples.len()).map(|at| (samples[at].saturating_sub(samples[at - 1]), at));
    let (rise, at) = rises.max().unwrap();
    let (before, after) = samples.split_at(at);
    (rise, before.iter().copied().chain(after.iter().map(|sample| sample - rise)).collect())
}

/// Returns the number of restarts of each broken topology, and whether it has stopped.
fn states(host: &crate::harness::host::Host) -> BTreeMap<String, (u64, bool)> {
    let answer = host.get("/v1/topologies");
    let topologies = answer["topologies"].as_array().unwrap().iter();
    let state = |topology: &Value| (topology["restarts"].as_u64().unwrap(), topology["health"] == "stopped");
    let broken = topologies.filter(|topology| topology["strategy"] == "breaks");
    broken.map(|topology| (topology["name"].as_str().unwrap().to_owned(), state(topology))).collect()
}
