//! What `/metrics` shows is what docs/reference/metrics.md lists, and alerts and dashboard use nothing else.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use crate::{
    harness::{Role, Server, eventually},
    http::get,
    s3_client::{Caller, s3},
};

/// A master judges the cluster twice a second; the rest is for a busy machine.
const LIMIT: Duration = Duration::from_secs(20);
/// Those parts of the document that have a table.
const HEADINGS: [&str; 3] = ["Masters", "Volume servers", "S3"];

/// Names as queries have them, with their types.
type Metrics = BTreeSet<(String, String)>;

fn exposed(url: &str) -> Metrics {
    let text = get(&format!("{url}/metrics")).text();
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let metrics = types.map(|(name, kind)| {
        let end = if kind == "counter" { "_total" } else { "" };
        (format!("{name}{end}"), kind.to_owned())
    });
    metrics.collect()
}

/// The table below a heading.
fn documented(heading: &str) -> Metrics {
    let text = repository_file("docs/reference/metrics.md");
    let start = format!("{heading}\n");
    let section = text.split("\n## ").find(|section| section.starts_with(&start));
    let section =
        section.unwrap_or_else(|| panic!("docs/reference/metrics.md has no heading {heading}"));
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let metrics = rows.map(|(name, rest)| {
        let kind = rest.split(' ').next().unwrap_or_default();
        (name.to_owned(), kind.to_owned())
    });
    metrics.collect()
}

fn repository_file(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[track_caller]
fn assert_documented(exposed: &Metrics, heading: &str) {
    let documented = documented(heading);
    let undocumented: Vec<_> = exposed.difference(&documented).collect();
    let gone: Vec<_> = documented.difference(exposed).collect();
    assert!(
        undocumented.is_empty() && gone.is_empty(),
        "docs/reference/metrics.md, {heading}: it lacks {undocumented:?}, and no server shows {gone:?}"
    );
}

#[test]
fn every_metric_is_documented_and_every_documented_one_is_there() {
    let master = Server::builder().role(Role::Master).start();
    // There are findings once something was found: here, that no volume server is connected.
    let findings = ("dulse_health_findings".to_owned(), "gauge".to_owned());
    let of_master = eventually("a master without volume servers finds that", LIMIT, || {
        Some(exposed(&master.master_url())).filter(|metrics| metrics.contains(&findings))
    });
    assert_documented(&of_master, "Masters");

    let volume_server = master.volume_server().start();
    let of_volume_server = exposed(&volume_server.volume_url());
    assert_documented(&of_volume_server, "Volume servers");

    let server = Server::builder().flag("--s3-gc-grace=2s").flag("--s3-website=0").start();
    let others = &of_master | &of_volume_server;
    // A bucket's or a target's series exist only while it does.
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
    let has_all =
        |metrics: &Metrics| late.iter().all(|name| metrics.iter().any(|it| it.0 == *name));
    let of_server = eventually("the bucket's metrics", LIMIT, || {
        Some(exposed(&server.master_url())).filter(has_all)
    });
    assert_documented(&(&of_server - &others), "S3");
}

#[test]
fn alerts_and_dashboard_use_metrics_that_there_are() {
    let documented: Metrics = HEADINGS.into_iter().flat_map(documented).collect();
    let names: BTreeSet<String> = documented.into_iter().flat_map(names_in_queries).collect();
    for path in ["scripts/deploy/alerts.yml", "scripts/deploy/grafana.json"] {
        let text = repository_file(path);
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let used: BTreeSet<&str> = words.filter(|word| word.starts_with("dulse_")).collect();
        assert!(!used.is_empty(), "{path} uses no metrics");
        let unknown: Vec<&str> = used.into_iter().filter(|name| !names.contains(*name)).collect();
        assert!(unknown.is_empty(), "{path}: there are no metrics {unknown:?}");
    }
}

fn names_in_queries((name, kind): (String, String)) -> Vec<String> {
    if kind != "histogram" {
        return vec![name];
    }
    ["bucket", "sum", "count"].iter().map(|part| format!("{name}_{part}")).collect()
}
