//! The metrics of event targets: gauges from the published status, and counters of this gateway's attempts.

use dulse_shared::{net::metrics::Metrics, wire::EventTargetStatus};
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};

use super::status::PAUSED;

/// Names of targets need no escaping.
type Labels = [(&'static str, String); 1];
type Field = fn(&EventTargetStatus) -> u64;

const GAUGES: [(&str, &str, Field); 5] = [
    ("s3_event_backlog", "Events that await delivery", |it| it.backlog),
    ("s3_event_max_backlog", "The backlog at which a queue is full", |it| it.max_backlog),
    ("s3_event_lag_seconds", "Age of the oldest queued event", |it| it.lag_secs),
    ("s3_event_drops", "Events dropped since the target was last resumed", |it| it.dropped),
    ("s3_event_target_paused", "Whether a target is paused", |it| (it.state == PAUSED).into()),
];

pub(crate) struct EventMetrics {
    gauges: [Family<Labels, Gauge>; GAUGES.len()],
    deliveries: Family<Labels, Counter>,
    failures: Family<Labels, Counter>,
    catalog_errors: Counter,
    /// The targets that have gauges.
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
        let counters = |name, help| metrics.add(name, help, Family::default());
        Self {
            gauges: GAUGES.map(|(name, help, _)| metrics.add(name, help, Family::default())),
            deliveries: counters("s3_event_deliveries", "Events that this gateway delivered"),
            failures: counters("s3_event_failures", "This gateway's failed attempts at delivery"),
            catalog_errors,
            shown: Mutex::default(),
        }
    }

    pub(super) fn counters_of(&self, name: &str) -> DeliveryCounters {
        DeliveryCounters {
            deliveries: self.deliveries.get_or_create(&labels_of(name)).clone(),
            failures: self.failures.get_or_create(&labels_of(name)).clone(),
            catalog_errors: self.catalog_errors.clone(),
        }
    }

    /// Updates series in place, so that no scrape misses one.
    pub(crate) fn show(&self, targets: &[EventTargetStatus]) {
        let current: Vec<Labels> = targets.iter().map(|target| labels_of(&target.name)).collect();
        let mut shown = self.shown.lock();
        for (family, (.., field)) in self.gauges.iter().zip(GAUGES) {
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
