//! `dulse ls` lists files by fid, and reports only orphans that can be deleted.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    process::Output,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use dulse_shared::clock::Clock;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    harness::{Role, Server, eventually},
    http::{attempt, send},
    needles::body,
    s3_client::Caller,
    scrubs::damage,
    site::{LIMIT, Site},
};

impl Site {
    pub(crate) fn list(&self, flags: &[&str]) -> BTreeMap<String, Value> {
        let output = self.command(&[&["ls", "--json"], flags].concat());
        assert!(output.status.success(), "{output:?}");
        let files = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        files
            .map(Result::unwrap)
            .map(|file| (file["fid"].as_str().unwrap().to_owned(), file))
            .collect()
    }

    /// Compares with a list that was made at `time`. Only older files can be orphans.
    pub(crate) fn compare(&self, list: &str, time: SystemTime) -> Output {
        self.compare_with(&[], list, time)
    }

    fn compare_with(&self, flags: &[&str], list: &str, time: SystemTime) -> Output {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, list).unwrap();
        file.as_file().set_modified(time).unwrap();
        self.command(
            &[&["ls", "--older-than=0s", "--compare", file.path().to_str().unwrap()], flags]
                .concat(),
        )
    }
}

/// The fids of the output's lines that begin with `state`.
pub(crate) fn fids_in(output: &Output, state: &str) -> BTreeSet<String> {
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    let rests = lines.filter_map(|line| line.strip_prefix(state)?.strip_prefix('\t'));
    rests.map(|rest| rest.split('\t').next().unwrap().to_owned()).collect()
}

fn stderr(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
}

#[test]
fn files_are_listed_as_they_were_uploaded() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let root = Caller::of(&server);
    root.put("/photos", Vec::new());
    root.put("/photos/cat", b"an object".to_vec());
    let (manifest, chunks) = site.store_chunks("chunks", &body(1, 250));
    let chunked = site.store("", "cm=true", &manifest);
    site.delete(&site.store("", "", b"deleted"));
    let large = site.store("", "", &body(2, 2 << 20));
    let headers = [
        ("content-type", "text/plain"),
        ("content-disposition", "attachment; filename*=UTF-8''a%0A1%2C01%09b"),
        ("seaweed-owner", "me"),
    ];
    let text = b"compressible ".repeat(9_000);
    let submit = format!("{}/submit?collection=texts&ts=1", site.master_url);
    let text_fid = send(Method::POST, &submit, &headers, text.clone()).json()["fid"].clone();
    let text_fid = text_fid.as_str().unwrap();

    let files = site.list(&[]);
    assert!(files.keys().eq(BTreeSet::from([&chunked, &large, &text_fid.to_owned()])), "{files:?}");
    let fields =
        |fid: &str, names: &[&str]| Value::from_iter(names.iter().map(|it| files[fid][it].clone()));
    assert_eq!(fields(&chunked, &["size", "name", "chunks"]), json!([250, "film.mp4", chunks]));
    assert_eq!(fields(&large, &["size", "metadata"]), json!([2 << 20, {}]));
    let described = fields(text_fid, &["size", "mime", "metadata", "collection"]);
    assert_eq!(described, json!([text.len(), "text/plain", { "Owner": "me" }, "texts"]));

    assert_eq!(site.list(&["--collection=texts", "--since=1h"]).len(), 1);
    assert_eq!([site.list(&["--until=1h"]).len(), site.list(&["--since=0s"]).len()], [0, 0]);
    let plain = String::from_utf8(site.command(&["ls"]).stdout).unwrap();
    assert!(plain.lines().map(|line| line.split('\t').count()).eq([5; 3]), "{plain}");
    assert!(stderr(&site.command(&["ls", "--collection=text"])).contains("has no such files"));
}

#[test]
fn an_orphan_is_old_unlisted_and_needed_by_no_other_file() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let [kept, orphan, lost] = [b"kept", b"lone", b"lost"].map(|it| site.store("site", "", it));
    site.delete(&lost);
    let (manifest, _) = site.store_chunks("site", &body(1, 250));
    let [chunked, _repeated] = [(); 2].map(|()| site.store("site", "cm=true", &manifest));
    let (manifest, chunks) = site.store_chunks("site", &body(2, 250));
    let damaged = site.store("site", "cm=true", &manifest);
    site.delete(&chunks[1]);
    site.store("other", "cm=true", &site.store_chunks("site", &body(3, 250)).0);
    let of_kept = json!({ "chunks": [{ "fid": kept, "size": 4 }], "name": "the-last-manifest" });
    site.store("site", "cm=true", of_kept.to_string().as_bytes());
    let invoice = site.store("invoices", "", b"of another application");
    let stale = format!("{},ff637037d6", invoice.split(',').next().unwrap());
    let time = now();
    site.store("site", "ts=1", b"recent");

    let list = format!(
        "\u{feff}fid\r\n\"{kept}_0\"\r\n\r\nhttp://example.com/files/{chunked}\n{damaged}\n{lost}\n{stale}"
    );
    let output = site.compare(&list, time);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fids_in(&output, "orphan"), [orphan].into());
    assert_eq!(fids_in(&output, "missing"), [lost, stale].into());
    assert_eq!(fids_in(&output, "missing-chunk"), [damaged].into());
    let counts = "1 orphan, 2 missing, 1 with a missing chunk; 2 not in the list, but sharing";
    assert!(stderr(&output).starts_with(counts), "{output:?}");

    let assert_refused = |list: &str, cause: &str| {
        let output = site.compare(list, time);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(
            fids_in(&output, "orphan").is_empty() && stderr(&output).contains(cause),
            "{output:?}"
        );
    };
    assert_refused("\n", "lists no fid");
    assert_refused(&format!("{kept}\n# {chunked}\n"), "line 2");
    assert_refused(&format!("{kept}\n(2 rows)\n"), "line 2");
    assert_refused(&format!("{kept}\n99,01637037d6\n"), "volume 99 does not exist");
    damage(&server, b"the-last-manifest");
    assert_refused(&list, "1 record cannot be read");
}

#[test]
fn a_comparison_keeps_to_its_collection_and_warns_of_a_list_that_may_be_outdated() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let [kept, invoice] =
        ["site", "invoices"].map(|collection| site.store(collection, "", b"kept"));
    site.store("invoices", "", b"lone");
    site.store("other", "cm=true", &site.store_chunks("site", &body(1, 250)).0);
    let (_, leftovers) = site.store_chunks_with("site", "chunkOf=00c0ffee12345678", &body(2, 50));
    assert!(site.expect(0, "ls").contains("left out 1 leftover chunk"));
    assert!(!site.list(&[]).contains_key(&leftovers[0]));

    let list = format!("{kept}\n{invoice}\n");
    let output = site.compare_with(&["--collection=site"], &list, now());
    assert_eq!(fids_in(&output, "orphan"), leftovers.into_iter().collect(), "{output:?}");
    assert!(output.status.success() && stderr(&output).contains("outdated copy"), "{output:?}");
    let output = site.compare_with(&["--collection=other"], &list, now());
    assert!(output.stdout.is_empty() && stderr(&output).contains("has no file of"), "{output:?}");
    let output = site.compare(&format!("fid;thumbnail\n{kept};{invoice}\n"), now());
    assert!(output.stdout.is_empty() && stderr(&output).contains(&invoice), "{output:?}");
}

#[test]
fn a_needle_that_is_known_to_be_corrupt_makes_the_listing_incomplete() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    site.store("", "", b"the-only-file");
    damage(&server, b"the-only-file");
    site.expect(1, "volume scrub");
    assert!(site.expect(1, "ls").contains("1 record cannot be read"));
}

struct History {
    /// The content of each file that the application knows.
    files: BTreeMap<String, Vec<u8>>,
    manifests: Vec<(String, Vec<u8>)>,
    orphans: BTreeSet<String>,
}

fn store_files(site: &Site, rng: &mut StdRng, seed: u64) -> History {
    let mut files = BTreeMap::new();
    let mut manifests = Vec::new();
    let mut orphans = BTreeSet::new();
    for number in 0..40 {
        let content = body(seed * 100 + number, rng.random_range(1..400));
        let (manifest, chunks) = site.store_chunks("", &content);
        match rng.random_range(0..4) {
            // The upload broke off.
            0 => orphans.extend(chunks),
            // The application lost the file's fid.
            1 => drop(orphans.insert(site.store("", "cm=true", &manifest))),
            // With two attempts, the response to the first was lost.
            attempts => {
                let fid = (1..attempts)
                    .map(|_| site.store("", "cm=true", &manifest))
                    .fold(String::new(), |_, fid| fid);
                manifests.push((fid.clone(), manifest));
                files.insert(fid, content);
            }
        }
    }
    History { files, manifests, orphans }
}

fn run_history(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let [first, _second, mut mortal] = [(); 3].map(|()| master.volume_server().start());
    let site = &Site::of(&master, &first);
    let History { mut files, manifests, orphans } = store_files(site, rng, seed);
    let list = files.keys().map(|fid| fid.clone() + "\n").collect::<String>();
    let time = now();

    let is_done = AtomicBool::new(false);
    let reported = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let rng = &mut StdRng::seed_from_u64(seed);
            let mut added = Vec::new();
            for stamp in (1..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let (fid, manifest) = manifests.choose(rng).unwrap();
                site.try_put(&format!("{fid}?cm=true&ts={stamp}"), manifest);
                let content = body(stamp, 150);
                added
                    .push((site.store("", "cm=true", &site.store_chunks("", &content).0), content));
                if stamp % 5 == 0 {
                    site.command(&["volume", "vacuum", "--garbage-threshold=0"]);
                }
            }
            added
        });
        let death = rng.random_range(1..5);
        let comparisons = (0..6).map(|round| {
            if round == death {
                mortal.kill9();
            }
            site.compare(&list, time)
        });
        let reported: Vec<_> = comparisons.collect();
        is_done.store(true, Ordering::Relaxed);
        files.extend(writer.join().unwrap());
        reported
    });

    assert!(reported.iter().any(|output| output.status.success()), "{reported:?}");
    for output in &reported {
        let expected = if output.status.success() { &orphans } else { &BTreeSet::new() };
        assert_eq!(fids_in(output, "orphan"), *expected, "seed {seed}: {output:?}");
        assert!(
            fids_in(output, "missing").is_empty() && fids_in(output, "missing-chunk").is_empty()
        );
    }
    orphans.iter().for_each(|fid| site.delete(fid));
    for (fid, content) in files {
        let url = format!("{}/{fid}", site.volume_url);
        let read =
            || attempt(Method::GET, &url, &[], Vec::new()).ok().filter(|it| it.status != 503);
        assert_eq!(eventually("a read", LIMIT, read).body, content, "seed {seed}: {fid}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_deleting_the_orphans_that_a_busy_cluster_reports_loses_no_file() {
    (0..2).for_each(run_history);
}

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(Clock::System.wall_ns())
}
