//! Tests of the membership in virtual time.
//!
//! - `situations` applies the rules in `docs/reference/membership.md` to what happens in real clusters.
//! - `random` runs random scripts, and checks the `rules` of that page.
//! - The other modules run fixed scripts (`script`) in a simulated `world`, and compare the events.

mod allow;
mod connections;
mod keeping;
mod learning;
mod local;
mod outages;
mod random;
mod reports;
mod restarts;
mod retry;
mod rules;
mod runtimes;
mod scenario;
mod script;
mod services;
mod sharing;
mod situations;
mod sources;
mod world;

use expect_test::Expect;

use self::world::World;

/// Runs a transcript. Each line is an operation, followed by indented lines with the events and effects that
/// it must cause, and the second in which they happen.
#[track_caller]
#[expect(clippy::needless_pass_by_value, reason = "callers pass the result of expect!")]
fn check(transcript: Expect) {
    let lines = transcript.data().lines().filter_map(|line| line.strip_prefix("        "));
    let mut world = World::new();
    world.run_script(lines.collect::<Vec<_>>().join("\n").leak());
    transcript.assert_eq(&world.output);
}
