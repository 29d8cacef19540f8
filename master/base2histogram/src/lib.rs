//! A no-op replacement for the crate `base2histogram`, patched in by the workspace's `Cargo.toml`.
//!
//! openraft records sizes and latencies in that crate's histograms, but nothing reads them here,
//! because its statistics feature is off. On first use the real crate fills tables for all its
//! resolutions. They take 26 MB, two thirds of an idle server's memory, and slow its start. These
//! histograms store nothing and read as empty. If openraft uses more of the crate's API, the build
//! fails. If it ever depends on the recorded values, this replacement must be removed.

mod histogram;

pub use histogram::{AsciiChart, Histogram, PercentileStats};
