//! Runs libFuzzer on the decoder that `FUZZ_TARGET` names. `scripts/fuzz.py` builds and starts this program.
//!
//! To add a target, add its name to [`decoder`], and put a valid input in `corpus/NAME/`.

#![no_main]

use std::{env, hint::black_box, sync::LazyLock, time::Duration};

use cluster_host::config::{Config, warnings};
use rustix::time::{ClockId, clock_gettime};

/// Limit for one input. CPU time, unlike elapsed time, hardly depends on other processes.
const CPU_TIME_MAX: Duration = Duration::from_millis(10);
/// Number of measurements before an input is too slow. Page faults and interrupts can prolong a single
/// measurement.
const ATTEMPTS_MAX: usize = 5;

static DECODER: LazyLock<fn(&[u8])> = LazyLock::new(decoder);

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let is_fast = (0..ATTEMPTS_MAX).any(|_| {
        let start = cpu_time();
        DECODER(input);
        cpu_time().saturating_sub(start) <= CPU_TIME_MAX
    });
    assert!(is_fast, "the input needs more than {CPU_TIME_MAX:?} of CPU time");
});

#[expect(clippy::panic, reason = "libFuzzer owns `main`, so no exit code can be returned")]
fn decoder() -> fn(&[u8]) {
    match env::var("FUZZ_TARGET").unwrap_or_default().as_str() {
        "authenticated_gossip" => strategy_gossip::fuzz::authenticated_gossip,
        "config" => config,
        "dns_query" => cluster_host::fuzz_dns_query,
        "elf" => cluster_plugin::fuzz::elf,
        "epmd" => strategy_epmd::fuzz::epmd,
        "erlang_term" => strategy_epmd::fuzz::erlang_term,
        "failure_detector" => cluster_detector::fuzz::failure_detector,
        "gossip" => strategy_gossip::fuzz::gossip,
        "handshake" => strategy_epmd::fuzz::handshake,
        "kubernetes" => strategy_k8s::fuzz::kubernetes,
        "plugin_frame" => cluster_plugin::fuzz::plugin_frame,
        "state" => cluster_host::state::fuzz::state,
        other => panic!("unknown target {other:?}; set FUZZ_TARGET to a name in tests/fuzz/corpus"),
    }
}

/// Parses the input as a configuration file.
fn config(input: &[u8]) {
    let environment = |name: &str| (name == "POD_IP").then(|| "10.0.0.1".to_owned());
    match Config::parse("cluster.toml".as_ref(), &String::from_utf8_lossy(input), &environment) {
        Ok(loaded) => drop(black_box(warnings(&loaded))),
        Err(errors) => drop(black_box(errors.to_string())),
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
