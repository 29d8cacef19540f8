//! The order of a package's defaults, the configuration file, variables and flags.

use std::{fs, net::TcpListener, process::Command};

use reqwest::Method;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, free_port, run},
    http::{self, get},
    prerequisites::skip,
};

const IMAGE: &str = "bind=:: advertise=127.0.0.1";

fn advertises(server: &Server, host: &str) -> bool {
    let status = get(&format!("{}/dir/status", server.master_url())).text();
    status.contains(&format!("\"{host}:"))
}

#[test]
fn the_ip_flag_overrides_bind_and_advertise_from_every_other_source() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "bind = '127.0.0.1'\nadvertise = 'other.invalid'").unwrap();
    for builder in [
        Server::builder().env("DULSE_BIND", "127.0.0.1").env("DULSE_ADVERTISE", "other.invalid"),
        Server::builder().flag(format!("--config={}", file.path().display())),
        Server::builder().env("DULSE_DEFAULTS", "bind=127.0.0.1 advertise=other.invalid"),
    ] {
        assert!(advertises(&builder.flag("--ip=localhost").start(), "localhost"));
    }
}

#[test]
fn the_ip_variable_overrides_a_packages_addresses_but_not_the_files() {
    let builder = || Server::builder().env("DULSE_IP", "localhost").env("DULSE_DEFAULTS", IMAGE);
    assert!(advertises(&builder().start(), "localhost"));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "advertise = '127.0.0.1'").unwrap();
    let server = builder().flag(format!("--config={}", file.path().display())).start();
    assert!(advertises(&server, "127.0.0.1"));
}

#[test]
#[ignore = "scenario"]
fn scenario_in_the_image_a_server_finds_its_address_among_its_peers() {
    let port = free_port();
    let cluster_port = free_port();
    let builder =
        Server::builder().port("master-port", port).port("master-cluster-port", cluster_port);
    let builder = builder.flag(format!("--peers=localhost:{port}.{cluster_port}"));
    assert!(advertises(&builder.env("DULSE_DEFAULTS", IMAGE).start(), "localhost"));
}

#[test]
fn the_files_directory_overrides_the_packages_unless_that_would_leave_its_data() {
    let scratch = tempfile::tempdir().unwrap();
    let [package, own, other, file] =
        ["package", "own", "other", "dulse.toml"].map(|name| scratch.path().join(name));
    let packaged = || -> ServerBuilder {
        let builder = Server::builder().no_dir().flag(format!("--config={}", file.display()));
        builder.env("DULSE_DEFAULTS", &format!("dir={}", package.display()))
    };
    let configure =
        |dir: &std::path::Path| fs::write(&file, format!("dir = '{}'", dir.display())).unwrap();

    configure(&own);
    drop(packaged().start());
    assert!(own.join("master").exists() && !package.exists());

    fs::write(&file, "").unwrap();
    drop(packaged().start());
    assert!(package.join("master").exists());

    for dir in [&other, &own] {
        configure(dir);
        let refusal = String::from_utf8(packaged().run_to_exit().stderr).unwrap();
        assert!(refusal.contains("holds this server's data") && !other.exists(), "{refusal}");
    }
    configure(&package);
    drop(packaged().start());
}

#[test]
fn neither_a_master_nor_a_volume_server_leaves_a_directory_that_they_share() {
    let scratch = tempfile::tempdir().unwrap();
    let package = scratch.path();
    let file = scratch.path().join("dulse.toml");
    fs::write(&file, format!("dir = '{}'", package.join("other").display())).unwrap();
    for marker in ["dulse.json", "raft.redb"] {
        fs::write(package.join(marker), "").unwrap();
    }
    for role in [Role::Master, Role::Volume] {
        let builder = Server::builder().role(role).no_dir();
        let output = builder
            .flag(format!("--config={}", file.display()))
            .env("DULSE_DEFAULTS", &format!("dir={}", package.display()))
            .env("DULSE_MASTER", &format!("127.0.0.1:{}", free_port()))
            .run_to_exit();
        let refusal = String::from_utf8(output.stderr).unwrap();
        assert!(refusal.contains("holds this server's data"), "{refusal}");
    }
}

#[test]
fn a_misspelled_default_is_refused() {
    let output = Server::builder().env("DULSE_DEFAULTS", "dri=/data").run_to_exit();
    assert!(
        output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains("dri=")
    );
}

#[test]
fn the_image_listens_on_both_protocols_unless_ipv4_is_asked_for() {
    assert_eq!(include_str!("../../../scripts/deploy/Containerfile").matches(IMAGE).count(), 2);
    let is_reached = |server: &Server, host: &str| {
        let url = server.master_url().replace("127.0.0.1", host);
        http::attempt(Method::GET, &format!("{url}/cluster/status"), &[], Vec::new()).is_ok()
    };
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let builder = || Server::builder().env("DULSE_DEFAULTS", IMAGE);
    let server = builder().start();
    assert_eq!((is_reached(&server, "127.0.0.1"), is_reached(&server, "[::1]")), (true, has_ipv6));
    assert!(!is_reached(&builder().flag("--bind=0.0.0.0").start(), "[::1]"));
}

#[test]
#[ignore = "scenario"]
fn scenario_the_image_serves_ipv4_where_ipv6_is_disabled_or_exclusive() {
    if !Command::new("unshare").args(["--net", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("root, to create a network namespace");
    }
    for setting in ["conf/all/disable_ipv6", "bindv6only"] {
        let script =
            format!("echo 1 >/proc/sys/net/ipv6/{setting}; ip link set lo up && exec \"$@\"");
        let builder = Server::builder().run_by(&["unshare", "--net", "sh", "-c", &script, "sh"]);
        let server = builder.env("DULSE_DEFAULTS", IMAGE).flag("--advertise=localhost").start();
        let mut put = Command::new("nsenter");
        put.arg(format!("--net=/proc/{}/ns/net", server.pid())).arg(dulse().get_program());
        put.args([
            "put",
            "--master",
            &server.master_address(),
            concat!(env!("CARGO_MANIFEST_DIR"), "/README.md"),
        ]);
        let output = run(&mut put);
        assert!(output.status.success(), "{setting}: {output:?}");
    }
}
