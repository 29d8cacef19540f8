//! Collects routes, JSON fields and metrics from a running cluster.
//!
//! The same scenario runs against released binaries, so a request that fails adds no names instead of
//! panicking. Add new routes and `--json` commands to the lists here.

use std::{fs, thread::sleep, time::Duration};

use reqwest::Method;
use serde_json::{Deserializer, Value};
use tempfile::TempDir;

use super::snapshot::Names;
use crate::{
    harness::{Server, dulse, eventually, free_port, run},
    http::{get, send},
    needles::Needles,
};

const TIMEOUT: Duration = Duration::from_secs(30);
/// The master updates its gauges twice a second.
const GAUGE_DELAY: Duration = Duration::from_secs(1);
/// The limit on scrapes that wait for bucket usage, which is refreshed far less often than gauges.
const MAX_SCRAPES: usize = 90;

const COMMON_REQUESTS: &[&str] = &[
    "GET /",
    "GET /ui",
    "GET /ui/",
    "GET /ui/index.html",
    "GET /ui/style.css",
    "GET /ui/status.json",
    "GET /ui/history.json",
    "GET /healthz",
    "GET /readyz",
    "GET /metrics",
    "GET /{fid}",
    "HEAD /{fid}",
];
const MASTER_REQUESTS: &[&str] = &[
    "GET /cluster/collections",
    "GET /cluster/erasure-coding",
    "GET /cluster/events",
    "GET /cluster/health",
    "GET /cluster/healthz",
    "GET /cluster/status",
    "GET /cluster/volumes/{volume}",
    "GET /dir/assign",
    "POST /dir/assign",
    "POST /dir/assign?maxSize=1MB&type=image/*&expires=5m",
    "GET /dir/lookup?volumeId={volume}",
    "POST /dir/lookup?fileId={fid}",
    "GET /dir/status",
    "GET /openapi.json",
    "GET /openapi-volume.json",
    "POST /submit",
    "GET /ui/events",
    "GET /ui/fids",
    "GET /ui/files",
    "GET /ui/s3",
    "GET /ui/volumes",
    "GET /vol/status",
    "GET /vol/vacuum",
    "GET /vol/grow?count=1&collection=grown",
    "GET /collection/info?collection=grown",
    "GET /col/delete?collection=grown",
];
const VOLUME_REQUESTS: &[&str] = &[
    "GET /status",
    "GET /startupz",
    "GET /{fid}.txt",
    "GET /{volume}/{needle}/name.txt",
    "OPTIONS /{fid}",
    "DELETE /{fid}",
    "PUT /{fid}",
    "POST /{fid}",
];
const S3_REQUESTS: &[&str] = &[
    "GET /healthz",
    "GET /readyz",
    "GET /minio/health/live",
    "GET /minio/health/ready",
    "GET /minio/health/cluster",
    "GET /minio/health/cluster/read",
];
/// The commands to run, each with `--json`.
const COMMANDS: &[&str] = &[
    "put {scratch}/file",
    "lookup {fid}",
    "lookup {volume}",
    "cluster events",
    "cluster masters list",
    "cluster finalize-upgrade",
    "cluster recover --dry-run --from={server}",
    "backup verify {scratch}/backup",
    "volume scrub",
    "ls",
    "delete {fid}",
    "ls --deleted",
    "undelete {fid} --dry-run",
    "volume vacuum --volume={volume} --garbage-threshold=0",
    "restore {fid} --from={scratch}/backup --dry-run",
    "s3 key add --bucket=photos",
    "s3 key list",
    "benchmark --count=1",
    "benchmark --count=1 --s3 --keep",
];
/// A file that the volume server cannot open, which fills the fields that report problems.
const INVALID_VOLUME: (&str, &str) = ("900.dat", "this is not a volume file");

struct Scenario {
    server: Server,
    scratch: TempDir,
    fid: String,
    names: Names,
}

pub(super) fn names(command_line: &Names, expected: &Names) -> Names {
    let mut scenario = Scenario::start(command_line);
    scenario.probe_healthy_cluster();
    if command_line.contains("command dulse s3") {
        scenario.requests("s3", &scenario.server.s3_url(), S3_REQUESTS);
    }
    scenario.probe_degraded_cluster(expected);
    scenario.server.terminate();
    scenario.command("check {dir}");
    scenario.names
}

impl Scenario {
    fn start(command_line: &Names) -> Self {
        let mut builder = Server::builder()
            .default_ports()
            .flag("--s3-bucket-metrics")
            .flag("--volume-size-limit=32MB")
            .flag("--max-volumes=40")
            .env("DULSE_TRUSTED_CLIENTS", "127.0.0.1")
            .env("DULSE_S3_BUCKET_METRICS", "true");
        for port in ["master", "master-cluster", "volume", "volume-cluster", "s3"] {
            if command_line.contains(&format!("flag dulse server --{port}-port")) {
                builder = builder.flag(format!("--{port}-port={}", free_port()));
            }
        }
        let server = builder.start();
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join("file"), "content").unwrap();
        let fid = Needles::default().put(&server, b"content").fid;
        Self { server, scratch, fid, names: Names::new() }
    }

    fn probe_healthy_cluster(&mut self) {
        let master = self.server.master_url();
        let volume = self.server.volume_url();
        self.requests("master", &master, &[COMMON_REQUESTS, MASTER_REQUESTS].concat());
        self.requests("volume", &volume, &[COMMON_REQUESTS, VOLUME_REQUESTS].concat());
        self.stdout_of("backup create {scratch}/backup");
        for command in COMMANDS {
            self.command(command);
        }
        let invalid_id = get(&format!("{master}/dir/lookup?volumeId=invalid"));
        self.add_json("master lookup-error", &invalid_id.body);
        let deleted_twice =
            send(Method::DELETE, &format!("{volume}/{}", self.fid), &[], Vec::new());
        self.add_json("volume delete-error", &deleted_twice.body);
    }

    /// Adds a volume server with an invalid volume file, then kills it.
    fn probe_degraded_cluster(&mut self, expected: &Names) {
        let dir = self.scratch.path().join("second");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join(INVALID_VOLUME.0), INVALID_VOLUME.1).unwrap();
        let mut second = self.server.volume_server().dir(dir).start();
        self.requests("volume", &second.volume_url(), &["GET /status", "GET /ui/status.json"]);
        self.probe_status();
        for _ in 0..MAX_SCRAPES {
            sleep(GAUGE_DELAY);
            self.scrape_metrics();
            if !expected.difference(&self.names).any(|name| name.starts_with("metric ")) {
                break;
            }
        }
        second.kill9();
        let health = format!("{}/cluster/health", self.server.master_url());
        eventually("the master reports the killed server", TIMEOUT, || {
            get(&health).text().contains(r#""state":"gone""#).then_some(())
        });
        self.probe_status();
        self.command("check {scratch}/second");
    }

    fn probe_status(&mut self) {
        self.requests(
            "master",
            &self.server.master_url(),
            &["GET /cluster/health", "GET /ui/status.json"],
        );
        self.command("status");
    }

    fn expand(&self, template: &str) -> String {
        let (volume, needle) = self.fid.split_once(',').unwrap();
        template
            .replace("{fid}", &self.fid)
            .replace("{volume}", volume)
            .replace("{needle}", needle)
            .replace("{server}", &self.server.volume_address())
            .replace("{dir}", self.server.dir().to_str().unwrap())
            .replace("{scratch}", self.scratch.path().to_str().unwrap())
    }

    fn requests(&mut self, role: &str, base_url: &str, requests: &[&str]) {
        const FORM: &str = "--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.txt\"\r\n\
                            Content-Type: text/x-test\r\n\r\ncontent\r\n--b--\r\n";
        for request in requests {
            let (method, target) = request.split_once(' ').unwrap();
            let url = format!("{base_url}{}", self.expand(target));
            let (headers, body): (&[_], _) = match *request {
                "POST /submit" | "POST /{fid}" => {
                    (&[("content-type", "multipart/form-data; boundary=b")], FORM)
                }
                "PUT /{fid}" => (&[], "content"),
                _ => (&[], ""),
            };
            let response = send(method.parse().unwrap(), &url, headers, body.into());
            if response.status < 400 {
                let route = format!("{role} {}", request.split('?').next().unwrap());
                self.names.insert(format!("route {route} {}", response.status));
                // The graphs' samples depend on how long the server has been running.
                if target != "/ui/history.json" && !target.starts_with("/openapi") {
                    self.add_json(&route, &response.body);
                }
            }
        }
    }

    fn stdout_of(&self, command: &str) -> Vec<u8> {
        let args = command.split(' ').map(|word| self.expand(word));
        run(dulse().args(args).env("DULSE_MASTER", self.server.master_address())).stdout
    }

    fn command(&mut self, command: &str) {
        let name: Vec<&str> =
            command.split(' ').take_while(|word| !word.starts_with(['-', '{'])).collect();
        let output = self.stdout_of(&format!("{command} --json"));
        self.add_json(&format!("dulse {}", name.join(" ")), &output);
    }

    fn add_json(&mut self, origin: &str, text: &[u8]) {
        for value in Deserializer::from_slice(text).into_iter().map_while(Result::ok) {
            add_fields(&format!("json {origin} "), &value, &mut self.names);
        }
    }

    /// Records each metric with its type, and the names of its labels.
    fn scrape_metrics(&mut self) {
        for line in get(&format!("{}/metrics", self.server.master_url())).text().lines() {
            if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
                self.names.insert(format!("metric {name_and_type}"));
            } else if let Some((name, labels)) = line.split_once('{')
                && !line.starts_with('#')
            {
                let labels = labels.split("\",").filter_map(|label| label.split_once('='));
                let labels = labels.filter(|(label, _)| *label != "le");
                self.names.extend(labels.map(|(label, _)| format!("metric {name} label {label}")));
            }
        }
    }
}

/// Records the path and type of every value.
fn add_fields(path: &str, value: &Value, names: &mut Names) {
    let kind = match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                // These keys are data: volume states and server addresses.
                let key = if path.ends_with(" .volumes") || key.contains(':') { "*" } else { key };
                add_fields(&format!("{path}.{key}"), value, names);
            }
            "object"
        }
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, names);
            }
            "array"
        }
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
    };
    // The type of the root and of an array's items shows in the paths below them.
    let is_implied = path.ends_with(' ') || (path.ends_with(']') && value.is_object());
    if !is_implied {
        names.insert(format!("{path}: {kind}"));
    }
}
