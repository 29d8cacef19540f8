//! Volumes with two replicas: the replicas are equal, each serves reads and writes, and a lost one
//! is repaired.

mod moves;

use std::time::Duration;

use reqwest::Method;
use rustix::process::Signal;

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{attempt, get, send},
    needles::{Needles, assign, body, try_assign},
};

pub const LIMIT: Duration = Duration::from_secs(30);

/// Starts a master with two replicas by default, and separate volume servers.
pub fn cluster(volume_servers: usize) -> (Server, Vec<Server>) {
    let master = Server::builder()
        .role(Role::Master)
        .flag("--default-replication=001")
        .flag("--repair-delay=1s")
        .start();
    let volume = || Server::builder().role(Role::Volume).master_of(&master).start();
    let servers = (0..volume_servers).map(|_| volume()).collect();
    (master, servers)
}

/// The URLs of a needle's replicas.
pub fn copies(master: &Server, fid: &str) -> Vec<String> {
    let found = get(&format!("{}/dir/lookup?volumeId={fid}", master.master_url()));
    let locations = found.json()["locations"].as_array().cloned().unwrap_or_default();
    let url = |location: &serde_json::Value| {
        format!("http://{}/{fid}", location["url"].as_str().unwrap())
    };
    locations.iter().map(url).collect()
}

/// Kills a server and waits until the master considers it dead.
pub fn lose(master: &Server, server: &mut Server) {
    server.kill9();
    eventually("the master knows", LIMIT, || {
        let health = get(&format!("{}/cluster/health", master.master_url())).json();
        let servers = health["servers"].as_array()?;
        servers.iter().any(|server| server["is_alive"] == false).then_some(())
    });
}

pub fn wait_until_whole(master: &Server) {
    eventually("all volumes are written", LIMIT, || {
        let health = get(&format!("{}/cluster/health", master.master_url())).json();
        let volumes = health["volumes"].as_object()?;
        (volumes.len() == 1 && volumes.contains_key("writable")).then_some(())
    });
}

#[test]
fn any_server_takes_any_request_and_all_copies_are_equal() {
    let (master, servers) = cluster(3);
    let mut needles = Needles::default();
    for n in 0..20_u32 {
        let body = vec![n as u8; if n == 7 { 3 << 20 } else { 1000 }];
        let fid = needles.put(&master, &body).fid;
        assert_eq!(copies(&master, &fid).len(), 2);
        // One of them has no copy.
        let urls: Vec<_> =
            servers.iter().map(|server| format!("{}/{fid}", server.volume_url())).collect();
        for (at, url) in urls.iter().enumerate() {
            let body = format!("through server {at}").into_bytes();
            assert_eq!(send(Method::PUT, url, &[], body.clone()).status, 201);
            assert!(urls.iter().all(|url| get(url).body == body), "{fid}");
        }
        assert_eq!(send(Method::DELETE, &urls[n as usize % 3], &[], Vec::new()).status, 202);
        assert!(urls.iter().all(|url| get(url).status == 404), "{fid}");
    }
}

#[test]
fn a_lost_copy_is_made_again_and_the_old_one_brings_nothing_back() {
    let (master, mut servers) = cluster(3);
    let mut needles = Needles::default();
    (0..40).for_each(|n| drop(needles.put(&master, format!("before {n}").as_bytes())));
    lose(&master, &mut servers[0]);
    // Volumes of the two others go on.
    let fid = eventually("a write", LIMIT, || {
        let assigned = try_assign(&master, "").ok()?;
        let answer = send(Method::PUT, &assigned.url, &[], b"meanwhile".to_vec());
        (answer.status == 201).then_some(assigned.fid)
    });
    needles.note(&fid, b"meanwhile");
    needles.assert_kept(&master);
    wait_until_whole(&master);
    let deleted = needles.put(&master, b"gone soon").fid;
    assert_eq!(send(Method::DELETE, &copies(&master, &deleted)[0], &[], Vec::new()).status, 202);
    needles.note_deleted(&deleted);
    servers[0].restart();
    wait_until_whole(&master);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_volumes_are_writable_again_after_a_short_outage_of_a_replica() {
    let (master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    (0..40).for_each(|n| drop(needles.put(&master, format!("needle {n}").as_bytes())));
    lose(&master, &mut servers[1]);
    needles.assert_kept(&master);
    servers[1].restart();
    wait_until_whole(&master);
    needles.put(&master, b"after that");
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_without_masters_known_needles_are_read_and_written() {
    let (mut master, _servers) = cluster(2);
    let mut needles = Needles::default();
    let fid = needles.put(&master, b"first").fid;
    let urls = copies(&master, &fid);
    master.kill9();
    // Every lease is over by then.
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(send(Method::PUT, &urls[0], &[], b"second".to_vec()).status, 201);
    for url in &urls {
        let answer = get(url);
        assert_eq!((answer.status, &answer.body[..]), (200, &b"second"[..]), "{}", answer.text());
    }
}

#[test]
fn a_file_in_chunks_that_cannot_be_deleted_keeps_them() {
    let (master, mut servers) = cluster(2);
    let chunk = try_assign(&master, "replication=000").unwrap();
    assert_eq!(send(Method::PUT, &chunk.url, &[], b"kept".to_vec()).status, 201);
    let list = assign(&master);
    let chunks = serde_json::json!({ "chunks": [{ "fid": chunk.fid, "offset": 0, "size": 4 }] });
    let stored =
        send(Method::PUT, &format!("{}?cm=true", list.url), &[], chunks.to_string().into());
    assert_eq!(stored.status, 201);
    let has_no_chunk = |server: &&mut Server| !chunk.url.starts_with(&server.volume_url());
    lose(&master, servers.iter_mut().find(has_no_chunk).unwrap());
    let url = chunk.url.replace(&chunk.fid, &list.fid);
    eventually("the refusal", LIMIT, || {
        let refused = send(Method::DELETE, &url, &[], Vec::new());
        refused.text().contains("until the missing replicas").then_some(())
    });
    assert_eq!(get(&url).text(), "kept");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_repair_that_takes_long_is_finished_though_a_write_was_under_way() {
    let master = Server::builder()
        .role(Role::Master)
        .flag("--default-replication=001")
        .flag("--repair-delay=1s")
        .start();
    let volume = || {
        let server = Server::builder().role(Role::Volume).master_of(&master);
        server.flag("--repair-rate=4MB").start()
    };
    let mut servers = [volume(), volume()];
    let mut needles = Needles::default();
    let fids: Vec<String> = (0..10).map(|n| needles.put(&master, &body(n, 4 << 20)).fid).collect();
    assert_eq!(send(Method::DELETE, &copies(&master, &fids[0])[0], &[], Vec::new()).status, 202);
    needles.note_deleted(&fids[0]);
    // A compacted volume is copied as a whole.
    let vacuum = ["volume", "vacuum", "--garbage-threshold=0"];
    let vacuumed = run(dulse().args(vacuum).env("DULSE_MASTER", master.master_address()));
    assert!(vacuumed.status.success(), "{vacuumed:?}");
    let _spare = volume();

    // One alone would be committed without the volume's thread, which looks whether members are silent.
    let urls: Vec<String> = (0..4).map(|_| assign(&master).url).collect();
    let other = usize::from(urls[0].contains(&servers[0].volume_url()));
    servers[other].signal(Signal::STOP);
    // Nobody knows what becomes of them.
    let write =
        |url: String| std::thread::spawn(move || attempt(Method::PUT, &url, &[], vec![1]).is_ok());
    let writes: Vec<_> = urls.into_iter().map(write).collect();
    std::thread::sleep(Duration::from_millis(200));
    lose(&master, &mut servers[other]);
    wait_until_whole(&master);
    needles.assert_kept(&master);
    writes.into_iter().for_each(|write| drop(write.join()));
}

#[test]
fn a_refused_delete_is_not_advised_to_request_a_new_fid() {
    let (master, mut servers) = cluster(2);
    let file = Needles::default().put(&master, b"a");
    lose(&master, &mut servers[0]);
    let url = format!("{}/{}", servers[1].volume_url(), file.fid);
    let refusal = eventually("a sealed volume", std::time::Duration::from_secs(30), || {
        let text = crate::http::send(reqwest::Method::DELETE, &url, &[], Vec::new()).text();
        text.contains("missing replicas").then_some(text)
    });
    assert!(refusal.contains("try again") && !refusal.contains("new fid"), "{refusal}");
}

#[test]
fn a_file_with_the_most_metadata_is_read_through_a_server_without_a_replica() {
    let (master, _servers) = cluster(2);
    let file = crate::needles::assign(&master);
    let names: Vec<String> = (0..95).map(|n| format!("seaweed-n{n}")).collect();
    let headers: Vec<_> = names.iter().map(|name| (&**name, "v")).collect();
    assert_eq!(
        crate::http::send(reqwest::Method::PUT, &file.url, &headers, b"a".into()).status,
        201
    );
    let other = master.volume_server().start();
    // The test's own client reads only 100 headers.
    let request =
        format!("GET /{} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n", file.fid);
    let response = crate::http::raw(&other.volume_url(), [request.into()]);
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("94: v"), "{response}");
}
