//! `dulse benchmark` against real servers: what it reports, what it leaves behind, and what it rejects.

use std::{fs, process::Output, time::Duration};

use axum::{
    Router,
    http::{Method, StatusCode},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::{
    harness::{Process, Server, dulse, eventually, free_port, run},
    http::{get, runtime},
    needles::Needles,
    s3_client::{Caller, elements, s3},
};

const LIMIT: Duration = Duration::from_secs(30);

/// Runs the command with a master's address; `flags` are separated by spaces.
fn benchmark(master: &str, flags: &str) -> Output {
    let scratch = tempfile::tempdir().unwrap();
    let mut command = dulse();
    command.args(["benchmark", "--master", master]).args(flags.split_whitespace());
    run(command.current_dir(&scratch).env_remove("AWS_SECRET_ACCESS_KEY"))
}

/// The JSON report of a successful run.
#[track_caller]
fn report(server: &Server, flags: &str) -> Value {
    let output = benchmark(&server.master_address(), &format!("--json {flags}"));
    assert!(output.status.success(), "{}", stderr(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Starts a run that would write for an hour, and waits until it has stored some objects.
fn start_long_run(server: &Server, flags: &str) -> Process {
    let scratch = tempfile::tempdir().unwrap();
    let prefix = ["env", "-C", scratch.path().to_str().unwrap()].map(str::to_owned).to_vec();
    let args =
        format!("benchmark --json --duration=1h --master={} {flags}", server.master_address());
    let args = args.split_whitespace().map(str::to_owned).collect();
    let mut process = Process::new(scratch, args).run_by(prefix);
    let before = live_needles(server);
    process.spawn();
    eventually("the first writes", LIMIT, || (live_needles(server) > before + 20).then_some(()));
    process
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// The name, requests and errors of each phase.
fn counts(report: &Value) -> Value {
    let phases = report["phases"].as_array().unwrap().iter();
    phases.map(|phase| json!([phase["name"], phase["requests"], phase["errors"]])).collect()
}

fn all_phases(count: u64) -> Value {
    json!([["write", count, 0], ["read", count, 0], ["delete", count, 0]])
}

fn volumes(server: &Server) -> Vec<Value> {
    let status = get(&format!("{}/status", server.volume_url())).json();
    status["Volumes"].as_array().cloned().unwrap_or_default()
}

fn live_needles(server: &Server) -> u64 {
    let live = |volume: &Value| {
        volume["FileCount"].as_u64().unwrap() - volume["DeleteCount"].as_u64().unwrap()
    };
    volumes(server).iter().map(live).sum()
}

fn buckets(caller: &Caller) -> Vec<String> {
    elements(&caller.get("/").text(), "Name")
}

/// Serves S3 requests with `respond`, and returns the flags that direct a run to it.
fn mock_gateway(
    scratch: &tempfile::TempDir,
    respond: fn(Method) -> (StatusCode, String),
) -> String {
    let listener = runtime().block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    let handler = move |method: Method, _body: axum::body::Bytes| async move { respond(method) };
    let router = Router::new().fallback(handler);
    runtime().spawn(async { axum::serve(listener, router).await.unwrap() });
    format!("--s3 --endpoint=http://{address} {}", key_flags(scratch, "key", "secret"))
}

fn key_flags(scratch: &tempfile::TempDir, access_key: &str, secret_key: &str) -> String {
    let file = scratch.path().join("secret");
    fs::write(&file, format!("{secret_key}\n")).unwrap();
    format!("--access-key={access_key} --secret-key-file={}", file.display())
}

/// An address on which nothing listens.
fn no_master() -> String {
    format!("127.0.0.1:{}.{}", free_port(), free_port())
}

#[test]
#[ignore = "scenario"]
fn scenario_the_fid_api_is_measured_and_only_existing_data_remains() {
    let server = Server::builder().start();
    let mut existing = Needles::default();
    existing.put(&server, b"the only copy");
    let volumes_before = volumes(&server).len();

    let report = report(&server, "--count=50 --size=2KiB --concurrency=4");
    assert_eq!(counts(&report), all_phases(50));
    assert_eq!((&report["api"], &report["size_bytes"]), (&json!("fid"), &json!(2048)));
    let read = &report["phases"][1];
    let latencies = ["min", "p50", "p90", "p99", "p99_9", "max"]
        .map(|name| read["latency_ms"][name].as_f64().unwrap());
    assert!(latencies[0] > 0.0 && latencies.is_sorted(), "{read}");
    let bytes = read["bytes_per_second"].as_f64().unwrap() * read["seconds"].as_f64().unwrap();
    assert_eq!(bytes.round(), 50.0 * 2048.0);

    let output = benchmark(&server.master_address(), "--duration=300ms");
    let table = String::from_utf8_lossy(&output.stdout);
    let rows: Vec<Vec<&str>> =
        table.lines().skip(2).map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[0].join(" "), "PHASE REQUESTS ERRORS REQ/S MB/S MIN P50 P90 P99 P99.9 MAX");
    assert_eq!([rows[1][0], rows[2][0], rows[3][0]], ["write", "read", "delete"]);
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(0), ""));

    assert_eq!((live_needles(&server), volumes(&server).len()), (1, volumes_before));
    existing.assert_kept(&server);
}

#[test]
fn s3_is_measured_and_only_existing_buckets_remain() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/photos", Vec::new());
    caller.put("/photos/0", b"the only copy".to_vec());

    let report = report(&server, "--s3 --count=20 --size=100KiB");
    assert_eq!((counts(&report), &report["api"]), (all_phases(20), &json!("s3")));

    assert_eq!(buckets(&caller), ["photos"]);
    assert_eq!(caller.get("/photos/0").body, b"the only copy");
}

#[test]
fn an_explicit_endpoint_and_key_need_no_master_and_a_wrong_secret_is_reported() {
    let server = Server::builder().start();
    let scratch = tempfile::tempdir().unwrap();
    let caller = Caller::new(
        &server,
        &serde_json::from_str(&s3(&server, &["key", "add", "--json"]).1).unwrap(),
    );
    eventually("the key works", LIMIT, || (caller.get("/").status == 200).then_some(()));
    let with_secret = |secret| {
        let keys = key_flags(&scratch, &caller.access_key, secret);
        benchmark(&no_master(), &format!("--s3 --count=5 --endpoint={} {keys}", server.s3_url()))
    };

    let output = with_secret(&caller.secret_key);
    assert!(output.status.success(), "{output:?}");
    let output = with_secret("wrong");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("SignatureDoesNotMatch"), "{output:?}");
    assert!(!stderr(&output).contains("remain"), "{output:?}");
    assert_eq!(buckets(&caller), [""; 0]);
}

#[test]
fn collection_and_replication_are_honoured_or_the_run_fails() {
    let server = Server::builder().start();
    let output = benchmark(&server.master_address(), "--count=5 --replication=010");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("010") && volumes(&server).is_empty(), "{output:?}");

    let second = server.volume_server().start();
    let kept = report(&server, "--count=5 --collection=trial --replication=001 --keep");
    assert_eq!(kept["remaining"]["objects"], 5);
    assert_eq!((live_needles(&server), live_needles(&second)), (5, 5));
    assert!(volumes(&second).iter().all(|volume| volume["Collection"] == "trial"));
}

#[test]
fn kept_objects_can_be_found_and_deleted() {
    let server = Server::builder().start();
    let scratch = tempfile::tempdir().unwrap();
    let command = |args: &[&str]| {
        run(dulse().args(args).env("DULSE_MASTER", server.master_address()).current_dir(&scratch))
    };
    let kept = command(&["benchmark", "--count=7", "--keep"]);
    let note = stderr(&kept);
    let (_, file) = note.trim().split_once("xargs dulse delete < ").unwrap();
    assert_eq!((kept.status.code(), live_needles(&server)), (Some(0), 7));
    let fids = fs::read_to_string(scratch.path().join(file)).unwrap();
    let deleted = command(&["delete"].into_iter().chain(fids.lines()).collect::<Vec<_>>());
    assert_eq!((deleted.status.code(), live_needles(&server)), (Some(0), 0));

    let kept = report(&server, "--s3 --count=7 --keep");
    assert_eq!(counts(&kept), json!([["write", 7, 0], ["read", 7, 0]]));
    let bucket = kept["remaining"]["bucket"].as_str().unwrap();
    let listing = Caller::of(&server).get(&format!("/{bucket}")).text();
    assert_eq!(elements(&listing, "Size"), ["1024"; 7]);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_interrupted_run_deletes_what_it_wrote() {
    let server = Server::builder().start();
    let interrupt = |flags| {
        let mut process = start_long_run(&server, flags);
        process.signal(Signal::INT);
        assert_eq!(process.wait_for_exit().code(), Some(130));
        let report: Value = serde_json::from_str(&process.stdout()).unwrap();
        let written = &report["phases"][0]["requests"];
        assert_eq!(counts(&report), json!([["write", written, 0], ["delete", written, 0]]));
        assert_eq!((&report["interrupted"], &report["remaining"]), (&json!(true), &Value::Null));
    };
    interrupt("");
    assert_eq!(live_needles(&server), 0);
    interrupt("--s3");
    assert_eq!(buckets(&Caller::of(&server)), [""; 0]);
}

#[test]
fn a_second_signal_stops_at_once_and_lists_every_fid_that_remains() {
    let server = Server::builder().start();
    let mut process = start_long_run(&server, "");
    server.signal(Signal::STOP);
    process.signal(Signal::INT);
    eventually("the notice", LIMIT, || process.stderr().contains("Ctrl-C again").then_some(()));
    process.signal(Signal::INT);
    assert_eq!(process.wait_for_exit().code(), Some(130));
    server.signal(Signal::CONT);

    assert!(process.stderr().contains("the clean-up is incomplete"), "{}", process.stderr());
    let report: Value = serde_json::from_str(&process.stdout()).unwrap();
    let listed = report["remaining"]["objects"].as_u64().unwrap();
    assert!((21..=listed).contains(&live_needles(&server)), "{report}");
}

#[test]
fn a_cluster_that_dies_ends_the_run_with_the_first_error_and_what_remains() {
    let mut server = Server::builder().start();
    let mut process = start_long_run(&server, "--s3");
    server.kill9();
    assert_eq!(process.wait_for_exit().code(), Some(1));
    let report: Value = serde_json::from_str(&process.stdout()).unwrap();
    let bucket = report["remaining"]["bucket"].as_str().unwrap();
    let stderr = process.stderr();
    assert!(stderr.contains(&format!("remain in the bucket {bucket}")), "{stderr}");
    assert!(stderr.contains("error: cannot write an object: "), "{stderr}");
}

#[test]
fn wrong_bytes_fail_the_run() {
    let scratch = tempfile::tempdir().unwrap();
    let flags = mock_gateway(&scratch, |method| match method {
        Method::GET => (StatusCode::OK, "x".repeat(1024)),
        _ => (StatusCode::OK, String::new()),
    });
    let output = benchmark(&no_master(), &format!("--json --count=3 {flags}"));
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("content mismatch at byte"), "{output:?}");
    let report = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(counts(&report), json!([["write", 3, 0], ["read", 3, 3], ["delete", 3, 0]]));
}

#[test]
fn tls_and_tokens_work() {
    let scratch = tempfile::tempdir().unwrap();
    let file = |flag: &str, text: String| {
        let path = scratch.path().join(flag);
        fs::write(&path, text).unwrap();
        format!("--{flag}={}", path.display())
    };
    let pem = |label: &str, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
    };
    let signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let ca = file("tls-ca-file", pem("CERTIFICATE", signed.cert.der()));
    let server = Server::builder()
        .flag(&ca)
        .flag(file("tls-cert-file", pem("CERTIFICATE", signed.cert.der())))
        .flag(file("tls-key-file", pem("PRIVATE KEY", signed.signing_key.serialized_der())))
        .flag(file("jwt-signing-key-file", "write".to_owned()))
        .flag(file("jwt-read-signing-key-file", "read".to_owned()))
        .start();
    for api in ["", "--s3"] {
        let report = report(&server, &format!("--count=5 --concurrency=2 {ca} {api}"));
        assert_eq!(counts(&report), all_phases(5), "{api}");
    }
}

#[test]
fn an_unreachable_cluster_fails_with_advice() {
    let scratch = tempfile::tempdir().unwrap();
    let keys = key_flags(&scratch, "key", "secret");
    let gateway = format!("--s3 --endpoint=http://127.0.0.1:{} {keys}", free_port());
    for (flags, advice) in [("", "--master"), ("--s3", "--master"), (&gateway, "--endpoint")] {
        let output = benchmark(&no_master(), flags);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let message = stderr(&output);
        assert!(message.contains(advice) && message.lines().count() == 1, "{message}");
        assert!(output.stdout.is_empty(), "{output:?}");
    }
}

#[test]
fn invalid_input_is_rejected_before_any_request() {
    for (flags, message) in [
        ("--size=0", "greater than 0"),
        ("--size=big", "invalid size"),
        ("--size=33MiB", "at most 32 MB for the fid API"),
        ("--s3 --size=1025MiB", "1 GB with --s3"),
        ("--count=0", "1..=10000000"),
        ("--count=10000001", "1..=10000000"),
        ("--concurrency=0", "1..=1024"),
        ("--concurrency=1025", "1..=1024"),
        ("--duration=0", "at most 1h"),
        ("--duration=61m", "at most 1h"),
        ("--duration=1s --count=1", "cannot be used with"),
        ("--replication=9", "--replication"),
        ("--collection=s3", "pass --s3"),
        ("--s3 --replication=001", "cannot be used with"),
        ("--s3 --collection=a", "cannot be used with"),
        ("--endpoint=http://127.0.0.1:1", "--s3"),
        ("--endpoint=http://127.0.0.1:1 --collection=a", "cannot be used with"),
        ("--access-key=a", "--s3"),
        ("--s3 --secret-key-file=a", "--access-key"),
        ("--s3 --access-key=a", "AWS_SECRET_ACCESS_KEY"),
        ("--s3 --access-key=a --secret-key-file=missing", "cannot read missing"),
        ("--s3 --endpoint=http://127.0.0.1:1/bucket", "without a path"),
        ("--s3 --endpoint=https://127.0.0.1:1", "--tls-ca-file"),
    ] {
        let output = benchmark(&no_master(), flags);
        assert_eq!(output.status.code(), Some(2), "{flags}: {output:?}");
        assert!(stderr(&output).contains(message), "{flags}: {output:?}");
    }
}
