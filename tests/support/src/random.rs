//! Random tests that can be repeated.

use std::env;

/// Returns random numbers that are the same in each run. The environment variable `PROPTEST_RNG_SEED` sets
/// another seed, as for proptest.
#[must_use]
pub fn random() -> fastrand::Rng {
    let seed =
        env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().expect("PROPTEST_RNG_SEED is a number"));
    fastrand::Rng::with_seed(seed)
}
