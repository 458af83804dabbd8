//! Tools for benchmarks that compare `cluster-host` with another program.
//!
//! Both are measured alternately in several rounds, so that other load on the machine affects both. The
//! median of the rounds is the result. Each benchmark is a binary:
//! `cargo run --profile bench -p benches --bin sse`. It prints tables in Markdown, and fails only if it
//! cannot measure.

mod lines;
mod process;
pub mod table;

use std::{thread, time::Duration};

use rustix::time::{ClockId, clock_gettime};

pub use self::{
    lines::Lines,
    process::{Memory, Process},
};

/// Number of measurements of each program. The median hides short interruptions.
pub const ROUNDS: usize = 5;

/// Longest time to wait for anything. A benchmark that waits longer fails.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// Blocks the thread for a time.
#[expect(clippy::disallowed_methods, reason = "benchmarks measure idle programs, and poll for results")]
pub fn pause(time: Duration) {
    thread::sleep(time);
}

/// Returns the time of the monotonic clock.
#[must_use]
pub fn wall() -> Duration {
    let time = clock_gettime(ClockId::Monotonic);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanoseconds)
}

/// Returns a duration divided by `count`, in nanoseconds.
#[must_use]
pub fn ns_each(duration: Duration, count: usize) -> f64 {
    let count = u32::try_from(count).map_or(f64::NAN, f64::from);
    duration.as_secs_f64() * 1e9 / count
}

/// Returns the median.
#[must_use]
pub fn median(figures: Vec<f64>) -> f64 {
    percentile(figures, 50)
}

/// Returns the smallest figure that is greater than or equal to `percent` percent of the figures.
#[must_use]
pub fn percentile(mut figures: Vec<f64>, percent: usize) -> f64 {
    figures.sort_by(f64::total_cmp);
    let index = (figures.len() * percent).div_ceil(100).saturating_sub(1);
    figures.get(index).copied().unwrap_or(f64::NAN)
}

/// Returns the path of a plugin that `make plugins` has built.
#[must_use]
pub fn plugin(file: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../plugins").join(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_measured_figures() {
        let hundred = || (1_u8..=100).map(f64::from).collect();
        assert_eq!([1, 50, 99, 100].map(|percent| percentile(hundred(), percent)), [1.0, 50.0, 99.0, 100.0]);
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
    }
}
