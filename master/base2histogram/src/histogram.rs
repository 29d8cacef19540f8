//! No-op histograms, with the names and signatures that openraft uses.

use std::{fmt, marker::PhantomData};

/// A histogram that discards every value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Histogram<T = ()> {
    slots: PhantomData<T>,
}

impl<T> Histogram<T> {
    /// Creates a histogram.
    pub fn new() -> Self {
        Self { slots: PhantomData }
    }

    /// Discards the value.
    pub fn record(&mut self, _value: u64) {}

    /// Discards a value that occurred `_count` times.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Returns empty statistics, in which every field is zero.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The sample count and percentiles of a histogram.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[expect(missing_docs, reason = "the fields are named for the percentage")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not kept")
    }
}

/// A no-op chart of histograms, which displays as `not kept`.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Creates an empty chart.
    pub fn new() -> Self {
        Self
    }

    /// Discards the histogram, and returns the chart unchanged.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not kept")
    }
}
