//! Files return under their fids.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use reqwest::Method;
use serde_json::{Value, json};

use super::restore;
use crate::{
    backup::{
        commands::{administer, back_up, succeeds},
        serving::{manifest, store},
        volume_of,
    },
    copies::{LIMIT, copies},
    harness::{Server, eventually},
    http::{Answer, PEER, get, send},
    needles::{body, try_assign},
    scrubs::damage,
};

fn request(server: &Server, method: Method, path: &str, data: &[u8]) -> Answer {
    send(method, &format!("{}/{path}", server.volume_url()), &[], data.to_vec())
}

fn read(server: &Server, fid: &str) -> Option<Vec<u8>> {
    let answer = request(server, Method::GET, fid, b"");
    (answer.status == 200).then_some(answer.body)
}

#[track_caller]
fn delete(server: &Server, fid: &str) {
    assert_eq!(request(server, Method::DELETE, fid, b"").status, 202);
}

#[test]
fn a_deleted_file_returns_and_an_overwritten_one_only_with_overwrite() {
    let server = Server::builder().start();
    let [deleted, changed, same] =
        ["deleted", "changed", "same"].map(|it| store(&server, "", &[], it.as_bytes()));
    let chunk = store(&server, "", &[], b"chunk");
    let whole = store(&server, "cm=true", &[], &manifest(&[(&chunk, 5)]));
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --keep-last=2", dir.path());
    delete(&server, &deleted);
    delete(&server, &whole);
    succeeds(&server, "backup create", dir.path());
    request(&server, Method::PUT, &changed, b"newer");
    let expect =
        |words: &str, code, phrases: &[&str]| restore(&server, dir.path(), words, code, phrases);

    expect(&deleted, 1, &["generation 2 lacks this fid", "pass --at 1"]);
    let list = tempfile::NamedTempFile::new().unwrap();
    fs::write(&list, format!("{deleted}\n{changed}\n\n{whole}\n{deleted}\n")).unwrap();
    let words = format!("{same} --fids-file={} --at=1", list.path().display());
    let counts = "2 restored, 0 replaced, 1 unchanged, 1 different";
    expect(&format!("{words} --dry-run"), 0, &[counts]);
    assert_eq!(read(&server, &deleted), None);
    expect(&words, 0, &[counts, &format!("differs {changed}")]);
    let contents = || [&deleted, &whole, &changed].map(|fid| read(&server, fid).unwrap());
    assert_eq!(contents(), [&b"deleted"[..], b"chunk", b"newer"]);
    expect(&format!("{words} --overwrite"), 0, &["0 restored, 1 replaced, 3 unchanged"]);
    assert_eq!(contents()[2], b"changed");

    fs::write(&list, format!("{deleted}\nnonsense\n")).unwrap();
    expect(&words, 2, &["line 2"]);
    restore(&Server::builder().start(), dir.path(), &same, 1, &["another cluster"]);
}

#[test]
fn a_file_of_a_later_generation_returns_to_a_cluster_that_was_restored_from_an_earlier_one() {
    let source = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    // The later file goes to one of the volumes that the first generation has.
    let [earlier, later] = ["earlier", "later"].map(|text| {
        let fid = store(&source, "", &[], text.as_bytes());
        succeeds(&source, "backup create --keep-last=2", dir.path());
        fid
    });
    let restored = Server::builder().start();
    succeeds(&restored, "backup restore-cluster --at=1", dir.path());
    assert_eq!([&earlier, &later].map(|fid| read(&restored, fid).is_some()), [true, false]);
    restore(&restored, dir.path(), &later, 0, &["1 restored"]);
    assert_eq!(read(&restored, &later).unwrap(), b"later");
}

#[test]
fn a_corrupt_file_is_a_failure_until_it_is_overwritten() {
    let server = Server::builder().start();
    let data = body(1, 3_000);
    let fid = store(&server, "", &[], &data);
    let dir = back_up(&server);
    damage(&server, &data);

    restore(&server, dir.path(), &fid, 1, &["is corrupt", "pass --overwrite"]);
    restore(&server, dir.path(), &format!("{fid} --overwrite"), 0, &[" 1 replaced"]);
    assert!(read(&server, &fid) == Some(data));
}

#[test]
fn a_file_returns_from_a_backup_of_format_1() {
    let server = Server::builder().start();
    let fid = store(&server, "", &[], b"old");
    let dir = back_up(&server);
    // The fixture of that format has only S3's volume, and its cluster is gone.
    let path = dir.path().join("backup.json");
    let current: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let legacy = json!({"cluster": current["backup"]["cluster"], "volumes": {}});
    fs::write(path, legacy.to_string()).unwrap();
    delete(&server, &fid);

    restore(&server, dir.path(), &fid, 0, &["1 restored"]);
    assert_eq!(read(&server, &fid).unwrap(), b"old");
}

#[test]
fn files_return_to_a_full_volume_that_stays_read_only_for_clients() {
    // An automatic vacuum would make the full volume writable again.
    let server =
        Server::builder().flag("--volume-size-limit=1MB").flag("--garbage-threshold=1").start();
    let assigned = try_assign(&server, "count=3").unwrap().fid;
    let [small, large, filler] = ["", "_1", "_2"].map(|suffix| format!("{assigned}{suffix}"));
    let data = body(1, 200_000);
    assert_eq!(request(&server, Method::PUT, &small, b"small").status, 201);
    assert_eq!(request(&server, Method::PUT, &large, &data).status, 201);
    eventually("the volume is full", LIMIT, || {
        let status =
            request(&server, Method::PUT, &filler, &body(rand::random(), 1_200_000)).status;
        (status == 507).then_some(())
    });
    let dir = back_up(&server);
    delete(&server, &small);
    delete(&server, &large);
    let refuses_clients = || {
        for path in [small.clone(), format!("{small}?restore=replace")] {
            assert_eq!(request(&server, Method::PUT, &path, b"a client's").status, 507);
        }
    };

    refuses_clients();
    restore(&server, dir.path(), &format!("{small} {large}"), 0, &["2 restored"]);
    refuses_clients();
    assert_eq!(read(&server, &small).unwrap(), b"small");
    assert!(read(&server, &large).unwrap() == data);
}

#[test]
fn an_upload_that_commits_during_the_restore_of_its_fid_wins() {
    let server = Server::builder().start();
    let fid = store(&server, "", &[], b"old");
    delete(&server, &fid);
    let address = server.volume_cluster_address();
    for mode in ["missing", "replace"] {
        let mut call = TcpStream::connect(&address).unwrap();
        call.set_read_timeout(Some(LIMIT)).unwrap();
        let head = format!(
            "PUT /gateway/{fid}?restore={mode} HTTP/1.1\r\nhost: {address}\r\n\
             dulse-feature-level: 10\r\ncontent-length: 3\r\nexpect: 100-continue\r\n\r\n"
        );
        call.write_all(head.as_bytes()).unwrap();
        let lines = BufReader::new(call.try_clone().unwrap()).lines().map(Result::unwrap);
        let mut statuses = lines.filter(|line| line.starts_with("HTTP/"));
        // The server asks for the body once it has looked at the needle.
        assert_eq!(statuses.next().unwrap(), "HTTP/1.1 100 Continue");
        assert_eq!(request(&server, Method::PUT, &fid, mode.as_bytes()).status, 201);
        call.write_all(b"old").unwrap();
        assert_eq!(statuses.next().unwrap(), "HTTP/1.1 409 Conflict");
        assert_eq!(read(&server, &fid).unwrap(), mode.as_bytes());
    }
    let url = format!("http://{address}/gateway/{fid}?restore=missing");
    assert_eq!(send(Method::PUT, &url, &[PEER], b"old".to_vec()).status, 409);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_file_returns_to_all_replicas_also_of_a_coded_volume() {
    let server = Server::builder().flag("--default-replication=001").start();
    let _others = [server.volume_server().start(), server.volume_server().start()];
    let healthy = "cluster wait --healthy --servers=3 --timeout=100s";
    administer(&server, healthy);
    let chunk = store(&server, "", &[], b"chunk");
    let whole = store(&server, "collection=coded&count=2&cm=true", &[], &manifest(&[(&chunk, 5)]));
    // A coded volume that is mostly garbage would be decoded automatically.
    assert_eq!(request(&server, Method::PUT, &format!("{whole}_1"), &body(1, 100_000)).status, 201);
    let volume = volume_of(&whole);
    let dir = back_up(&server);
    administer(&server, &format!("delete {whole}"));
    administer(&server, &format!("volume encode {volume} --code=2+1"));
    administer(&server, healthy);

    restore(&server, dir.path(), &whole, 0, &["1 restored"]);
    let replicas = copies(&server, &whole);
    assert_eq!(replicas.len(), 2);
    for url in replicas {
        assert_eq!(get(&url).text(), "chunk");
    }
}
