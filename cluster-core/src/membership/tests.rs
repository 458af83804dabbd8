//! Tests of the membership in virtual time.
//!
//! - `situations` tests the table in `docs/reference/membership.md`.
//! - `random` runs random scripts, and checks the `rules` of that page.
//! - The other modules run fixed scripts (`script`) in a simulated `world`, and compare the events.

mod connections;
mod keeping;
mod local;
mod random;
mod reports;
mod retry;
mod rules;
mod scenario;
mod script;
mod sharing;
mod situations;
mod world;

use expect_test::Expect;

use self::{script::Op, world::World};

/// Runs a script, and compares the events and effects of each operation, with the second in which they happened.
#[track_caller]
#[expect(clippy::needless_pass_by_value, reason = "callers pass the result of expect!")]
fn check(script: impl IntoIterator<Item = Op>, expected: Expect) {
    let mut world = World::new();
    for op in script {
        world.run(&op);
    }
    expected.assert_eq(&world.output);
}
