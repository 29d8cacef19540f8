//! A file comes back from a backup into the running cluster, under its own fid.

use std::fs;

use reqwest::Method;

use crate::{
    backup::{
        commands::{administer, back_up, fails, find, flip, store_cat, succeeds},
        serving::{fid_of_object, gzip, manifest, store},
        volume_of,
    },
    harness::Server,
    http::{Answer, PEER, get, send},
    needles::body,
};

/// The headers that describe a stored file.
const DESCRIBING: [&str; 7] = [
    "content-disposition",
    "content-encoding",
    "content-type",
    "etag",
    "last-modified",
    "seaweed-shape",
    "x-file-store",
];

fn request(server: &Server, method: Method, path: &str, data: &[u8]) -> Answer {
    let url = format!("{}/{path}", server.volume_url());
    send(method, &url, &[("accept-encoding", "gzip")], data.to_vec())
}

fn status(server: &Server, fid: &str) -> u16 {
    request(server, Method::GET, fid, b"").status
}

#[track_caller]
fn delete(server: &Server, fid: &str) {
    assert_eq!(request(server, Method::DELETE, fid, b"").status, 202);
}

/// A file's stored bytes and metadata.
#[track_caller]
fn described(server: &Server, fid: &str) -> (Vec<u8>, [Option<String>; 7]) {
    let response = request(server, Method::GET, fid, b"");
    assert_eq!(response.status, 200, "{fid}: {}", response.text());
    let headers = DESCRIBING.map(|name| response.header(name));
    (response.body, headers)
}

#[test]
fn deleted_and_overwritten_files_come_back_under_their_fids() {
    let server = Server::builder().start();
    let headers = [
        ("content-disposition", "inline; filename*=utf-8''gr%C3%BCn%20%221%22.txt"),
        ("content-type", "text/x-notes"),
        ("content-encoding", "gzip"),
        ("seaweed-shape", "round"),
    ];
    let notes = store(&server, "", &headers, &gzip(b"some notes"));
    let dated = store(&server, "", &[], b"to be replaced");
    request(&server, Method::PUT, &format!("{dated}?ts=1500000000"), b"dated");
    let nameless = store(&server, "", &[("content-disposition", "inline; filename=/")], b"");
    let brief = store(&server, "ttl=1h", &[], b"brief");
    let large = body(1, 1_200_000);
    let chunks = [store(&server, "", &[], &large), store(&server, "collection=b", &[], b"the end")];
    let list = manifest(&[(&chunks[0], large.len()), (&chunks[1], 7)]);
    let whole = store(&server, "cm=true", &[], &list);
    let fids = [&*notes, &dated, &nameless, &brief, &whole];
    let before = fids.map(|fid| described(&server, fid));
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --keep-last 2", dir.path());
    fids.iter().for_each(|fid| delete(&server, fid));
    assert_eq!(status(&server, &chunks[0]), 404);
    succeeds(&server, "backup create", dir.path());

    let restore = format!("restore {} --at 1 --from", fids.join(" "));
    assert!(succeeds(&server, &restore, dir.path()).contains("5 restored"));
    assert!(fids.map(|fid| described(&server, fid)) == before);
    assert!(succeeds(&server, &restore, dir.path()).contains("5 unchanged"));

    request(&server, Method::PUT, &notes, b"a mistake");
    delete(&server, &chunks[1]);
    assert!(succeeds(&server, &restore, dir.path()).contains("1 different"));
    assert_eq!(described(&server, &notes).0, b"a mistake");
    assert!(described(&server, &whole) == before[4], "one refusal does not stop the others");
    succeeds(&server, &format!("restore {notes} --overwrite --at 1 --from"), dir.path());
    // The date moves forward, because clients may have the mistake.
    let (data, headers) = described(&server, &notes);
    let is_new = |at: &usize| headers[*at] != before[0].1[*at];
    let new: Vec<_> = (0..DESCRIBING.len()).filter(is_new).map(|at| DESCRIBING[at]).collect();
    assert_eq!((&data, new), (&before[0].0, vec!["last-modified"]));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_file_that_cannot_come_back_leaves_nothing_and_says_what_works() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let reused = store(&server, "", &[], b"its key is reused");
    let corrupt = store(&server, "", &[], b"corrupt in the backup");
    let of_deleted_volume = store(&server, "collection=gone", &[], b"gone");
    let first = store(&server, "", &[], b"first");
    let whole = store(&server, "cm=true", &[], &manifest(&[(&first, 5), (&reused, 17)]));
    let dir = back_up(&server);
    let refused = |fid: &str, message: &str| {
        fails(&server, &format!("restore {fid} --from"), dir.path(), message);
    };

    root.send(Method::DELETE, "/photos/cat", &[], Vec::new());
    refused(&fid_of_object(dir.path()), "belongs to an S3 object");
    fails(
        &Server::builder().start(),
        &format!("restore {first} --from"),
        dir.path(),
        "another cluster",
    );

    delete(&server, &corrupt);
    flip(&find(dir.path(), b"corrupt in the backup"));
    refused(&corrupt, "backup verify");
    assert_eq!(status(&server, &corrupt), 404);

    delete(&server, &reused);
    let other_cookie = format!("{}00000000", &reused[..reused.len() - 8]);
    // Only a restore replaces a tombstone that has another cookie.
    let gateway = format!("http://{}/gateway", server.volume_cluster_address());
    let url = format!("{gateway}/{other_cookie}?restore=missing");
    assert_eq!(send(Method::PUT, &url, &[PEER], b"another file".to_vec()).status, 201);
    refused(&reused, "now belongs to another file");
    assert_eq!(described(&server, &other_cookie).0, b"another file");

    // The first chunk is written before the second is refused.
    delete(&server, &format!("{whole}?cm=false"));
    delete(&server, &first);
    refused(&whole, "store it under a new fid");
    assert_eq!([&first, &whole].map(|fid| status(&server, fid)), [404, 404]);

    let volume = volume_of(&of_deleted_volume);
    administer(&server, &format!("volume delete {volume} --yes"));
    refused(&of_deleted_volume, &format!("`dulse volume restore {volume}`"));
}

#[test]
fn a_chunked_file_comes_back_into_a_cluster_that_requires_tokens() {
    let keys = tempfile::tempdir().unwrap();
    let key = keys.path().join("write");
    fs::write(&key, "the key for writes").unwrap();
    let flag = format!("--jwt-signing-key-file={}", key.display());
    let server = Server::builder().flag(&flag).start();
    let store_signed = |query: &str, data: &[u8]| {
        let assigned = get(&format!("{}/dir/assign?{query}", server.master_url())).json();
        let [fid, token] = ["fid", "auth"].map(|name| assigned[name].as_str().unwrap());
        let response = request(&server, Method::PUT, &format!("{fid}?jwt={token}&{query}"), data);
        assert_eq!(response.status, 201, "{}", response.text());
        fid.to_owned()
    };
    let chunk = store_signed("", b"signed");
    let whole = store_signed("cm=true", &manifest(&[(&chunk, 6)]));
    let dir = back_up(&server);
    administer(&server, &format!("delete {whole}"));
    succeeds(&server, &format!("restore {whole} --from"), dir.path());
    assert_eq!(described(&server, &whole).0, b"signed");
}
