//! Settings as orchestrators and service managers pass them.

use std::fs;

use rustix::process::Signal;

use super::{LIMIT, command, succeed};
use crate::{
    harness::{Role, Server, eventually, free_port},
    masters::submit,
};

const PORTS: [&str; 5] =
    ["master-port", "master-cluster-port", "volume-port", "volume-cluster-port", "s3-port"];

fn file_with_ports(settings: &str) -> tempfile::NamedTempFile {
    let ports = PORTS.map(|name| format!("{name} = {}\n", free_port())).concat();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, ports + settings).unwrap();
    file
}

#[test]
fn the_service_links_of_kubernetes_are_ignored_and_logged() {
    let file = file_with_ports("");
    let server =
        Server::builder().default_ports().flag(format!("--config={}", file.path().display()));
    let names = ["DULSE_PORT", "DULSE_MASTER_PORT", "DULSE_S3_PORT", "DULSE_VOLUME_PORT"];
    let server = names.iter().fold(server, |it, name| it.env(name, "tcp://127.0.0.1:1")).start();
    for name in names {
        assert!(server.stderr().contains(&format!("ignoring {name},")), "{}", server.stderr());
    }
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs 127.0.0.2")]
fn commands_find_the_cluster_by_the_configuration_file_of_its_server() {
    let file =
        file_with_ports("ip = '127.0.0.2'\ndefault-replication = '000'\ngarbage-threshold = 1\n");
    let config = format!("--config={}", file.path().display());
    let _server = Server::builder().default_ports().flag(&config).start();
    let stored = succeed(&["put", file.path().to_str().unwrap(), &config]);
    let fid = stored.split_whitespace().find(|word| word.contains(',')).unwrap();
    succeed(&["delete", fid, &config]);
    let vacuum = succeed(&["volume", "vacuum", &config]);
    assert!(vacuum.contains("1 volume"), "{vacuum}");
    succeed(&["cluster", "wait", "--healthy", &config]);
    assert!(command(&["status", &config]).1.contains("127.0.0.2"));
    assert!(succeed(&["cluster", "masters", "list", &config]).contains("leader"));

    let (code, text) = command(&["master", &config]);
    assert!(code == 2 && text.contains("unexpected argument"), "a server ignores nothing: {text}");
    fs::write(&file, "scrub-rat = '5MB'").unwrap();
    let (code, text) = command(&["status", &config]);
    assert!(code == 2 && text.contains("scrub-rat"), "{text}");
}

#[test]
fn an_added_volume_server_skips_the_other_roles_keys_only_in_the_file_of_a_cluster() {
    let server = Server::builder().start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let config = format!("--config={}", file.path().display());
    let volume_server = || Server::builder().role(Role::Volume).flag(&config);
    let peers = format!("peers = '{}'\n", server.master_address());
    let others = "admin-token-file = 'admin.token'\nmaster-dir = 'ssd'\ns3-domain = 's3.test'\n";

    fs::write(&file, format!("{peers}{others}rack = 'added'")).unwrap();
    let _added = volume_server().start();
    let master = format!("--master={}", server.master_address());
    eventually("the added server's rack", LIMIT, || {
        command(&["status", "--verbose", &master]).1.contains("added").then_some(())
    });

    let without_peers = format!("master = '{}'\n{others}", server.master_address());
    for (text, key) in [(without_peers, "admin-token-file"), (peers + "rak = 'a'", "rak")] {
        fs::write(&file, text).unwrap();
        let output = volume_server().run_to_exit();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(key), "{said}");
    }
}

#[test]
fn a_secret_in_place_of_its_file_stops_the_start() {
    for name in ["DULSE_JWT_READ_SIGNING_KEY", "DULSE_CLUSTER_SECRET", "DULSE_ADMIN_TOKEN"] {
        let output = Server::builder().env(name, "the-secret").run_to_exit();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(said.contains(&format!("{name}_FILE")) && !said.contains("the-secret"), "{said}");
    }
}

#[test]
fn a_secret_beside_its_file_is_only_warned_about() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    let token = "0123456789abcdef0123456789abcdef";
    fs::write(&file, token).unwrap();
    let server = Server::builder().flag(format!("--admin-token-file={}", file.display()));
    let server = server.env("DULSE_ADMIN_TOKEN", token).start();
    assert!(server.stderr().contains("unknown environment variable DULSE_ADMIN_TOKEN"));
}

#[test]
fn only_an_open_fid_api_is_warned_about() {
    for is_closed in [false, true] {
        let server = Server::builder().flag("--bind=0.0.0.0").flag("--advertise=127.0.0.1");
        let server = server.flag(format!("--s3-only={is_closed}")).start();
        assert_eq!(server.stderr().contains("can store new files"), !is_closed);
    }
}

#[test]
fn a_reload_does_not_end_a_server_without_a_certificate() {
    let server = Server::builder().start();
    server.signal(Signal::HUP);
    eventually("the log line", LIMIT, || server.stderr().contains("SIGHUP").then_some(()));
    submit(&server.master_url(), "data");
}
