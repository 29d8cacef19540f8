//! A client that compares dates, such as `wget -N`, gets the content that a restore has brought back.

use std::{fs, process::Command};

use tempfile::TempDir;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    backup::commands::{back_up, succeeds},
    harness::{Server, run},
    prerequisites::skip,
    site::Site,
};

/// A directory that `wget -N` keeps up to date.
struct Mirror(TempDir);

impl Mirror {
    /// Skips the test if wget is not installed.
    fn new() -> Option<Self> {
        if Command::new("wget").arg("--version").output().is_err() {
            skip("wget");
            return None;
        }
        Some(Self(tempfile::tempdir().unwrap()))
    }

    /// Updates the copy of a file, and returns its content.
    fn update(&self, site: &Site, fid: &str) -> String {
        let mut wget = Command::new("wget");
        wget.args(["--no-config", "--no-proxy", "--tries=1", "-N", "-P"]).arg(self.0.path());
        let output = run(wget.arg(format!("{}/{fid}", site.volume_url)));
        assert!(output.status.success(), "{output:?}");
        fs::read_to_string(self.0.path().join(fid)).unwrap()
    }
}

/// Overwrites a file with content of the same length, so that wget can go only by the date.
fn overwrite(site: &Site, mirror: &Mirror, fid: &str, query: &str) {
    site.try_put(&format!("{fid}?{query}"), b"mistaken").unwrap();
    assert_eq!(mirror.update(site, fid), "mistaken");
}

#[test]
fn wget_notices_an_undelete_of_earlier_content() {
    let Some(mirror) = Mirror::new() else { return };
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let fids = ["", "ts=1500000000", "", ""].map(|query| site.store("", query, b"original"));
    let [plain, dated, postdated, deleted] = &fids;
    let since = OffsetDateTime::now_utc();
    for fid in [plain, dated, deleted] {
        overwrite(&site, &mirror, fid, "");
    }
    overwrite(&site, &mirror, postdated, &format!("ts={}", since.unix_timestamp() + 600));
    site.delete(deleted);

    site.expect(0, &format!("undelete --overwrite --since={}", since.format(&Rfc3339).unwrap()));
    assert_eq!(fids.map(|fid| mirror.update(&site, &fid)), ["original"; 4]);
}

#[test]
fn wget_notices_a_restore_of_earlier_content() {
    let Some(mirror) = Mirror::new() else { return };
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let fid = site.store("", "", b"original");
    let backup = back_up(&server);
    overwrite(&site, &mirror, &fid, "");

    succeeds(&server, &format!("restore {fid} --overwrite --from"), backup.path());
    assert_eq!(mirror.update(&site, &fid), "original");
}
