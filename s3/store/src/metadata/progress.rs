//! Counts the rows that work over the whole catalog has visited, so that it can show its progress.

use dulse_shared::{clock::BootTime, wire::S3Totals};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

#[derive(Default)]
pub struct Progress {
    /// Objects, versions and uploads that lifecycle rules were tested against.
    pub lifecycle_rows: Counter,
    /// Rows that a check, a rebuild or a purge has examined.
    pub maintenance_rows: Counter,
    /// When this gateway began the last measurement of the status that it published.
    pub status_measured_at: Mutex<Option<BootTime>>,
    /// What it counted just before, unless that failed.
    pub totals: Mutex<Option<S3Totals>>,
}
