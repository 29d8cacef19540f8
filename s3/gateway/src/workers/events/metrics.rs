//! The metrics of targets: gauges from the published status, and counters of this gateway's attempts.

use dulse_shared::{net::metrics::Metrics, wire::EventTargetStatus};
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};

use super::status::PAUSED;

/// The `target` label of a metric series. Target names need no escaping.
type Labels = [(&'static str, String); 1];
type Field = fn(&EventTargetStatus) -> u64;

const EVENT_GAUGES: [(&str, &str, Field); 5] = [
    ("s3_event_backlog", "Events that await delivery, by `target`", |it| it.backlog),
    ("s3_event_max_backlog", "Backlog of a full queue, by `target`", |it| it.max_backlog),
    ("s3_event_lag_seconds", "Age of the oldest queued event, by `target`", |it| it.lag_secs),
    ("s3_event_drops", "Events dropped since the last resume, by `target`", |it| it.dropped),
    ("s3_event_target_paused", "1 while paused, by `target`", |it| (it.state == PAUSED).into()),
];
const EVENT_COUNTERS: [(&str, &str); 2] = [
    ("s3_event_deliveries", "Events that this gateway delivered, by `target`"),
    ("s3_event_failures", "This gateway's failed deliveries, by `target`"),
];
const REPLICATION_GAUGES: [(&str, &str, Field); 4] = [
    ("s3_replication_backlog", "Versions queued for replication, by `target`", |it| it.backlog),
    (
        "s3_replication_lag_seconds",
        "How long the first queued version has waited, by `target`",
        |it| it.lag_secs,
    ),
    ("s3_replication_drops", "Versions given up since the last resume, by `target`", |it| {
        it.dropped
    }),
    ("s3_replication_paused", "1 while paused, by `target`", |it| (it.state == PAUSED).into()),
];
const REPLICATION_COUNTERS: [(&str, &str); 2] = [
    ("s3_replication_versions", "Queued versions that this gateway processed, by `target`"),
    ("s3_replication_failures", "This gateway's failed attempts at replication, by `target`"),
];

pub(crate) struct EventMetrics {
    events: Families,
    replication: Families,
    catalog_errors: Counter,
}

/// The metric families of one kind of target: events or replication.
struct Families {
    gauges: Vec<(Family<Labels, Gauge>, Field)>,
    deliveries: Family<Labels, Counter>,
    failures: Family<Labels, Counter>,
    /// The labels of the targets that currently have gauges.
    shown: Mutex<Vec<Labels>>,
}

pub(super) struct DeliveryCounters {
    pub(super) deliveries: Counter,
    pub(super) failures: Counter,
    pub(super) catalog_errors: Counter,
}

fn labels_of(name: &str) -> Labels {
    [("target", name.to_owned())]
}

impl EventMetrics {
    pub(crate) fn register(metrics: &Metrics, catalog_errors: Counter) -> Self {
        Self {
            events: Families::register(metrics, &EVENT_GAUGES, EVENT_COUNTERS),
            replication: Families::register(metrics, &REPLICATION_GAUGES, REPLICATION_COUNTERS),
            catalog_errors,
        }
    }

    pub(super) fn counters_of(&self, name: &str, is_replication: bool) -> DeliveryCounters {
        let families = if is_replication { &self.replication } else { &self.events };
        DeliveryCounters {
            deliveries: families.deliveries.get_or_create(&labels_of(name)).clone(),
            failures: families.failures.get_or_create(&labels_of(name)).clone(),
            catalog_errors: self.catalog_errors.clone(),
        }
    }

    pub(crate) fn show(&self, targets: &[EventTargetStatus]) {
        let (replication, events): (Vec<_>, Vec<_>) =
            targets.iter().partition(|target| target.is_replication);
        self.events.show(&events);
        self.replication.show(&replication);
    }
}

impl Families {
    fn register(
        metrics: &Metrics,
        gauges: &[(&str, &str, Field)],
        counters: [(&str, &str); 2],
    ) -> Self {
        let gauges = gauges
            .iter()
            .map(|&(name, help, field)| (metrics.add(name, help, Family::default()), field))
            .collect();
        let [deliveries, failures] =
            counters.map(|(name, help)| metrics.add(name, help, Family::default()));
        Self { gauges, deliveries, failures, shown: Mutex::default() }
    }

    /// Updates the gauges in place, so that no scrape misses a series.
    fn show(&self, targets: &[&EventTargetStatus]) {
        let current: Vec<Labels> = targets.iter().map(|target| labels_of(&target.name)).collect();
        let mut shown = self.shown.lock();
        for (family, field) in &self.gauges {
            for (labels, target) in current.iter().zip(targets) {
                family.get_or_create(labels).set(field(target).cast_signed());
            }
            for removed in shown.iter().filter(|labels| !current.contains(labels)) {
                family.remove(removed);
            }
        }
        *shown = current;
    }
}
