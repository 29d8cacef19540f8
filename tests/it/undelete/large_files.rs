//! A file that is stored in chunks is deleted, erased and undeleted as one file.

use std::{thread, time::Duration};

use dulse_client::{Client, UploadOptions};
use futures_util::stream;
use reqwest::Method;
use serde_json::json;

use super::{VACUUM, files_with};
use crate::{
    backup::commands::{back_up, succeeds},
    capacity::{mount_point, on_small_disk},
    harness::{Role, Server, eventually},
    http::{attempt, raw, runtime, send},
    needles::body,
    scrubs::damage,
    site::{LIMIT, Site},
};

const MARK: &str = "chunkOf=00c0ffee12345678";

#[test]
fn a_delete_that_is_refused_for_a_chunk_leaves_the_file_whole() {
    let master = Server::builder().role(Role::Master).flag("--repair-delay=10m").start();
    let near = master.volume_server().start();
    let site = Site::of(&master, &near);
    let first = site.store("", "", b"first");
    let mut far = master.volume_server().flag("--rack=far").start();
    let second = site.store("far&rack=far", "", b"second");
    let manifest = json!({"chunks": [{"fid": first, "size": 5}, {"fid": second, "size": 6}]});
    let fid = site.store("&rack=DefaultRack", "cm=true", manifest.to_string().as_bytes());

    far.kill9();
    let refusal = send(Method::DELETE, &format!("{}/{fid}", site.volume_url), &[], Vec::new());
    assert_eq!(refusal.status, 503, "{}", refusal.text());
    assert!(site.read(&first).is_some());
    far.restart();
    site.fetch(&second);
    assert_eq!(site.read(&fid).unwrap(), b"firstsecond");
    site.delete(&fid);
    assert_eq!([&fid, &first, &second].map(|fid| site.read(fid)), [None, None, None]);
}

#[test]
fn a_manifest_that_is_stored_during_its_delete_never_lacks_chunks() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    for round in 0..8 {
        let content = body(round, 3_000);
        let (manifest, _) = site.store_chunks("", &content);
        let fid = site.store("", "cm=true", &manifest);
        let url = format!("{}/{fid}?cm=true", site.volume_url);
        let is_stored = thread::scope(|scope| {
            scope.spawn(|| site.delete(&fid));
            thread::sleep(Duration::from_millis(round * 3));
            attempt(Method::PUT, &format!("{url}&ts={}", round + 1), &[], manifest).unwrap().status
                == 201
        });
        // If the upload came first, the delete has removed both.
        let has_manifest = site.read(&format!("{fid}?cm=false")).is_some();
        assert!(is_stored || !has_manifest, "round {round}");
        assert_eq!(site.read(&fid), has_manifest.then_some(content), "round {round}");
    }
}

#[test]
fn an_erase_removes_the_chunks_of_an_overwritten_file_and_spares_an_upload_in_progress() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let client = Client::new(&[server.master_address()]).unwrap();
    let content = body(1, (4 << 20) + 100);
    let pieces = stream::iter([Ok::<_, std::io::Error>(content.clone())]);
    let fid = runtime()
        .block_on(client.upload_stream(pieces, &UploadOptions::default()))
        .unwrap()
        .fid
        .to_string();
    let (unfinished, _) = site.store_chunks_with("", MARK, &body(2, 250));
    site.try_put(&fid, b"small").unwrap();
    site.expect(0, VACUUM);
    site.delete(&fid);

    assert!(site.expect(0, "volume vacuum --erase").contains("spared 3 leftover chunks"));
    for marker in [&content[..64], &content[4 << 20..]] {
        assert_eq!(files_with(server.dir(), marker), [""; 0]);
    }
    let finished = site.store("", "cm=true", &unfinished);
    site.store_chunks_with("", "chunkOf=1111111111111111", &body(3, 64));
    assert!(!site.expect(0, "volume vacuum --erase --older-than=0").contains("spared"));
    assert_eq!(files_with(server.dir(), &body(3, 64)), [""; 0]);
    assert_eq!(site.read(&finished), Some(body(2, 250)));
}

#[test]
fn an_erase_only_names_an_unmarked_chunk_and_keeps_one_that_another_file_shares() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let (unmarked, its_chunks) = site.store_chunks("", &body(1, 150));
    let (shared, _) = site.store_chunks_with("", MARK, &body(2, 150));
    let sharing = site.store("", "cm=true", &shared);
    for manifest in [&unmarked, &shared] {
        site.try_put(&site.store("", "cm=true", manifest), b"small").unwrap();
    }
    let printed = site.expect(1, "volume vacuum --erase --older-than=0");
    assert!(
        its_chunks.iter().all(|fid| printed.contains(fid) && site.read(fid).is_some()),
        "{printed}"
    );
    assert_eq!(site.read(&sharing), Some(body(2, 150)));
}

#[test]
fn an_erase_keeps_the_chunks_of_a_manifest_whose_volume_awaits_a_restore() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let fid = site.store("", "cm=true", &site.store_chunks_with("parts", MARK, &body(1, 150)).0);
    let (volume, _) = fid.split_once(',').unwrap();
    let backup = back_up(&server);
    site.expect(0, &format!("volume delete {volume} --yes"));
    eventually("the trash", LIMIT, || {
        files_with(server.dir(), b"film.mp4").first()?.contains("trash").then_some(())
    });
    site.expect(0, "volume vacuum --erase --yes");

    assert!(
        site.expect(0, "volume vacuum --erase --older-than=0").contains("a volume that is gone")
    );
    succeeds(&server, &format!("volume restore {volume} --from"), backup.path());
    assert_eq!(site.read(&fid), Some(body(1, 150)));
}

#[test]
fn an_erase_deletes_and_names_no_chunk_while_a_manifest_cannot_be_read() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let (unmarked, chunks) = site.store_chunks("", &body(1, 150));
    site.delete(&format!("{}?cm=false", site.store("", "cm=true", &unmarked)));
    let (_, marked) = site.store_chunks_with("", MARK, &body(2, 50));
    site.store(
        "",
        "cm=true",
        json!({"name": "unreadable", "chunks": [{"fid": marked[0], "size": 50}]})
            .to_string()
            .as_bytes(),
    );
    damage(&server, b"unreadable");

    let printed = site.expect(1, "volume vacuum --erase --older-than=0");
    assert!(printed.contains("3 chunks may belong") && !printed.contains(&chunks[0]), "{printed}");
    assert_eq!(site.read(&marked[0]), Some(body(2, 50)));
}

#[test]
fn a_chunk_keeps_its_mark_through_an_undelete_and_never_shows_it() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let (manifest, chunks) = site.store_chunks_with("", MARK, &body(1, 150));
    let fid = site.store("", "cm=true", &manifest);
    site.delete(&fid);
    site.expect(0, "undelete --since=1h");
    assert_eq!(site.read(&fid), Some(body(1, 150)));
    assert!(!format!("{:?}", site.fetch(&chunks[0]).headers).contains("c0ffee"));
    site.delete(&format!("{fid}?cm=false"));
    assert!(site.list(&[]).is_empty());

    let submit = format!("{}/submit?{MARK}", site.master_url);
    send(Method::POST, &submit, &[("Content-Type", "text/plain")], b"file".to_vec())
        .error(400, "bad_request");
    for query in [&format!("cm=true&{MARK}"), "chunkOf=mine"] {
        send(Method::PUT, &format!("{}/{fid}?{query}", site.volume_url), &[], manifest.clone())
            .error(400, "bad_request");
    }
}

#[test]
fn a_file_that_cannot_fit_is_refused_before_its_first_byte() {
    let Some(mount_point) = mount_point() else { return };
    let master = Server::builder().role(Role::Master).start();
    let disk = on_small_disk(master.volume_server().flag("--min-free-space=4MB"), &mount_point, 64)
        .start();
    let site = Site::of(&master, &disk);
    site.store("", "", b"photo");
    let head = "POST /submit HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nExpect: 100-continue\r\n\
                Content-Length: 2000000000\r\n\r\n";
    let response = raw(&site.master_url, [head.into()]);
    assert!(
        response.starts_with("HTTP/1.1 507 ") && response.contains("space for at most"),
        "{response}"
    );
}
