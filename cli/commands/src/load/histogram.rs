//! A latency histogram of bounded size.
//!
//! The minimum and maximum are exact to a microsecond. A percentile is never below the true value, and less
//! than 1% above it.

use std::time::Duration;

/// The histogram's precision. Each power of two is divided into 2⁷ buckets, so a bucket's width is
/// at most 1/128 of its values.
const PRECISION_BITS: u32 = 7;

#[derive(Debug, Default)]
pub(crate) struct Histogram {
    /// Samples per bucket. Any 64-bit value fits in the first 7,424 buckets.
    buckets: Vec<u64>,
    count: u64,
    min_micros: u64,
    max_micros: u64,
}

impl Histogram {
    pub(crate) fn record(&mut self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let bucket = bucket_of(micros);
        if bucket >= self.buckets.len() {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] += 1;
        self.min_micros = if self.count == 0 { micros } else { self.min_micros.min(micros) };
        self.max_micros = self.max_micros.max(micros);
        self.count += 1;
    }

    /// Returns the nearest-rank quantile in microseconds, or `None` if there are no samples. A
    /// `per_mille` of 0 gives the minimum, and 1000 the maximum.
    pub(crate) fn quantile_micros(&self, per_mille: u64) -> Option<u64> {
        let rank = (self.count * per_mille).div_ceil(1000);
        if rank <= 1 {
            return (self.count > 0).then_some(self.min_micros);
        }
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|samples| {
            seen += samples;
            seen >= rank
        })?;
        Some(upper_bound(bucket).min(self.max_micros))
    }
}

fn bucket_of(micros: u64) -> usize {
    let shift = micros.max(1).ilog2().saturating_sub(PRECISION_BITS);
    ((u64::from(shift) << PRECISION_BITS) + (micros >> shift)) as usize
}

/// The largest value in a bucket.
fn upper_bound(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
    let lower_bound = (bucket - (shift << PRECISION_BITS)) << shift;
    lower_bound + ((1 << shift) - 1)
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    fn histogram_of(samples: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::default();
        for micros in samples {
            histogram.record(Duration::from_micros(micros));
        }
        histogram
    }

    #[test]
    fn an_empty_histogram_has_no_quantiles() {
        assert_eq!([0, 500, 1000].map(|at| histogram_of([]).quantile_micros(at)), [None; 3]);
    }

    #[test]
    fn a_single_sample_is_every_quantile() {
        let histogram = histogram_of([123_457]);
        assert_eq!([0, 500, 999, 1000].map(|at| histogram.quantile_micros(at)), [Some(123_457); 4]);
    }

    #[test]
    fn quantiles_use_the_nearest_rank() {
        let histogram = histogram_of((1..=200).rev());
        let quantiles = [0, 500, 900, 990, 999, 1000].map(|at| histogram.quantile_micros(at));
        assert_eq!(quantiles, [1, 100, 180, 198, 200, 200].map(Some));
    }

    #[test]
    fn quantiles_are_within_one_percent_of_the_sorted_samples() {
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let count = rng.random_range(1..3000_u64);
            let sample = |_| rng.random::<u64>() >> rng.random_range(30..64);
            let mut samples: Vec<u64> = (0..count).map(sample).collect();
            let histogram = histogram_of(samples.clone());
            samples.sort_unstable();
            assert_eq!(histogram.quantile_micros(0), samples.first().copied());
            assert_eq!(histogram.quantile_micros(1000), samples.last().copied());
            for per_mille in [500, 900, 990, 999] {
                let exact = samples[(count * per_mille).div_ceil(1000) as usize - 1];
                let found = histogram.quantile_micros(per_mille).unwrap();
                assert!((exact..=exact + exact / 100).contains(&found), "seed {seed}: {found}");
            }
        }
    }

    #[test]
    fn the_largest_latency_needs_a_bounded_number_of_buckets() {
        let mut histogram = histogram_of([0]);
        histogram.record(Duration::MAX);
        assert_eq!(histogram.buckets.len(), 7424);
        assert_eq!(histogram.quantile_micros(1000), Some(u64::MAX));
    }
}
