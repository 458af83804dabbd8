//! The limits that all fuzz targets share. `make fuzz` runs the targets with cargo-fuzz.
//!
//! To add a target, put it in `fuzz_targets/`, list it in `Cargo.toml`, and put a valid input in
//! `corpus/NAME/`.

use std::{sync::Once, time::Duration};

use rustix::{
    process::{Resource, Rlimit, setrlimit},
    time::{ClockId, clock_gettime},
};

/// The limit for one input. CPU time, unlike elapsed time, hardly depends on other processes.
const CPU_TIME_MAX: Duration = Duration::from_millis(10);
/// How many measurements it takes to call an input too slow. Page faults and interrupts can prolong one.
const ATTEMPTS_MAX: usize = 5;
const MEMORY_BYTES_MAX: u64 = 512 << 20;

/// Runs a decoder on one input.
///
/// # Panics
///
/// If the decoder panics, or needs too much CPU time. If it needs too much memory, the process aborts.
pub fn within_limits(decoder: fn(&[u8]), input: &[u8]) {
    static LIMIT_MEMORY: Once = Once::new();
    LIMIT_MEMORY.call_once(limit_memory);

    let is_fast = (0..ATTEMPTS_MAX).any(|_| {
        let start = cpu_time();
        decoder(input);
        cpu_time().saturating_sub(start) <= CPU_TIME_MAX
    });
    assert!(is_fast, "the input needs more than {CPU_TIME_MAX:?} of CPU time");
}

/// Limits all allocations. Without a sanitizer, libFuzzer's own limit misses memory that is never written.
fn limit_memory() {
    let limit = Rlimit { current: Some(MEMORY_BYTES_MAX), maximum: Some(MEMORY_BYTES_MAX) };
    assert_eq!(setrlimit(Resource::Data, limit), Ok(()), "cannot limit the memory");
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
