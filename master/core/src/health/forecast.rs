//! Estimates when the cluster will be full, from the growth of its live data that this master has
//! observed.
//!
//! Only changes between two comparable observations count. A server that reports for the first time
//! therefore adds no growth, and one that dies takes none away. Nothing is kept across a restart.

use std::{collections::VecDeque, time::Duration};

use dulse_shared::{clock::BootTime, net::tasks::Tasks};
use parking_lot::Mutex;

use crate::cluster::Cluster;

const INTERVAL: Duration = Duration::from_secs(30);
/// The number of samples that are kept: a week's worth, so that weekends are included.
const MAX_TOTALS: usize = 7 * 24 * 120 + 1;
/// The minimum observation time for a long-term forecast.
pub(crate) const MIN_OBSERVED_SECS: u64 = 600;
/// The short windows over which bursts of growth are measured, because a quiet week's average would
/// hide an import that fills the disks today. A window's growth rate is used if it fills them
/// within [`BURST_HORIZON`] times the window's length.
const BURST_SECS: [u64; 2] = [60, 3_600];
const BURST_HORIZON: u64 = 60;

/// The total data in all volumes, according to their last reports. Each volume counts as one
/// replica.
#[derive(Clone, Copy, Default)]
pub struct StoredTotals {
    pub live_bytes: u64,
    /// The number of live needles outside the S3 collection.
    pub files: u64,
    pub(crate) s3_needles: u64,
    /// The number of volumes that no server has reported to this master, and that the totals
    /// therefore omit.
    pub unreported: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Forecast {
    Unknown,
    NoGrowth { observed_secs: u64 },
    Full { in_secs: u64, grown_bytes: u64, observed_secs: u64 },
}

/// The cumulative growth of live data, and the cumulative time in which it was observed.
#[derive(Clone, Copy, Default)]
struct Total {
    secs: u64,
    bytes: i128,
}

#[derive(Default)]
struct Series {
    last: Option<(BootTime, StoredTotals)>,
    totals: VecDeque<Total>,
}

#[derive(Default)]
pub struct Forecaster(Mutex<Series>);

impl StoredTotals {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let mut sum = Self::default();
        cluster.read(|state, topology| {
            for config in state.configs() {
                let Some(report) = topology.last_report_of(config) else {
                    sum.unreported += usize::from(!state.unmade.contains(&config.id));
                    continue;
                };
                let needles =
                    if config.collection.is_s3() { &mut sum.s3_needles } else { &mut sum.files };
                *needles = needles.saturating_add(report.live_needles);
                sum.live_bytes = sum.live_bytes.saturating_add(report.live_bytes);
            }
        });
        sum
    }
}

impl Forecaster {
    /// Observes the cluster until `tasks` stop.
    pub(crate) async fn observe(&self, cluster: &Cluster, tasks: &Tasks) {
        while tasks.pause(INTERVAL).await {
            // Without a cluster id and a leader, this master may not know all volumes yet.
            let is_current = cluster.cluster_id().is_ok() && cluster.log.why_leaderless().is_none();
            self.note(cluster.clock.boot(), is_current.then(|| StoredTotals::of(cluster)));
        }
    }

    fn note(&self, now: BootTime, contents: Option<StoredTotals>) {
        let mut series = self.0.lock();
        let last = std::mem::replace(&mut series.last, contents.map(|contents| (now, contents)));
        let (Some((then, before)), Some(after)) = (last, contents) else { return };
        if before.unreported != after.unreported {
            return;
        }
        let totals = &mut series.totals;
        if totals.is_empty() {
            totals.push_back(Total::default());
        } else if totals.len() == MAX_TOTALS {
            totals.pop_front();
        }
        let Total { secs, bytes } = totals.back().copied().unwrap_or_default();
        totals.push_back(Total {
            secs: secs + now.since(then).as_secs(),
            bytes: bytes + i128::from(after.live_bytes) - i128::from(before.live_bytes),
        });
    }

    /// Estimates when `left_bytes` of free capacity will be used up.
    pub(crate) fn forecast(&self, left_bytes: u64) -> Forecast {
        let series = self.0.lock();
        let (Some(first), Some(last)) = (series.totals.front(), series.totals.back()) else {
            return Forecast::Unknown;
        };
        let burst = BURST_SECS.into_iter().find_map(|secs| {
            let start = series.totals.iter().rev().find(|total| last.secs - total.secs >= secs)?;
            let forecast = extrapolate(start, last, left_bytes);
            matches!(forecast, Forecast::Full { in_secs, .. } if in_secs <= secs * BURST_HORIZON)
                .then_some(forecast)
        });
        match burst {
            Some(forecast) => forecast,
            None if last.secs - first.secs < MIN_OBSERVED_SECS => Forecast::Unknown,
            None => extrapolate(first, last, left_bytes),
        }
    }
}

fn extrapolate(start: &Total, end: &Total, left_bytes: u64) -> Forecast {
    let observed_secs = end.secs - start.secs;
    match u64::try_from(end.bytes - start.bytes) {
        Ok(0) | Err(_) => Forecast::NoGrowth { observed_secs },
        Ok(grown_bytes) => {
            let secs = u128::from(left_bytes) * u128::from(observed_secs) / u128::from(grown_bytes);
            Forecast::Full {
                in_secs: secs.try_into().unwrap_or(u64::MAX),
                grown_bytes,
                observed_secs,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::Clock;

    use super::*;

    const DAY_SECS: u64 = 86_400;

    struct Observed {
        forecaster: Forecaster,
        clock: Clock,
        contents: StoredTotals,
    }

    impl Observed {
        fn new() -> Self {
            let contents = StoredTotals { live_bytes: 1 << 40, ..StoredTotals::default() };
            let forecaster = Forecaster::default();
            let clock = Clock::manual(0);
            forecaster.note(clock.boot(), Some(contents));
            Self { forecaster, clock, contents }
        }

        fn grow(&mut self, secs: u64, bytes_per_sec: i64) {
            for _ in 0..secs / INTERVAL.as_secs() {
                self.clock.advance(INTERVAL);
                let change = bytes_per_sec * INTERVAL.as_secs().cast_signed();
                self.contents.live_bytes = self.contents.live_bytes.saturating_add_signed(change);
                self.forecaster.note(self.clock.boot(), Some(self.contents));
            }
        }
    }

    #[test]
    fn slow_growth_is_unknown_at_first_and_then_extrapolated() {
        let mut observed = Observed::new();
        observed.grow(570, 10);
        assert_eq!(observed.forecaster.forecast(1_000_000), Forecast::Unknown);
        observed.grow(30, 10);
        let expected = Forecast::Full { in_secs: 100_000, grown_bytes: 6_000, observed_secs: 600 };
        assert_eq!(observed.forecaster.forecast(1_000_000), expected);
    }

    #[test]
    fn data_that_shrinks_never_fills_the_cluster() {
        let mut observed = Observed::new();
        observed.grow(600, -10);
        assert_eq!(observed.forecaster.forecast(1), Forecast::NoGrowth { observed_secs: 600 });
    }

    #[test]
    fn a_burst_counts_only_if_it_fills_the_cluster_soon_and_a_week_is_kept() {
        let mut observed = Observed::new();
        observed.grow(8 * DAY_SECS, 0);
        observed.grow(60, 1_000);
        let soon = Forecast::Full { in_secs: 3_000, grown_bytes: 60_000, observed_secs: 60 };
        assert_eq!(observed.forecaster.forecast(3_000_000), soon);
        let observed_secs = 7 * DAY_SECS;
        let late = Forecast::Full { in_secs: 700 * DAY_SECS, grown_bytes: 60_000, observed_secs };
        assert_eq!(observed.forecaster.forecast(6_000_000), late);
    }

    #[test]
    fn volumes_that_are_reported_late_or_learned_after_an_election_are_no_growth() {
        let mut observed = Observed::new();
        observed.contents.unreported = 3;
        observed.grow(330, 0);
        observed.contents.unreported = 0;
        observed.grow(30, 1_000_000);
        observed.forecaster.note(observed.clock.boot(), None);
        observed.grow(30, 1_000_000);
        observed.grow(300, 0);
        assert_eq!(observed.forecaster.forecast(1), Forecast::NoGrowth { observed_secs: 600 });
    }
}
