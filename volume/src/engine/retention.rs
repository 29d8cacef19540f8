//! How long deleted files are kept: the longest `--keep-deleted` among the masters.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::wire::FeatureLevel;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub struct Retention(Mutex<Settings>);

#[derive(Debug, Default)]
struct Settings {
    of_masters: BTreeMap<String, Duration>,
    /// What holds while no master has responded.
    assumed: Duration,
    level: FeatureLevel,
}

impl Retention {
    pub fn keep_deleted(&self) -> Duration {
        let settings = self.0.lock();
        settings.of_masters.values().max().copied().unwrap_or(settings.assumed)
    }

    /// Whether the cluster's level lets files state their periods, and keeps deleted files with a TTL.
    pub(crate) fn states_periods(&self) -> bool {
        self.0.lock().level >= FeatureLevel::PERIODS
    }

    pub fn follow_level(&self, level: FeatureLevel) {
        let known = &mut self.0.lock().level;
        *known = level.max(*known);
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
