//! Metrics in the Prometheus text format: the registries of a process, and each listener's request histograms.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
};

use axum::response::{IntoResponse, Response};
use http::{Method, StatusCode, header};
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric, text::encode},
    metrics::{MetricType, family::Family, gauge::ConstGauge, histogram::Histogram},
    registry::{Metric, Registry},
};

/// A registry of the process's metrics, all named `dulse_…`. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Arc<Mutex<Registry>>,
    /// Every registry of the process, this one included.
    all: Arc<Mutex<Vec<Weak<Mutex<Registry>>>>>,
}

/// Upper bounds, in seconds, of the buckets of every latency histogram.
pub const LATENCY_BUCKETS: [f64; 12] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10.0];

impl Default for Metrics {
    fn default() -> Self {
        let registry = Arc::new(Mutex::new(Registry::with_prefix("dulse")));
        Self { all: Arc::new(Mutex::new(vec![Arc::downgrade(&registry)])), registry }
    }
}

impl Metrics {
    /// Creates a registry whose series all have this label, for one of several instances of a role.
    /// It is exported with the others until its last clone is dropped.
    pub fn labelled(&self, label: &'static str, value: &str) -> Self {
        let labels = [(label.into(), value.to_owned().into())].into_iter();
        let registry = Arc::new(Mutex::new(Registry::with_prefix_and_labels("dulse", labels)));
        let mut all = self.all.lock();
        all.retain(|registry| registry.strong_count() > 0);
        all.push(Arc::downgrade(&registry));
        Self { registry, all: self.all.clone() }
    }

    /// Stops exporting this registry, even if clones remain.
    pub fn withdraw(&self) {
        self.all.lock().retain(|registry| registry.as_ptr() != Arc::as_ptr(&self.registry));
    }

    pub fn register(&self, add: impl FnOnce(&mut Registry)) {
        add(&mut self.registry.lock());
    }

    /// Registers a metric and returns it.
    pub fn add<M: Metric + Clone>(&self, name: &str, help: &str, metric: M) -> M {
        self.register(|registry| registry.register(name, help, metric.clone()));
        metric
    }

    /// Adds the metrics that `encode` computes for each scrape.
    pub fn compute(
        &self,
        encode: impl Fn(&mut DescriptorEncoder) -> fmt::Result + Send + Sync + 'static,
    ) {
        self.register(|registry| registry.register_collector(Box::new(Computed(encode))));
    }

    /// Encodes the metrics of all registries in the Prometheus text format.
    pub fn encode(&self) -> String {
        let all: Vec<_> = self.all.lock().iter().filter_map(Weak::upgrade).collect();
        let encode_one = |registry: &Arc<Mutex<Registry>>| {
            let mut text = String::new();
            // Writing into a String cannot fail.
            let _ = encode(&mut text, &registry.lock());
            text
        };
        match all.as_slice() {
            [only] => encode_one(only),
            several => merge_families(&several.iter().map(encode_one).collect::<String>()),
        }
    }

    pub fn response(&self) -> Response {
        let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
        ([(header::CONTENT_TYPE, kind)], self.encode()).into_response()
    }
}

struct Computed<F>(F);

impl<F> fmt::Debug for Computed<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Computed")
    }
}

impl<F: Fn(&mut DescriptorEncoder) -> fmt::Result + Send + Sync + 'static> Collector
    for Computed<F>
{
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        (self.0)(&mut encoder)
    }
}

/// Merges the metric families that occur in several registries, because the format allows only one
/// description of a family, followed by all of its samples.
fn merge_families(text: &str) -> String {
    let mut families: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut family = "";
    for line in text.lines().filter(|line| *line != "# EOF") {
        let described = line.strip_prefix("# ").and_then(|rest| rest.split(' ').nth(1));
        family = described.unwrap_or(family);
        let lines = families.entry(family).or_default();
        if described.is_none() || !lines.contains(&line) {
            lines.push(line);
        }
    }
    families.into_values().flatten().chain(["# EOF"]).flat_map(|line| [line, "\n"]).collect()
}

/// Encodes a gauge without labels.
pub fn encode_gauge(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    value: impl EncodeGaugeValue,
) -> fmt::Result {
    encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)
}

/// Encodes a gauge with one sample for each value of `label`.
pub fn encode_family<N: EncodeGaugeValue>(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    label: &'static str,
    values: impl IntoIterator<Item = (String, N)>,
) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (of, value) in values {
        ConstGauge::new(value).encode(metric.encode_family(&[(label, of.as_str())])?)?;
    }
    Ok(())
}

type RequestLabels = [(&'static str, String); 3];

/// Latency from request headers to response headers, by listener, method and status.
///
/// The histograms of common statuses are cached, so that most requests need no label lookup.
#[derive(Clone, Debug)]
pub struct RequestMetrics {
    listener: &'static str,
    family: Family<RequestLabels, Histogram>,
    usual: Arc<[[Histogram; USUAL_STATUSES.len()]; USUAL_VERBS.len()]>,
}

const USUAL_VERBS: [Method; 4] = [Method::GET, Method::HEAD, Method::PUT, Method::POST];
const USUAL_STATUSES: [u16; 4] = [200, 201, 206, 404];

impl RequestMetrics {
    /// Registers the histograms of one listener, such as `volume` or `master_cluster`.
    pub fn register(metrics: &Metrics, listener: &'static str) -> Self {
        let family: Family<RequestLabels, Histogram> =
            Family::new_with_constructor(|| Histogram::new(LATENCY_BUCKETS));
        metrics.register(|registry| {
            registry.sub_registry_with_prefix(listener).register(
                "request_seconds",
                "Latency until the response headers, by `listener`, `verb` and `code`",
                family.clone(),
            );
        });
        let usual = USUAL_VERBS.map(|verb| {
            USUAL_STATUSES
                .map(|status| family.get_or_create(&labels(listener, &verb, status)).clone())
        });
        Self { listener, family, usual: Arc::new(usual) }
    }

    pub fn observe(&self, verb: &Method, status: StatusCode, seconds: f64) {
        let verb_index = USUAL_VERBS.iter().position(|usual| usual == verb);
        let status_index = USUAL_STATUSES.iter().position(|usual| *usual == status.as_u16());
        if let (Some(verb), Some(status)) = (verb_index, status_index) {
            self.usual[verb][status].observe(seconds);
            return;
        }
        let labels = labels(self.listener, verb, status.as_u16());
        self.family.get_or_create(&labels).observe(seconds);
    }
}

fn labels(listener: &'static str, verb: &Method, status: u16) -> RequestLabels {
    // The client chooses the method, so unknown ones share a label to bound cardinality.
    let known = [Method::DELETE, Method::OPTIONS].iter().chain(&USUAL_VERBS).any(|k| k == verb);
    let verb = if known { verb.as_str() } else { "other" };
    [("listener", listener.to_owned()), ("verb", verb.to_owned()), ("code", status.to_string())]
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::gauge::Gauge;

    use super::*;

    #[test]
    fn roles_share_one_description_of_a_family_until_they_are_withdrawn() {
        let process = Metrics::default();
        let [a, b] = ["/a", "/\"b"].map(|disk| process.labelled("disk", disk));
        a.add("up", "Whether", Gauge::<i64>::default()).set(1);
        b.add("up", "Whether", Gauge::<i64>::default());
        let head = "# HELP dulse_up Whether.\n# TYPE dulse_up gauge\ndulse_up{disk=\"/a\"} 1\n";
        assert_eq!(b.encode(), format!("{head}dulse_up{{disk=\"/\\\"b\"}} 0\n# EOF\n"));
        b.withdraw();
        assert_eq!(process.encode(), format!("{head}# EOF\n"));
    }

    #[test]
    fn requests_are_counted_by_verb_and_code() {
        let metrics = Metrics::default();
        let requests = RequestMetrics::register(&metrics, "volume");
        requests.observe(&Method::GET, StatusCode::OK, 0.001);
        requests.observe(&Method::from_bytes(b"WEIRD").unwrap(), StatusCode::BAD_REQUEST, 0.1);
        let text = metrics.encode();
        let counted = |verb: &str, code: &str| {
            format!(
                "dulse_volume_request_seconds_count{{listener=\"volume\",verb=\"{verb}\",code=\"{code}\"}} 1"
            )
        };
        assert!(text.contains(&counted("GET", "200")), "{text}");
        assert!(text.contains(&counted("other", "400")), "{text}");
    }
}
