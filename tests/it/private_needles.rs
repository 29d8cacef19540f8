//! S3's needles are inaccessible through the public fid routes, and accessible to every gateway.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, free_port, process, run},
    http::{Answer, PEER, attempt, get, get_as_peer, get_by_way_of, send},
    needles::{assign, body, try_assign},
    s3_client::{Caller, PART_BYTES},
};

const LIMIT: Duration = Duration::from_secs(30);
const RECORD: (&str, &str) = ("Seaweed-S3", r#"{"bucket":"b"}"#);

fn gateway_url(server: &Server, fid: &str) -> String {
    format!("http://{}/gateway/{fid}", server.volume_cluster_address())
}

/// The first of ten fids, assigned as a gateway does.
fn batch(master: &Server) -> String {
    let address = master.master_cluster_address();
    let assigned =
        get_as_peer(&format!("http://{address}/gateway/dir/assign?collection=s3&count=10"));
    assigned.json()["fid"].as_str().unwrap().to_owned()
}

#[track_caller]
fn store(server: &Server, fid: &str, data: &[u8]) {
    let stored = send(Method::PUT, &gateway_url(server, fid), &[RECORD, PEER], data.to_vec());
    assert_eq!(stored.status, 201, "{}", stored.text());
}

fn put(url: &str, data: &[u8]) -> Answer {
    send(Method::PUT, url, &[], data.to_vec())
}

fn delete(url: &str) -> Answer {
    send(Method::DELETE, url, &[], Vec::new())
}

fn manifest(fid: &str, size: usize) -> Vec<u8> {
    json!({"size": size, "chunks": [{"fid": fid, "offset": 0, "size": size}]}).to_string().into()
}

#[test]
fn the_collection_s3_cannot_be_deleted() {
    let server = Server::builder().flag("--trusted-clients=127.0.0.1").start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/key", body(1, 100_000));
    let url = format!("{}/col/delete", server.master_url());
    get(&format!("{url}?collection=s3")).error(403, "forbidden");
    let form = [("content-type", "application/x-www-form-urlencoded")];
    send(Method::POST, &url, &form, b"collection=%73%33".to_vec()).error(403, "forbidden");
    let master = server.master_address();
    let output = run(dulse().args(["collection", "delete", "s3", "--yes", "--master", &master]));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot be deleted"), "{output:?}");
    assert_eq!(caller.get("/bucket/key").body, body(1, 100_000));
}

#[test]
#[ignore = "scenario"]
fn scenario_no_public_route_reads_replaces_or_deletes_an_s3_needle() {
    let server = Server::builder().flag("--default-replication=001").start();
    let replica = server.volume_server().start();
    let first = batch(&server);
    let forwarder = server.volume_server().start();
    for (fid, data) in [(first.clone(), body(1, 100)), (format!("{first}_1"), body(2, 2 << 20))] {
        store(&forwarder, &fid, &data);
        let list = assign(&server);
        put(&format!("{}?cm=true", list.url), &manifest(&fid, data.len())).error(403, "forbidden");
        // As an earlier release would have stored it.
        let unchecked = gateway_url(&server, &format!("{}?cm=true", list.fid));
        for via in [&server, &replica, &forwarder] {
            assert_eq!(
                send(Method::PUT, &unchecked, &[PEER], manifest(&fid, data.len())).status,
                201
            );
            let url = format!("{}/{fid}", via.volume_url());
            get(&url).error(403, "forbidden");
            assert_eq!(send(Method::HEAD, &url, &[], Vec::new()).status, 403);
            send(Method::GET, &url, &[("range", "bytes=0-9")], Vec::new()).error(403, "forbidden");
            put(&url, b"other").error(403, "forbidden");
            put(&format!("{url}?ttl=1m"), &data).error(403, "forbidden");
            delete(&url).error(403, "forbidden");
            delete(&format!("{url}?cm=false")).error(403, "forbidden");
            get(&format!("{}/gateway/{fid}", via.volume_url())).error(400, "bad_fid");
            let list = format!("{}/{}", via.volume_url(), list.fid);
            get(&list).error(503, "volume_unavailable");
            // That deletes the manifest alone.
            assert_eq!(delete(&list).status, 202);
            assert!(get_as_peer(&gateway_url(via, &fid)).body == data);
        }
    }
    get_by_way_of(&server.master_url(), &first).error(403, "forbidden");
    let page = get(&format!("{}/ui/fids?fid={first}", server.master_url()));
    assert!(page.status == 403 && !page.text().contains("id=\"metadata\""), "{}", page.text());
    let cookie = &first[first.len() - 8..];
    let master = ["ui", "ui/status.json", "vol/status", "cluster/events"]
        .map(|page| format!("{}/{page}", server.master_url()));
    let volume =
        ["ui", "ui/status.json", "status"].map(|page| format!("{}/{page}", server.volume_url()));
    for page in master.iter().chain(&volume) {
        let shown = get(page);
        assert!(shown.status == 200 && !shown.text().contains(cookie), "{page}");
    }
}

#[test]
fn expiring_volumes_that_anybody_grew_get_no_s3_needles() {
    let server = Server::builder().start();
    let grown = get(&format!("{}/vol/grow?collection=s3&ttl=1m&count=1", server.master_url()));
    assert_eq!(grown.status, 200);
    let expiring = try_assign(&server, "collection=s3&ttl=1m").unwrap().fid;
    for _ in 0..20 {
        assert_ne!(batch(&server).split(',').next(), expiring.split(',').next());
    }
}

#[test]
fn no_public_route_plants_an_s3_record() {
    let server = Server::builder().start();
    let submit = |collection: &str, header| {
        let url = format!("{}/submit?collection={collection}", server.master_url());
        send(Method::POST, &url, &[header, ("content-type", "text/plain")], b"planted".to_vec())
    };
    let plain = try_assign(&server, "collection=s3").unwrap();
    for header in [RECORD, ("seaweed-s3", "")] {
        submit("s3", header).error(403, "forbidden");
        send(Method::PUT, &plain.url, &[header], b"planted".to_vec()).error(403, "forbidden");
    }
    assert_eq!(put(&plain.url, b"plain").status, 201);
    send(Method::PUT, &plain.url, &[RECORD], b"planted".to_vec()).error(403, "forbidden");
    assert_eq!(submit("other", RECORD).status, 201, "a rebuild reads only the collection s3");
}

#[test]
fn the_unwritten_and_deleted_fids_of_a_batch_are_reserved() {
    let server = Server::builder().start();
    let fid = batch(&server);
    let url = format!("{}/{fid}", server.volume_url());
    let other_cookie = format!("{}00000001", &url[..url.len() - 8]);
    for url in [&url, &other_cookie, &format!("{url}_9")] {
        put(url, b"squatter").error(403, "forbidden");
        assert_eq!(delete(url).status, 404);
    }
    store(&server, &fid, b"object");
    assert_eq!(send(Method::DELETE, &gateway_url(&server, &fid), &[PEER], Vec::new()).status, 202);
    put(&url, b"squatter").error(403, "forbidden");
}

#[test]
fn plain_files_in_the_collection_s3_work_as_in_any_other() {
    let server = Server::builder().start();
    let first = try_assign(&server, "collection=s3&count=2").unwrap().url;
    for url in [format!("{first}_1"), first] {
        assert_eq!(put(&url, b"one").status, 201);
        assert_eq!(put(&url, b"two").status, 201);
        assert_eq!(get(&url).text(), "two");
        assert_eq!(delete(&url).status, 202);
        assert_eq!(put(&url, b"three").status, 201);
    }
    let url = format!("{}/submit?collection=s3", server.master_url());
    let stored =
        send(Method::POST, &url, &[("content-type", "text/plain")], b"four".to_vec()).json();
    assert_eq!(get_by_way_of(&server.master_url(), stored["fid"].as_str().unwrap()).text(), "four");
}

#[test]
fn a_restarted_volume_server_protects_s3_needles_before_it_reaches_a_master() {
    let mut master = Server::builder().role(Role::Master).start();
    let mut volume = master.volume_server().start();
    let fid = batch(&master);
    let plain = try_assign(&master, "collection=s3").unwrap();
    store(&volume, &fid, b"secret");
    assert_eq!(put(&plain.url, b"plain").status, 201);
    let url = format!("{}/{fid}", volume.volume_url());
    let first_read =
        || eventually("a response", LIMIT, || attempt(Method::GET, &url, &[], vec![]).ok());
    master.kill9();
    volume.kill9();
    volume.spawn();
    first_read().error(403, "forbidden");

    // As if it had crashed just before it learned of the level.
    volume.kill9();
    let path = volume.dir().join("dulse.json");
    let mut identity: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    identity["version"] = json!(1);
    fs::write(path, identity.to_string()).unwrap();
    volume.spawn();
    first_read().error(403, "forbidden");
    assert_eq!(get(&plain.url).text(), "plain");
    master.restart();
    volume.await_ready();
    get(&url).error(403, "forbidden");
}

#[test]
fn a_gateway_reads_data_and_record_in_every_read_mode() {
    let server = Server::builder().start();
    let chunk = batch(&server);
    let list = format!("{chunk}_1");
    store(&server, &chunk, b"0123456789");
    store(&server, &format!("{list}?cm=true"), &manifest(&chunk, 10));
    for mode in ["proxy", "redirect", "local"] {
        let via = server.volume_server().flag(format!("--read-mode={mode}")).start();
        for url in [gateway_url(&via, &chunk), gateway_url(&via, &list)] {
            let range = send(Method::GET, &url, &[("range", "bytes=2-4"), PEER], Vec::new());
            let head = send(Method::HEAD, &url, &[PEER], Vec::new());
            assert_eq!(head.header("content-length").as_deref(), Some("10"));
            for (answer, data) in [(get_as_peer(&url), "0123456789"), (range, "234"), (head, "")] {
                assert_eq!(answer.text(), data, "{mode}");
                assert_eq!(answer.header(RECORD.0).as_deref(), Some(RECORD.1), "{mode}");
            }
        }
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_embedded_and_standalone_gateways_share_objects_behind_tokens_and_s3_only() {
    let dir = tempfile::tempdir().unwrap();
    let [write, read] = ["jwt-signing-key-file", "jwt-read-signing-key-file"].map(|flag| {
        let path = dir.path().join(flag);
        fs::write(&path, flag.repeat(3)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        format!("--{flag}={}", path.display())
    });
    let start = |server: ServerBuilder| {
        server.flag(&write).flag(&read).flag("--s3-only").flag("--read-mode=redirect").start()
    };
    let server = start(Server::builder().flag("--default-replication=001"));
    let _others = [(); 2].map(|()| start(server.volume_server()));
    let port = free_port();
    let master = format!("--master={}", server.master_address());
    let args = vec!["s3".to_owned(), format!("--s3-port={port}"), master, write, read];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, Vec::new());
    gateway.restart();
    let embedded = Caller::of(&server);
    let standalone = Caller { host: format!("127.0.0.1:{port}"), ..embedded.clone() };
    embedded.put("/bucket", Vec::new());
    for (seed, writer, reader) in [(1, &embedded, &standalone), (2, &standalone, &embedded)] {
        let parts = [body(seed, PART_BYTES), body(seed, 100)];
        writer.put_parts("/bucket/parts", &parts);
        assert!(reader.get("/bucket/parts").body == parts.concat());
        for n in 0..8 {
            writer.put("/bucket/small", body(n, 10_000));
            assert!(reader.get("/bucket/small").body == body(n, 10_000));
        }
    }
}
