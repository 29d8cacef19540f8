//! Lists, sizes, durations and booleans.

use crate::{
    harness::{Role, Server, dulse, free_port, run},
    http::get,
};

#[test]
fn sizes_durations_ratios_and_booleans_have_their_usual_spellings() {
    let flags = [
        "--volume-size-limit=1.5GB",
        "--min-free-space= 10Mi",
        "--max-volumes= 7",
        "--scrub-interval=1h30m",
        "--repair-delay=2 min",
        "--garbage-threshold=30%",
        "--large-volumes=yes",
    ];
    let server =
        flags.into_iter().fold(Server::builder(), |builder, flag| builder.flag(flag)).start();
    let status = get(&format!("{}/ui/status.json", server.volume_url())).json();
    assert_eq!(status["volume_size_limit_bytes"], 3 << 29);
    assert_eq!(status["dirs"][0]["min_free_bytes"], 10 << 20);
    assert_eq!(status["dirs"][0]["max_volumes"], 7);
}

#[test]
#[ignore = "scenario"]
fn scenario_lists_of_addresses_may_have_spaces() {
    let ports = [(); 3].map(|()| (free_port(), free_port()));
    let peers = ports.map(|(port, cluster)| format!("127.0.0.1:{port}.{cluster}")).join(", ");
    let mut masters = ports.map(|(port, cluster)| {
        let builder = Server::builder().role(Role::Master).env("DULSE_PEERS", &peers);
        builder.port("port", port).port("cluster-port", cluster).spawn()
    });
    masters.iter_mut().for_each(|master| master.await_ready());
    let output = run(dulse().args(["status", "--json", "--master", &peers]));
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(status["masters"].as_array().map(Vec::len), Some(3), "{status}");
}

#[test]
fn a_bare_small_size_and_a_short_replication_get_a_warning_from_every_source() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "volume-size-limit = 30000\ndefault-replication = 2").unwrap();
    let server = Server::builder()
        .flag(format!("--config={}", file.path().display()))
        .env("DULSE_MIN_FREE_SPACE", "10")
        .flag("--scrub-rate=20")
        .start();
    let log = server.stderr();
    for warning in [
        "--volume-size-limit 30000 has no unit, so it means 30000 bytes",
        "--default-replication 2 is read as 002, which keeps 3 copies",
        "--min-free-space 10 has no unit",
        "--scrub-rate 20 has no unit",
    ] {
        assert!(log.contains(warning), "{warning}: {log}");
    }
}

#[test]
fn a_bare_small_quota_in_a_declaration_gets_a_warning() {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&file, "[[buckets]]\nname = 'photos'\nquota = '500'").unwrap();
    let server = Server::builder().flag(format!("--s3-apply={}", file.path().display())).start();
    assert!(server.stderr().contains("quota 500 has no unit"), "{}", server.stderr());
}
