//! Counts the rows that catalog-wide background work has visited, so that it can show its progress.

use dulse_shared::{clock::BootTime, wire::S3Totals};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

#[derive(Default)]
pub struct Progress {
    /// The number of objects, versions and uploads that lifecycle rules were tested against.
    pub lifecycle_rows: Counter,
    /// The number of rows that a check, a rebuild or a purge has examined.
    pub maintenance_rows: Counter,
    /// When this gateway began measuring the status that it last published.
    pub status_measured_at: Mutex<Option<BootTime>>,
    /// The totals that this gateway counted just before that status measurement, or `None` if
    /// counting failed.
    pub totals: Mutex<Option<S3Totals>>,
}
