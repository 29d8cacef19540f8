//! Summarizes how much is stored and when the cluster will be full, for the cluster page and
//! `dulse status`. Anything that was not observed is reported as unknown.

use std::collections::BTreeSet;

use dulse_shared::{
    duration::in_words,
    net::pages::Frame,
    wire::{FindingCode, S3Totals, status::Space},
};

use super::state::HttpState;
use crate::{
    health::{
        Assessment,
        forecast::{Forecast, MIN_OBSERVED_SECS, StoredTotals},
    },
    placement::UsableCapacity,
    topology::{Topology, users_by_file_system},
};

const DAY_SECS: u64 = 86_400;
const MONTH_SECS: u64 = 30 * DAY_SECS;
const YEAR_SECS: u64 = 365 * DAY_SECS;
/// The time until full below which the forecast is a warning: about as long as it takes to get new
/// disks.
const WARNING_SECS: u64 = 14 * DAY_SECS;

pub struct Overview {
    /// The totals of the stored data. `None` while this master belongs to no cluster.
    pub contents: Option<StoredTotals>,
    pub has_s3: bool,
    /// The totals of S3 buckets and objects. `None` unless a gateway has counted them recently.
    pub s3: Option<S3Totals>,
    pub is_s3_stale: bool,
    /// How much new data fits at the default replication.
    pub left_bytes: u64,
    /// Whether `left_bytes` is meaningful. If not, too few servers take uploads, and it says
    /// nothing about their disks.
    pub is_left_known: bool,
    /// `left_bytes` without the limit of `--max-volumes`.
    pub usable_bytes: u64,
    /// A sentence that says how many servers share a file system, if any do.
    pub sharing: Option<String>,
    pub full: OverviewTile,
    pub masters_up: usize,
    pub gateways_up: usize,
}

/// A short headline for a tile on the cluster page, and a sentence that explains it.
#[derive(PartialEq, Eq, Debug)]
pub struct OverviewTile {
    pub headline: String,
    /// The CSS class that sets the headline's colour.
    pub css_class: &'static str,
    pub detail: String,
}

impl Overview {
    pub(super) fn of(state: &HttpState, assessment: &Assessment) -> Self {
        let cluster = &state.cluster;
        let placement = state.default_replication();
        let contents = cluster.cluster_id().ok().map(|_| StoredTotals::of(cluster));
        let layouts = cluster.layouts();
        let usable = cluster.read(|replicated, topology| {
            let limit_bytes = layouts.volume_size_limit_bytes;
            UsableCapacity::of(replicated, topology, placement, &layouts.default_disk, limit_bytes)
        });
        let in_slots = usable
            .volumes
            .saturating_mul(layouts.volume_size_limit_bytes)
            .saturating_add(layouts.capacity.writable_bytes);
        let left_bytes = usable.bytes_in_volumes.min(in_slots);
        let gateways = cluster.gateways.views(cluster.clock.boot());
        let gateways_up = gateways.iter().filter(|gateway| gateway.status.is_alive).count();
        let is_s3_stale = assessment.notices.iter().any(|it| it.is(FindingCode::S3StatusStale));
        let is_full = assessment.health.count(FindingCode::Full) > 0;
        let is_left_known = left_bytes > 0 || is_full;
        let full = if is_full {
            let which = if left_bytes == 0 { "Uploads" } else { "Some uploads" };
            OverviewTile::new(
                "now",
                "bad",
                format!("{which} are refused. Delete files or add space."),
            )
        } else if is_left_known {
            when_full(state.forecaster.forecast(left_bytes))
        } else {
            let detail = format!("Too few servers take uploads for replication {placement}.");
            OverviewTile::new("unknown", "", detail)
        };
        let masters_gone = assessment.health.count(FindingCode::MasterGone);
        Self {
            contents,
            has_s3: gateways_up > 0
                || assessment.s3.is_some()
                || contents.is_some_and(|contents| contents.s3_needles > 0),
            s3: cluster.gateways.totals().filter(|_| !is_s3_stale),
            is_s3_stale,
            left_bytes,
            usable_bytes: usable.bytes,
            is_left_known,
            sharing: cluster.read(|_, topology| sharing(topology)),
            full,
            masters_up: assessment.masters.len().saturating_sub(masters_gone),
            gateways_up,
        }
    }

    /// The live data of one replica, in words.
    pub fn stored(&self) -> String {
        let Some(StoredTotals { live_bytes, unreported, .. }) = self.contents else {
            return "unknown".to_owned();
        };
        let size = Frame::default().bytes(&live_bytes);
        if unreported > 0 { format!("at least {size}") } else { size }
    }

    pub(super) fn space(&self) -> Space {
        let left = self.is_left_known.then(|| Frame::default().bytes(&self.left_bytes));
        let mut summary = format!(
            "Stored: {}. Left for new data: {}. Full: {}.",
            self.stored(),
            left.as_deref().unwrap_or("unknown"),
            self.full.headline
        );
        if let Some(sharing) = &self.sharing {
            summary = format!("{summary} {sharing}");
        }
        Space { left_bytes: self.left_bytes, summary }
    }
}

impl OverviewTile {
    fn new(
        headline: impl Into<String>,
        css_class: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        Self { headline: headline.into(), css_class, detail: detail.into() }
    }
}

fn sharing(topology: &Topology) -> Option<String> {
    let users = users_by_file_system(topology.alive()).into_values().map(BTreeSet::from_iter);
    let servers: BTreeSet<_> = users.filter(|servers| servers.len() > 1).flatten().collect();
    match servers.len() {
        0 => None,
        count => Some(format!("{count} volume servers share disk space, which counts once.")),
    }
}

fn when_full(forecast: Forecast) -> OverviewTile {
    match forecast {
        Forecast::Unknown => {
            let needed = period(MIN_OBSERVED_SECS);
            OverviewTile::new("unknown", "", format!("An estimate needs {needed} of history."))
        }
        Forecast::NoGrowth { observed_secs } => {
            let detail = format!("No growth in the last {}.", period(observed_secs));
            OverviewTile::new("not filling up", "", detail)
        }
        Forecast::Full { in_secs, grown_bytes, observed_secs } => {
            let grown = Frame::default().bytes(&grown_bytes);
            let observed = period(observed_secs);
            let css_class = match in_secs {
                ..DAY_SECS => "bad",
                DAY_SECS..WARNING_SECS => "warn",
                _ => "",
            };
            OverviewTile::new(
                time_until(in_secs),
                css_class,
                format!("Grew by {grown} in the last {observed}."),
            )
        }
    }
}

/// Formats a duration in words, with no-break spaces because the tile that shows it is narrow.
fn period(secs: u64) -> String {
    in_words(secs).replace(' ', "\u{a0}")
}

fn time_until(secs: u64) -> String {
    if secs < 120 {
        "within 2 min".to_owned()
    } else if secs < 3 * MONTH_SECS {
        format!("in about {}", in_words(secs))
    } else if secs < 2 * YEAR_SECS {
        format!("in about {} months", secs / MONTH_SECS)
    } else if secs < 10 * YEAR_SECS {
        format!("in about {} years", secs / YEAR_SECS)
    } else {
        "in over 10 years".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forecast_says_what_it_rests_on() {
        let answer = |in_secs| {
            when_full(Forecast::Full { in_secs, grown_bytes: 3 << 29, observed_secs: 600 })
        };
        let detail = "Grew by 1.5 GB in the last 10\u{a0}min.";
        assert_eq!(answer(1_800), OverviewTile::new("in about 30 min", "bad", detail));
        assert_eq!(answer(3 * DAY_SECS), OverviewTile::new("in about 3 days", "warn", detail));
        assert_eq!(answer(YEAR_SECS), OverviewTile::new("in about 12 months", "", detail));
        assert_eq!(answer(u64::MAX).headline, "in over 10 years");
    }
}
