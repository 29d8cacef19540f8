//! The order of a package's defaults, the configuration file, variables and flags.

use std::fs;

use crate::{
    harness::{Role, Server, ServerBuilder, free_port},
    http::get,
};

const IMAGE: &str = "bind=0.0.0.0 advertise=127.0.0.1";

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
