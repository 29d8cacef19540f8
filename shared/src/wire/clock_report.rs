//! A volume server's time, for the commands that compare the times of writes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The largest difference at which two clocks still agree.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// What a volume server reports about its clock.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClockReport {
    pub wall_ns: u64,
    /// A master whose clock does not agree with this server's.
    pub differing_master: Option<String>,
}
