//! A store that has had a root key is never opened to MinIO's default one.

use std::fs;

use super::LIMIT;
use crate::{
    deployment::minio::{caller, refusal, started, url},
    harness::{eventually, free_port, process},
    nginx::Nginx,
    s3_client::Caller,
    several_disks::Disks,
};

const ROOT_KEY: [(&str, &str); 2] =
    [("MINIO_ROOT_USER", "admin"), ("MINIO_ROOT_PASSWORD", "a-long-password")];

#[test]
fn a_restart_without_the_root_key_does_not_publish_the_store_through_a_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let words = ["server", dir.path().to_str().unwrap(), "--address", &address];
    let mut minio = started(&words, &ROOT_KEY);
    let Some(nginx) = Nginx::start(&url(&minio, "S3"), "proxy_set_header Host $http_host;") else {
        return;
    };
    let host = nginx.url.replace("http://", "");
    let owner = Caller { host: host.clone(), ..caller(&minio, "admin", "a-long-password") };
    let visitor = Caller { host, ..caller(&minio, "minioadmin", "minioadmin") };
    owner.put("/payroll", Vec::new());
    owner.put("/payroll/salaries", b"text".to_vec());
    minio.kill9();

    let args = ["minio"].iter().chain(&words).map(ToString::to_string).collect();
    let ports = ["MASTER_PORT", "MASTER_CLUSTER_PORT", "VOLUME_PORT", "VOLUME_CLUSTER_PORT"];
    let variables = ports.map(|name| (format!("DULSE_{name}"), free_port().to_string()));
    let mut keyless = process(tempfile::tempdir().unwrap(), args, variables.into());
    keyless.spawn();
    eventually("the start is refused", LIMIT, || {
        assert_ne!(visitor.get("/payroll/salaries").status, 200, "the store is served");
        keyless.stderr().contains("had a root key").then_some(())
    });
    assert_eq!(keyless.wait_for_exit().code(), Some(2));

    minio.restart();
    assert_eq!(owner.get("/payroll/salaries").text(), "text");
    assert_eq!(visitor.get("/payroll/salaries").status, 403);
}

#[test]
fn a_store_needs_a_root_key_from_its_first_start_with_one() {
    let dir = tempfile::tempdir().unwrap();
    let words = ["server", dir.path().to_str().unwrap()];
    drop(started(&words, &[]));
    drop(started(&words, &[]));
    drop(started(&words, &ROOT_KEY));
    let empty = ROOT_KEY.map(|(name, _)| (name, ""));
    let message = refusal(&words, &empty);
    assert!(message.contains("set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD"), "{message}");
    // Later releases must know the marker by this name.
    assert!(fs::exists(dir.path().join("root-key.dulse")).unwrap());

    let minio = started(&words, &ROOT_KEY.map(|(name, _)| (name, "minioadmin")));
    assert_eq!(caller(&minio, "minioadmin", "minioadmin").get("/").status, 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_loss_of_one_disk_does_not_bring_back_the_default_key() {
    let disks = Disks::choose();
    let minio = || disks.server(&[1, 2, 3]).env("DULSE_AS_MINIO", "true");
    drop(ROOT_KEY.iter().fold(minio(), |builder, (name, value)| builder.env(name, value)).start());
    disks.unmount(1);
    let keyless = minio().spawn();
    eventually("the start is refused", LIMIT, || {
        keyless.stderr().contains("had a root key").then_some(())
    });
}
