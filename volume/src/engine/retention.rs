//! How long deleted files are kept: the longest `--keep-deleted` among the masters.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Retention(Mutex<Periods>);

#[derive(Debug, Default)]
struct Periods {
    of_masters: BTreeMap<String, Duration>,
    /// What holds while no master has responded.
    assumed: Duration,
}

impl Retention {
    pub fn period(&self) -> Duration {
        let periods = self.0.lock();
        periods.of_masters.values().max().copied().unwrap_or(periods.assumed)
    }

    pub fn assume(&self, period: Duration) {
        self.0.lock().assumed = period;
    }

    pub(crate) fn heard(&self, master: String, period: Duration) {
        self.0.lock().of_masters.insert(master, period);
    }

    pub(crate) fn forget(&self, master: &str) {
        self.0.lock().of_masters.remove(master);
    }
}
