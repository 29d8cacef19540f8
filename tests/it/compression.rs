//! Compression saves space, and changes no response but those to browsers.

pub mod browsers;
mod differential;
mod load;

use std::fs;

use reqwest::Method;

use crate::{
    backup::commands::{back_up, succeeds},
    harness::{Server, dulse, run},
    http::{get, send},
    needles::{Needles, body, text},
};

const LEN: usize = 300_000;

/// The bytes that uploads have added to the server's volumes since its start.
fn stored_bytes(server: &Server) -> usize {
    let metrics = get(&format!("{}/metrics", server.volume_url())).text();
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("dulse_upload_stored_bytes_total "));
    value.unwrap().parse().unwrap()
}

#[test]
fn content_decides_and_the_setting_affects_only_new_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::builder().dir(dir.path()).start();
    let mut needles = Needles::default();
    needles.put(&server, &body(1, LEN));
    needles.put(&server, &text(1, 2_047));
    assert_eq!(stored_bytes(&server), LEN + 2_047);
    let fid = needles.put(&server, &text(2, LEN)).fid;
    assert!(stored_bytes(&server) < LEN + LEN / 3);
    assert!(server.terminate().success());

    let server = Server::builder().dir(dir.path()).flag("--compression=off").start();
    needles.put(&server, &text(3, LEN));
    let url = format!("{}/{fid}", server.volume_url());
    assert_eq!(send(Method::PUT, &url, &[], text(2, LEN)).status, 204);
    assert_eq!(stored_bytes(&server), LEN);
    needles.assert_kept(&server);
}

#[test]
fn a_restored_or_exported_file_is_as_it_was_uploaded() {
    let mut server = Server::builder().start();
    let mut needles = Needles::default();
    let files = [LEN, 3 << 20].map(|len| (needles.put(&server, &text(1, len)), len));
    let backup = back_up(&server);
    for (file, len) in &files {
        let before = get(&file.url);
        assert_eq!(send(Method::DELETE, &file.url, &[], Vec::new()).status, 202);
        succeeds(&server, &format!("restore {} --from", file.fid), backup.path());
        let after = send(Method::GET, &file.url, &[("accept-encoding", "gzip")], Vec::new());
        assert!(after.body == text(1, *len));
        assert_eq!(after.header("etag"), before.header("etag"));
    }
    assert!(server.terminate().success());
    for flags in [&[][..], &["--raw"]] {
        let out = tempfile::tempdir().unwrap();
        let mut export = dulse();
        export.arg("export").arg(server.dir()).arg("--to").arg(out.path());
        let output = run(export.args(["--volume=1"]).args(flags));
        assert!(output.status.success(), "{output:?}");
        let volume = fs::read_dir(out.path()).unwrap().flatten().find(|it| it.path().is_dir());
        let exported = fs::read_dir(volume.unwrap().path()).unwrap().flatten();
        let exported: Vec<_> = exported.filter_map(|file| fs::read(file.path()).ok()).collect();
        assert!(files.iter().all(|(_, len)| exported.contains(&text(1, *len))), "{flags:?}");
    }
}
