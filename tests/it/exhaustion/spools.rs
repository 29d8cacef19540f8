//! Where uploads are spooled, and how much disk space the spools leave free.

use std::{thread, time::Duration};

use reqwest::Method;

use crate::{
    capacity::{mount_point, on_small_disk},
    harness::{Server, eventually, free_port, process},
    http::{get, raw},
    needles::{body, try_assign},
    s3_client::Caller,
    s3_protocol::store::{Store, refused},
};

const LIMIT: Duration = Duration::from_secs(60);
const MIB: usize = 1 << 20;
const CHUNKED: &[(&str, &str)] = &[("transfer-encoding", "chunked")];

/// Runs `work`, and returns its result with the lowest free space seen meanwhile on the disk in the
/// server's mount namespace.
fn watching_disk<T: Send>(server: &Server, work: impl FnOnce() -> T + Send) -> (T, usize) {
    let disk = format!("/proc/{}/root{}", server.pid(), server.dir().display());
    thread::scope(|scope| {
        let working = scope.spawn(work);
        let mut lowest = u64::MAX;
        while !working.is_finished() {
            let space = rustix::fs::statvfs(&disk).unwrap();
            lowest = lowest.min(space.f_bavail * space.f_frsize);
            thread::sleep(Duration::from_millis(1));
        }
        (working.join().unwrap(), lowest as usize)
    })
}

fn on_disk_with_reserve(disk: &tempfile::TempDir, size_mb: usize, reserve: &str) -> Store {
    let builder = Server::builder().flag(format!("--min-free-space={reserve}"));
    Store::with(on_small_disk(builder.flag("--volume-size-limit=1GB"), disk, size_mb))
}

#[test]
#[ignore = "scenario"]
fn scenario_concurrent_uploads_that_fit_succeed_and_their_spools_leave_the_reserve() {
    let Some(disk) = mount_point() else { return };
    let server = on_disk_with_reserve(&disk, 300, "60MB").server;
    // Longer than any upload that is held in memory.
    let file = body(1, MIB).repeat(40);
    let assign = |_| eventually("an assign", LIMIT, || try_assign(&server, "").ok()).fid;
    let fids: Vec<_> = (0..8).map(assign).collect();
    let url = server.volume_url();
    let (statuses, lowest_free) = watching_disk(&server, || {
        thread::scope(|scope| {
            let uploads: Vec<_> =
                fids.iter().map(|fid| scope.spawn(|| put(&url, fid, &file))).collect();
            uploads.into_iter().map(|upload| upload.join().unwrap()).collect::<Vec<_>>()
        })
    });
    // Uploads leave 45 MiB, and the last one needs its size twice.
    assert_eq!(statuses.iter().filter(|status| *status == "201").count(), 5, "{statuses:?}");
    assert!(lowest_free >= 44 * MIB, "only {lowest_free} bytes were free");
    for (fid, status) in fids.iter().zip(&statuses) {
        match status.as_str() {
            "201" => assert!(get(&format!("{url}/{fid}")).body == file),
            _ => assert_eq!(status, "507"),
        }
    }
}

/// Uploads a file and returns the status. Retries a 503, which a busy machine can cause while the
/// upload waits for others.
fn put(url: &str, fid: &str, file: &[u8]) -> String {
    let head =
        format!("PUT /{fid} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}", file.len());
    eventually("a final status", 5 * LIMIT, || {
        let pieces = [head.as_bytes(), b"\r\n\r\n"].into_iter().chain(file.chunks(MIB));
        let response = raw(url, pieces.map(<[u8]>::to_vec));
        response.split(' ').nth(1).filter(|status| *status != "503").map(str::to_owned)
    })
}

fn missing_directory() -> String {
    tempfile::tempdir().unwrap().path().to_str().unwrap().to_owned()
}

#[test]
fn a_server_needs_no_temporary_directory_for_an_upload_of_unknown_length() {
    let store = Store::with(Server::builder().env("TMPDIR", &missing_directory()));
    let data = "x".repeat(300 << 10);
    store.ok("PUT /bucket/a", CHUNKED, &data);
    assert!(store.text("/bucket/a") == data);
}

#[test]
fn the_spool_of_a_gateway_leaves_the_reserve_of_its_data_directory() {
    let Some(disk) = mount_point() else { return };
    let store = on_disk_with_reserve(&disk, 64, "60MB");
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let head = b"PUT /bucket/a HTTP/1.1\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunk = [format!("{MIB:x}\r\n").as_bytes(), &vec![7; MIB], b"\r\n"].concat();
    let pieces = [head.to_vec()].into_iter().chain(vec![chunk; 24]).chain([b"0\r\n\r\n".to_vec()]);
    let url = store.server.s3_url();
    let (response, lowest_free) = watching_disk(&store.server, || raw(&url, pieces));
    assert!(response.contains("not enough free space"), "{response}");
    assert!(lowest_free >= 44 * MIB, "only {lowest_free} bytes were free");
}

#[test]
fn a_standalone_gateway_without_a_temporary_directory_says_so() {
    let store = Store::start();
    let missing = missing_directory();
    let port = free_port();
    let master = format!("--master={}", store.server.master_address());
    let args = vec!["s3".to_owned(), master, format!("--s3-port={port}")];
    let envs = vec![("TMPDIR".to_owned(), missing.clone())];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, envs);
    gateway.restart();
    let is_clear = |text: &str| text.contains(&missing) && text.contains("TMPDIR");
    assert!(is_clear(&gateway.stderr()), "{}", gateway.stderr());

    let caller = Caller { host: format!("127.0.0.1:{port}"), ..store.caller };
    let put = |len| caller.send(Method::PUT, "/bucket/a", CHUNKED, vec![7; len]);
    eventually("a small upload", LIMIT, || (put(4).status == 200).then_some(()));
    assert!(is_clear(&refused(put(300 << 10), 503, "ServiceUnavailable")));
    assert_eq!(caller.get("/bucket/a").body, [7; 4]);
}
