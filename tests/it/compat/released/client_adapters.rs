//! The client library's adapters for release 9d282af return real values.

#![expect(deprecated, reason = "the deprecated items are under test")]

use std::time::Duration;

use dulse_client::{
    Assigned, Client, ClusterMasters, MasterRole, NeedleInfo, Source, UploadOptions,
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{get, runtime, send},
    needles::{Needles, assign, body},
};

fn client_of(server: &Server) -> Client {
    Client::with_identity(&[server.master_address()], None).unwrap()
}

#[test]
fn status_reports_disks_replicas_and_masters() {
    let server = Server::builder().flag("--max-volumes=1").flag("--volume-size-limit=1MB").start();
    let client = client_of(&server);
    let status = || runtime().block_on(client.status()).unwrap();
    assert_eq!(status().free_slots, 1);
    let mut needles = Needles::default();
    needles.put(&server, b"kept");
    send(Method::DELETE, &needles.put(&server, b"deleted").url, &[], Vec::new());

    let writable = status();
    let disk = &writable.servers[0].disks[0];
    let volume = &writable.servers[0].volumes[0];
    assert!(disk.dir.starts_with(server.dir().to_str().unwrap()), "{disk:?}");
    assert!((1..=disk.total_bytes).contains(&disk.free_bytes), "{disk:?}");
    assert_eq!((volume.needles, volume.state.as_word()), (1, "writable"));
    assert!((1..volume.size_bytes).contains(&volume.garbage_bytes), "{volume:?}");
    needles.put(&server, &body(1, 1_100_000));
    eventually("the volume is full", Duration::from_secs(30), || {
        let expected = [("full", 1), ("read-only", 0), ("writable", 0)];
        (status().volumes_by_state() == expected.into()).then_some(())
    });

    let ClusterMasters { masters, health } =
        runtime().block_on(ClusterMasters::fetch(&client)).unwrap();
    let address = writable.leader;
    let term = health.term;
    assert_eq!(masters, [MasterRole { address, is_leader: true, term, unreachable: None }]);
}

#[test]
fn status_json_marks_only_the_unreachable_server() {
    let server = Server::builder().start();
    server.volume_server().start().kill9();
    let output = run(dulse().args(["status", "--json", "--master", &server.master_address()]));
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    let entries = status["servers"].as_array().unwrap();
    assert_eq!(entries.len(), 2);
    for entry in entries {
        let is_running = server.volume_url().ends_with(entry["url"].as_str().unwrap());
        assert_eq!(entry["unreachable"].is_null(), is_running, "{entry}");
        assert_eq!(entry["disks"][0]["dir"].is_string(), is_running, "{entry}");
    }
}

#[test]
fn downloads_report_the_metadata_of_plain_and_chunked_files() {
    let server = Server::builder().start();
    let client = client_of(&server);
    let info = |fid| runtime().block_on(client.read(fid)).unwrap().info().clone();
    let name = Some("grüße.bin".to_owned());
    let mime = Some("image/x-test".to_owned());
    let options = UploadOptions { name: name.clone(), mime: mime.clone(), ..Default::default() };
    let fid = runtime().block_on(client.upload(&Source::from("hello"), &options)).unwrap().fid;
    let plain = NeedleInfo { name, mime, size: Some(5), crc: Some(crc32c::crc32c(b"hello")) };
    assert_eq!(info(fid), plain);

    let chunks = [json!({"fid": fid, "offset": 0, "size": 5})];
    let manifest = json!({"name": plain.name, "mime": plain.mime, "size": 5, "chunks": chunks});
    let target = assign(&server);
    let stored =
        send(Method::PUT, &format!("{}?cm=true", target.url), &[], manifest.to_string().into());
    assert_eq!(stored.status, 201, "{}", stored.text());
    assert_eq!(info(target.fid.parse().unwrap()), NeedleInfo { crc: None, ..plain });
}

#[test]
fn assigned_fids_are_those_that_the_suffixes_address() {
    let server = Server::builder().start();
    let response = get(&format!("{}/dir/assign?count=3", server.master_url()));
    let assigned: Assigned = serde_json::from_value(response.json()).unwrap();
    let fids: Vec<_> = assigned.fids().collect();
    assert_eq!((fids.len(), fids[0]), (3, assigned.fid));
    send(Method::PUT, &format!("http://{}/{}_2", assigned.url, assigned.fid), &[], b"third".into());
    assert_eq!(get(&format!("http://{}/{}", assigned.url, fids[2])).text(), "third");
}
