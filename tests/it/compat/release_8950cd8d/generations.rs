//! A store in MinIO's dialect keeps that dialect and its websites, and so does each generation of its backup.
//!
//! `tests/fixtures/write_generations.py` recorded the release's responses at each generation. The servers here run
//! as `dulse server`, so the dialect can come only from the stored data.

use std::{collections::BTreeMap, path::Path};

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::RELEASE;
use crate::{
    compat::release_stores::{Exchange, LIMIT, Unpacked, assert_same_rows, send_to_fid},
    deployment::minio::url,
    harness::{Server, ServerBuilder, dulse, eventually, run},
    http::send,
    s3_client::Caller,
    s3_postgres::{NO_URL, URL},
};

const ROOT: &str = "minioadmin";

#[derive(Deserialize)]
struct Expected {
    /// The credentials, by user.
    keys: BTreeMap<String, Value>,
    /// The generations, oldest first. The last one describes the store itself.
    generations: Vec<Generation>,
    /// The output of `dulse backup generations --json`.
    listing: Value,
}

#[derive(Deserialize)]
struct Generation {
    /// The content of each fid, or none if it was deleted.
    files: BTreeMap<String, Option<String>>,
    exchanges: Vec<Exchange>,
    visits: Vec<Visit>,
}

/// A request to the website port, and its response.
#[derive(Deserialize)]
struct Visit {
    host: String,
    path: String,
    status: u16,
    location: Option<String>,
    /// The body, or `None` for a redirect.
    body: Option<String>,
}

impl Expected {
    /// Compares a server's responses with those that the release gave at a generation.
    fn verify(&self, server: &Server, number: usize) {
        let generation = &self.generations[number - 1];
        for (fid, content) in &generation.files {
            let answer = send_to_fid(server, &Method::GET, fid);
            assert_eq!(&(answer.status != 404).then(|| answer.text()), content, "{fid}");
        }
        let s3_url = server.s3_url();
        generation.exchanges.iter().for_each(|exchange| exchange.verify(&s3_url, &self.keys));
        let website_url = url(server, "websites");
        generation.visits.iter().for_each(|visit| visit.verify(&website_url));
    }
}

impl Visit {
    fn verify(&self, website_url: &str) {
        let what = format!("{}{}", self.host, self.path);
        let page = format!("{website_url}{}", self.path);
        let answer = send(Method::GET, &page, &[("host", &self.host)], Vec::new());
        // The release distinguished a private page from a missing one.
        let is_private = self.status == 403;
        let status = if is_private { 404 } else { self.status };
        assert_eq!(answer.status, status, "{what}: {}", answer.text());
        // The release named the host in a redirect that is now relative.
        let origin = format!("http://{}", self.host);
        let location = self.location.as_deref().map(|it| it.strip_prefix(&origin).unwrap_or(it));
        assert_eq!(answer.header("location").as_deref(), location, "{what}");
        if let Some(body) = &self.body {
            assert_eq!(answer.text(), *body, "{what}");
        }
    }
}

/// The root key comes from a server's settings, and is not stored.
fn server_with_websites() -> ServerBuilder {
    Server::builder()
        .env(URL, NO_URL)
        .env("DULSE_S3_ACCESS_KEY", ROOT)
        .env("DULSE_S3_SECRET_KEY", ROOT)
        .flag("--s3-website=0")
}

/// Runs `dulse backup COMMAND BACKUP FLAGS`, which has to succeed, and returns its output.
#[track_caller]
fn succeed(command: &str, backup: &Path, flags: &[&str]) -> String {
    let output = run(dulse().env(URL, NO_URL).args(["backup", command]).arg(backup).args(flags));
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn listing(backup: &Path) -> Value {
    serde_json::from_str(&succeed("generations", backup, &["--json"])).unwrap()
}

fn restore(backup: &Path, number: usize) -> Server {
    let server = server_with_websites().start();
    let flags = ["--master", &server.master_address(), "--at", &number.to_string()];
    succeed("restore-cluster", backup, &flags);
    server
}

#[test]
fn every_generation_is_restored_with_its_websites_and_its_dialect() {
    let unpacked = Unpacked::new(RELEASE, "generations");
    let expected: Expected = unpacked.expected();
    let backup = unpacked.path().join("backup");
    succeed("verify", &backup, &[]);
    let rows = |listing: &Value| listing["generations"].as_array().unwrap().clone();
    assert_same_rows(&rows(&listing(&backup)), &rows(&expected.listing));

    assert_eq!(expected.generations.len(), 3);
    for number in 1..=3 {
        expected.verify(&restore(&backup, number), number);
    }
}

#[test]
fn a_store_keeps_its_websites_and_its_dialect_and_continues_its_backup() {
    let unpacked = Unpacked::new(RELEASE, "generations");
    let expected: Expected = unpacked.expected();
    let server = server_with_websites().dir(unpacked.path().join("drive")).start();
    expected.verify(&server, 3);

    // When the clock of a store that was off for days catches up, its open batch is sealed as abandoned.
    let root = Caller::new(&server, &expected.keys[ROOT]);
    let put = || Some(root.send(Method::PUT, "/site//upgraded", &[], b"upgraded".to_vec()));
    let stored = eventually("an upload", LIMIT, || put().filter(|answer| answer.status != 503));
    assert_eq!(stored.status, 200, "{}", stored.text());

    // Without its stored `--keep-last 4`, a named backup would expire the first generation.
    let backup = unpacked.path().join("backup");
    succeed("create", &backup, &["--master", &server.master_address(), "--name=nightly"]);
    succeed("verify", &backup, &[]);
    assert_eq!(listing(&backup)["retention"], expected.listing["retention"]);
    expected.verify(&restore(&backup, 1), 1);
    let latest = restore(&backup, 4);
    expected.verify(&latest, 3);
    assert_eq!(Caller::new(&latest, &expected.keys[ROOT]).get("/site/upgraded").text(), "upgraded");
}
