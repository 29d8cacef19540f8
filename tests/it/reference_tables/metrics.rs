//! Generates the tables of `docs/reference/metrics.md` from the `/metrics` of running servers, and
//! checks that the alerts and the dashboard use no other metric.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};

use super::page::{Page, markdown, repository_file};
use crate::{
    harness::{Role, Server, eventually},
    http::get,
    s3_client::{Caller, s3},
};

const PATH: &str = "docs/reference/metrics.md";
/// A master evaluates the cluster's health twice a second. The rest is for a busy machine.
const LIMIT: Duration = Duration::from_secs(20);

/// Metrics by the names that they have in queries.
type Metrics = BTreeMap<String, Metric>;

struct Metric {
    kind: String,
    help: String,
}

pub(super) fn page() -> Page {
    let master = Server::builder().role(Role::Master).start();
    // The first finding is that no volume server is connected.
    let of_master = scrape_with(&master.master_url(), &["dulse_health_findings"]);
    let volume_server = master.volume_server().start();
    let of_volume_server = scrape(&volume_server.volume_url());
    let mut of_gateway = scrape_server_with_s3_in_use();
    of_gateway
        .retain(|name, _| !of_master.contains_key(name) && !of_volume_server.contains_key(name));

    let mut page = Page::read(PATH);
    for (heading, metrics) in
        [("Masters", of_master), ("Volume servers", of_volume_server), ("S3", of_gateway)]
    {
        let rows = metrics
            .into_iter()
            .map(|(name, Metric { kind, help })| vec![format!("`{name}`"), kind, markdown(&help)]);
        page.set_table(heading, &["Name", "Type", "Meaning"], &rows.collect::<Vec<_>>());
    }
    page
}

/// Starts a server with every optional port, a bucket and both kinds of target, because their
/// metrics exist only while they do.
fn scrape_server_with_s3_in_use() -> Metrics {
    let ports = Server::builder().flag("--s3-website=0").flag("--s3-console=0");
    let server = ports.flag("--s3-gc-grace=2s").flag("--s3-bucket-metrics").start();
    Caller::of(&server).put("/bucket", Vec::new());
    assert!(s3(&server, &["set-quota", "bucket", "--size=1", "--versions=1"]).0);
    assert!(s3(&server, &["target", "add", "unused", "--webhook=http://hook.invalid/"]).0);
    let secret = tempfile::NamedTempFile::new().unwrap();
    fs::write(&secret, "unused").unwrap();
    let add = "target add offsite --s3=http://store.invalid --bucket=bucket --access-key=unused";
    let add = format!("{add} --secret-key-file={}", secret.path().display());
    assert!(s3(&server, &add.split(' ').collect::<Vec<_>>()).0);
    let late = [
        "dulse_s3_replication_paused",
        "dulse_s3_replication_failures_total",
        "dulse_s3_bucket_quota_versions",
        "dulse_s3_event_target_paused",
        "dulse_s3_event_failures_total",
    ];
    scrape_with(&server.master_url(), &late)
}

/// Scrapes `url` once it has all the metrics in `names`.
fn scrape_with(url: &str, names: &[&str]) -> Metrics {
    let has_all = |metrics: &Metrics| names.iter().all(|name| metrics.contains_key(*name));
    eventually(&format!("{url} has {names:?}"), LIMIT, || Some(scrape(url)).filter(has_all))
}

fn scrape(url: &str) -> Metrics {
    let text = get(&format!("{url}/metrics")).text();
    let families = text.split("# HELP ").skip(1).map(|family| {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        // A table cannot take the labels from the samples, because a metric may have none yet.
        for label in lines.flat_map(labels_of).filter(|label| *label != "le") {
            assert!(help.contains(&format!("`{label}`")), "the help of {name} must name `{label}`");
        }
        let suffix = if kind == "counter" { "_total" } else { "" };
        (format!("{name}{suffix}"), Metric { kind: kind.to_owned(), help: help.to_owned() })
    });
    families.collect()
}

/// The label names of a sample such as `dulse_trash_bytes{dir="/data"} 0`.
fn labels_of(sample: &str) -> impl Iterator<Item = &str> {
    let before_values = sample.split('"').filter_map(|part| part.strip_suffix('='));
    before_values.filter_map(|part| part.rsplit(['{', ',']).next())
}

#[test]
fn alerts_and_dashboard_use_only_documented_metrics() {
    let page = repository_file(PATH);
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let names: BTreeSet<String> = rows.flat_map(|(name, rest)| series_of(name, rest)).collect();
    for path in ["scripts/deploy/alerts.yml", "scripts/deploy/grafana.json"] {
        let text = repository_file(path);
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let used: BTreeSet<&str> = words.filter(|word| word.starts_with("dulse_")).collect();
        assert!(!used.is_empty(), "{path} uses no metrics");
        let unknown: Vec<&str> = used.into_iter().filter(|name| !names.contains(*name)).collect();
        assert!(unknown.is_empty(), "{path}: there are no metrics {unknown:?}");
    }
}

/// The names of a metric's series. `row` is its table row, from the type on.
fn series_of(name: &str, row: &str) -> Vec<String> {
    if !row.starts_with("histogram") {
        return vec![name.to_owned()];
    }
    ["bucket", "sum", "count"].iter().map(|part| format!("{name}_{part}")).collect()
}
