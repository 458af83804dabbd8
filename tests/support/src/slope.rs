//! Growth of a measured value.

/// Returns the average growth from one sample to the next, by linear regression. A leak causes steady growth;
/// a single jump of the allocator hardly changes the result. The first half of the samples is ignored as
/// warm-up.
#[must_use]
#[expect(clippy::cast_precision_loss, reason = "counts and KiB are far below 2^52")]
pub fn slope(samples: &[u64]) -> f64 {
    let samples = samples.get(samples.len() / 2..).unwrap_or_default();
    let middle = (samples.len() as f64 - 1.0) / 2.0;
    let mean = samples.iter().sum::<u64>() as f64 / samples.len() as f64;
    let distances = samples.iter().enumerate().map(|(at, value)| (at as f64 - middle, *value as f64 - mean));
    let (covariance, variance) =
        distances.fold((0.0, 0.0), |(covariance, variance), (x, y)| (covariance + x * y, variance + x * x));
    covariance / variance
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_the_growth_per_sample_after_the_warm_up() {
        let samples: Vec<u64> = (0..50).map(|_| 7).chain((0..50).map(|round| 1_000 + 3 * round)).collect();
        assert!((slope(&samples) - 3.0).abs() < 1e-9);
        assert!(slope(&[5; 100]).abs() < 1e-9);
    }
}
