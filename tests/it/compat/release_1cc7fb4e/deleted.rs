//! What the release has deleted or overwritten can be undeleted, its lapses are reported, and its chunked
//! files are whole.
//!
//! `tests/fixtures/write_deleted.py` packs the cluster with the responses of the release.

use std::collections::BTreeMap;

use reqwest::Method;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;

use super::RELEASE;
use crate::{
    compat::release_stores::{
        Expected, LIMIT, LOWEST_LEVEL, Unpacked, ask, assert_same_rows, crash, feature_level,
        send_to_fid,
    },
    harness::{Server, eventually},
    s3_client::hex,
};

const VACUUM: [&str; 3] = ["volume", "vacuum", "--garbage-threshold=0"];

/// The fields of `expected.json` beside those of [`Expected`].
#[derive(Deserialize)]
struct History {
    /// A file that an erase has dropped.
    erased_fid: String,
    /// A time after the erase, and before all other deletes and overwrites.
    since: String,
    /// The first content of each small file that was deleted or overwritten since then.
    originals: BTreeMap<String, String>,
    chunked: BTreeMap<String, ChunkedFile>,
    /// The lines of `dulse ls --json`.
    listing: Vec<Value>,
    /// The same with `--deleted`, from [`Self::since`] on.
    deleted_listing: Vec<Value>,
}

#[derive(Deserialize)]
struct ChunkedFile {
    sha256: String,
    is_deleted: bool,
}

struct Cluster {
    servers: Vec<Server>,
    expected: Expected,
    history: History,
    unpacked: Unpacked,
}

#[test]
fn deleted_files_are_listed_and_return_before_the_upgrade_is_finalized() {
    let mut cluster = Cluster::start();
    cluster.verify_history();
    cluster.undelete_all();
    assert_eq!(feature_level(cluster.master()), LOWEST_LEVEL);
}

#[test]
#[ignore = "scenario"]
fn scenario_deleted_files_outlast_finalizing_a_vacuum_and_a_crash() {
    let mut cluster = Cluster::start();
    cluster.unpacked.finalize(cluster.master());
    cluster.verify_history();
    cluster.succeed(&VACUUM);
    cluster.servers = crash(cluster.servers);
    cluster.verify_history();
    cluster.undelete_all();
    cluster.delete_all();
}

impl Cluster {
    fn start() -> Self {
        let unpacked = Unpacked::new(RELEASE, "deleted");
        let expected: Expected = unpacked.expected();
        let servers = unpacked.start(&expected.commands);
        expected.verify(&servers[0]);
        Self { servers, expected, history: unpacked.expected(), unpacked }
    }

    fn master(&self) -> &Server {
        &self.servers[0]
    }

    /// Repeats a command until it succeeds, as it does once every server has reported. Returns its output.
    fn succeed(&self, words: &[&str]) -> String {
        eventually(&words.join(" "), LIMIT, || {
            let output = self.unpacked.admin(&self.master().master_address(), words);
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        })
    }

    /// The rows of `dulse ls`, ordered by fid.
    fn list(&self) -> Vec<Value> {
        rows(self.succeed(&["ls", "--json"]).as_bytes())
    }

    fn is_finalized(&self) -> bool {
        feature_level(self.master()) > LOWEST_LEVEL
    }

    fn verify_files(&self) {
        self.expected.verify_data(self.master());
        for (fid, file) in &self.history.chunked {
            let answer = send_to_fid(self.master(), &Method::GET, fid);
            let found = (answer.status != 404).then(|| hex(digest(&SHA256, &answer.body).as_ref()));
            assert_eq!(found.as_ref(), (!file.is_deleted).then_some(&file.sha256), "{fid}");
        }
    }

    /// Asserts that files read and list as the release left them, and that its lapse is reported.
    fn verify_history(&self) {
        let History { erased_fid, since, listing, deleted_listing, .. } = &self.history;
        self.verify_files();
        assert_same_rows(&self.list(), &by_fid(listing.clone()));
        // The release's files state no period, so after finalizing nothing proves that the list is complete.
        let code = if self.is_finalized() { 1 } else { 0 };
        let deleted = eventually("all deleted files are listed", LIMIT, || {
            let words = ["ls", "--json", "--deleted", "--since", since];
            let output = self.unpacked.admin(&self.master().master_address(), &words);
            let is_settled = !String::from_utf8_lossy(&output.stderr).contains("not searched");
            (is_settled && output.status.code() == Some(code)).then(|| rows(&output.stdout))
        });
        assert_same_rows(&deleted, &by_fid(deleted_listing.clone()));

        for words in [&["undelete", erased_fid][..], &["ls", "--deleted"]] {
            let output = self.unpacked.admin(&self.master().master_address(), words);
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            let message = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(message.contains("has not kept all files"), "{message}");
        }
        eventually("the status names the lapse", LIMIT, || {
            ask(self.master(), "/cluster/health").to_string().contains("UNDELETE_GAP").then_some(())
        });
    }

    fn undelete_all(&mut self) {
        let mut words = vec!["undelete", "--since", &self.history.since, "--overwrite"];
        words.extend(self.is_finalized().then_some("--incomplete"));
        let output = self.unpacked.succeed(&self.master().master_address(), &words);
        assert!(output.contains("5 restored, 3 replaced"), "{output}");
        for (fid, content) in &self.history.originals {
            self.expected.files.insert(fid.clone(), Some(content.clone()));
        }
        self.history.chunked.values_mut().for_each(|file| file.is_deleted = false);
        self.verify_files();
    }

    /// A chunk that outlasted its file would be listed.
    fn delete_all(&mut self) {
        let live = self.expected.files.iter().filter(|(_, content)| content.is_some());
        for fid in live.map(|(fid, _)| fid).chain(self.history.chunked.keys()) {
            assert_eq!(send_to_fid(self.master(), &Method::DELETE, fid).status, 202, "{fid}");
        }
        self.expected.files.values_mut().for_each(|content| *content = None);
        self.history.chunked.values_mut().for_each(|file| file.is_deleted = true);
        self.verify_files();
        eventually("nothing is listed", LIMIT, || self.list().is_empty().then_some(()));
    }
}

fn rows(json_lines: &[u8]) -> Vec<Value> {
    by_fid(
        serde_json::Deserializer::from_slice(json_lines).into_iter().map(Result::unwrap).collect(),
    )
}

fn by_fid(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_key(|row| row["fid"].to_string());
    rows
}
