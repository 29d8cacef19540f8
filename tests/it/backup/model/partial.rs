//! Seeded histories of partial restores, some beside concurrent writes.
//!
//! Without `--overwrite`, no restore changes content that exists. Nobody can read what a restore
//! has written unless they could in the backup, and a public object returns public,
//! or is counted. A dry run changes nothing, and prints what the run does.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    backup::{
        commands::{administer, command, succeeds},
        partial::{add_key, destroy},
        serving,
    },
    harness::run,
    http::{Answer, get, send},
    s3_client::{Caller, element},
    s3_protocol::store::{FIRST_PART, Store},
};

/// The buckets, of which the second has versioning.
const BUCKETS: [&str; 2] = ["plain", "versioned"];
const KEYS: [&str; 5] = ["a", "a/1", "a/10", "a/2", "b"];
const TARGETS: [&str; 5] = ["", "", "a/", "a/1", "a"];
const FILES: usize = 3;
/// The ACLs of uploads: none, public, and a grant to the user `reader`.
const ACLS: [&[(&str, &str)]; 3] =
    [&[], &[("x-amz-acl", "public-read")], &[("x-amz-grant-read", "id=reader")]];
const REFUSED: &str = "refused";
const ROUNDS: usize = 10;
/// Limits the concurrent writes, because a restore gives up on a key that keeps changing.
const MAX_CONCURRENT_WRITES: usize = 40;
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

/// What clients see of an object or a file.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Seen {
    content: String,
    etag: Option<String>,
    /// Who can read an object, by access key. The empty one is an anonymous client.
    readers: BTreeSet<String>,
}

/// The objects by `BUCKET/KEY`, and the files by fid. A bucket is the empty object `BUCKET/`, whose
/// readers are those that its policy allows.
type State = BTreeMap<String, Seen>;

struct History {
    random: StdRng,
    store: Store,
    /// The present holder of the user name `reader`. Earlier holders were deleted.
    reader: Caller,
    fids: Vec<String>,
    dir: TempDir,
    /// The state of each generation, from the first.
    generations: Vec<State>,
}

/// One restore.
#[derive(Debug)]
struct Step {
    words: String,
    generation: usize,
    overwrites: bool,
    /// The objects or files that the target covers.
    scope: Vec<String>,
    /// Whether the generation has the target.
    is_found: bool,
}

impl History {
    /// Plays one history, and returns the outcomes that occurred.
    fn play(seed: u64) -> BTreeSet<String> {
        let store = Store::start();
        let fids = (0..FILES).map(|_| serving::store(&store.server, "", &[], b"first")).collect();
        let dir = tempfile::tempdir().unwrap();
        let random = StdRng::seed_from_u64(seed);
        let reader = add_reader(&store);
        let mut history = Self { random, store, reader, fids, dir, generations: Vec::new() };
        let mut outcomes = BTreeSet::new();
        for _ in 0..ROUNDS {
            history.change(12, 0.1);
            succeeds(&history.store.server, "backup create --keep-last=20", history.dir.path());
            history.generations.push(history.state());
            history.change(8, 0.5);
            for _ in 0..2 {
                let step = history.choose();
                println!("seed {seed}: {step:?}");
                let lines = history.restore(&step);
                outcomes
                    .extend(lines.iter().filter_map(|it| it.split(' ').next()).map(str::to_owned));
            }
        }
        outcomes
    }

    fn has_bucket(&self, bucket: &str) -> bool {
        self.store.signed(&format!("HEAD /{bucket}"), &[], "").status == 200
    }

    fn change(&mut self, count: usize, deletions: f64) {
        for bucket in BUCKETS.into_iter().filter(|bucket| !self.has_bucket(bucket)) {
            self.store.ok(&format!("PUT /{bucket}"), &[], "");
            if bucket == "versioned" {
                self.store.ok("PUT /versioned?versioning", &[], VERSIONING);
            }
        }
        let names = self.names();
        for _ in 0..count {
            let name = names.choose(&mut self.random).unwrap();
            let content = self.random.random::<u64>().to_string();
            let is_delete = self.random.random_bool(deletions);
            let acl = ACLS.choose(&mut self.random).unwrap();
            self.write(name, (!is_delete).then_some(content.as_str()), acl);
        }
        self.change_access();
        if self.random.random_bool(deletions) {
            let bucket = BUCKETS.choose(&mut self.random).unwrap();
            destroy(&self.store, bucket);
        }
    }

    /// May set or delete a bucket's policy, or replace the reader by a namesake.
    fn change_access(&mut self) {
        let bucket = BUCKETS.choose(&mut self.random).unwrap();
        let policy = json!({"Version": "2012-10-17", "Statement": [{
            "Effect": "Allow",
            "Principal": {"AWS": "reader"},
            "Action": "s3:GetObject",
            "Resource": format!("arn:aws:s3:::{bucket}/*"),
        }]});
        match self.random.random_range(0..5) {
            0 | 1 => {
                drop(self.store.ok(&format!("PUT /{bucket}?policy"), &[], &policy.to_string()))
            }
            2 => drop(self.store.ok(&format!("DELETE /{bucket}?policy"), &[], "")),
            3 => {
                administer(&self.store.server, "s3 user delete reader");
                self.reader = add_reader(&self.store);
            }
            _ => {}
        }
    }

    fn names(&self) -> Vec<String> {
        let objects = BUCKETS.iter().flat_map(|bucket| KEYS.map(|key| format!("{bucket}/{key}")));
        objects.chain(self.fids.iter().cloned()).collect()
    }

    /// Uploads or deletes an object or a file. Returns false if there is no such bucket or file.
    fn write(&self, name: &str, content: Option<&str>, acl: &[(&str, &str)]) -> bool {
        let method = if content.is_some() { Method::PUT } else { Method::DELETE };
        let body = content.unwrap_or_default().into();
        let answer = if name.contains(',') {
            send(method, &format!("{}/{name}", self.store.server.volume_url()), &[], body)
        } else {
            if content.is_some_and(|text| text.ends_with(['0', '1', '2'])) {
                return self.write_in_parts(name, body, acl);
            }
            let headers = if content.is_some() { acl } else { &[] };
            self.store.caller.send(method, &format!("/{name}"), headers, body)
        };
        assert!(answer.status < 300 || answer.status == 404, "{name}: {}", answer.text());
        answer.status < 300
    }

    /// Stores an object by a multipart upload. Returns false if there is no such bucket.
    fn write_in_parts(&self, name: &str, body: Vec<u8>, acl: &[(&str, &str)]) -> bool {
        let begun = self.store.signed(&format!("POST /{name}?uploads"), acl, "");
        if begun.status == 404 {
            return false;
        }
        let upload = format!("/{name}?uploadId={}", element(&begun.text(), "UploadId"));
        self.store.caller.put(&format!("{upload}&partNumber=1"), body);
        assert!(
            self.store.ok(&format!("POST {upload}"), &[], FIRST_PART).text().contains("<ETag>")
        );
        true
    }

    fn read(&self, name: &str) -> Answer {
        if name.contains(',') {
            get(&format!("{}/{name}", self.store.server.volume_url()))
        } else {
            self.store.caller.get(&format!("/{name}"))
        }
    }

    fn readers(&self, name: &str) -> BTreeSet<String> {
        let anonymous = self.store.unsigned(&format!("GET /{name}"), &[], "");
        let signed = self.reader.get(&format!("/{name}"));
        let mut readers = BTreeSet::new();
        if anonymous.status == 200 {
            readers.insert(String::new());
        } else if signed.status == 200 {
            readers.insert(self.reader.access_key.clone());
        }
        readers
    }

    /// The readers of a private object that is stored in the bucket for the moment.
    fn readers_by_policy(&self, bucket: &str) -> BTreeSet<String> {
        let probe = format!("{bucket}/probe");
        let version = self.store.ok(&format!("PUT /{probe}"), &[], "").header("x-amz-version-id");
        let readers = self.readers(&probe);
        let version = version.unwrap_or_else(|| "null".to_owned());
        self.store.ok(&format!("DELETE /{probe}?versionId={version}"), &[], "");
        readers
    }

    fn state(&self) -> State {
        let mut state = State::new();
        for bucket in BUCKETS.into_iter().filter(|bucket| self.has_bucket(bucket)) {
            let readers = self.readers_by_policy(bucket);
            state
                .insert(format!("{bucket}/"), Seen { content: String::new(), etag: None, readers });
        }
        for name in self.names() {
            let answer = self.read(&name);
            assert!([200, 404].contains(&answer.status), "{name}: {}", answer.text());
            if answer.status == 200 {
                let readers =
                    if name.contains(',') { BTreeSet::new() } else { self.readers(&name) };
                let etag = answer.header("etag");
                state.insert(name, Seen { content: answer.text(), etag, readers });
            }
        }
        state
    }

    fn choose(&mut self) -> Step {
        let generation = self.random.random_range(0..self.generations.len());
        let overwrites = self.random.random_bool(0.3);
        let saved = &self.generations[generation];
        let (target, scope, is_found) = if self.random.random_bool(0.25) {
            let is_found = self.fids.iter().all(|fid| saved.contains_key(fid));
            (self.fids.join(" "), self.fids.clone(), is_found)
        } else {
            let bucket = BUCKETS.choose(&mut self.random).unwrap();
            let path = format!("{bucket}/{}", TARGETS.choose(&mut self.random).unwrap());
            let is_covered =
                |name: &String| *name == path || (path.ends_with('/') && name.starts_with(&path));
            let scope = self.names().into_iter().filter(is_covered).collect();
            let is_bucket = path == format!("{bucket}/");
            (
                format!("s3://{}", if is_bucket { bucket } else { path.as_str() }),
                scope,
                saved.keys().any(is_covered),
            )
        };
        let overwrite = if overwrites { " --overwrite" } else { "" };
        let words = format!("restore {target} --at={}{overwrite}", generation + 1);
        Step { words, generation, overwrites, scope, is_found }
    }

    /// Runs a restore, and returns its lines without the summary's prefix, sorted. If it is refused
    /// for its bucket's policy, the only line is [`REFUSED`].
    fn run(&self, step: &Step, flags: &str) -> Vec<String> {
        let mut command = command(&self.store.server, &format!("{}{flags} --from", step.words));
        let output = run(command.arg(self.dir.path()));
        if String::from_utf8_lossy(&output.stderr).contains("has a policy or an ACL") {
            assert_eq!(output.status.code(), Some(1), "{output:?}");
            return vec![REFUSED.to_owned()];
        }
        assert_eq!(output.status.code(), Some(i32::from(!step.is_found)), "{output:?}");
        let account = String::from_utf8(output.stderr).unwrap();
        let omissions = account.lines().filter(|line| line.starts_with("left out grants"));
        let text = String::from_utf8(output.stdout).unwrap() + &omissions.collect::<String>();
        let text = text.replace("dry run, nothing was changed: ", "");
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }

    fn restore(&mut self, step: &Step) -> Vec<String> {
        let before = self.state();
        let predicted = self.run(step, " --dry-run");
        assert_eq!(self.state(), before, "a dry run has changed something");
        let has_writer = !step.overwrites && self.random.random();
        let (lines, written) = if has_writer {
            self.run_beside_writes(step)
        } else {
            (self.run(step, ""), BTreeMap::new())
        };
        assert!(has_writer || lines == predicted, "{lines:?} after the dry run {predicted:?}");
        let after = self.state();
        let saved = &self.generations[step.generation];
        let content = |state: &State, name: &str| state.get(name).map(|seen| seen.content.clone());
        let is_refused = lines == [REFUSED];
        for name in self.names() {
            let restored =
                content(saved, &name).filter(|_| step.scope.contains(&name) && !is_refused);
            let existing = content(&before, &name);
            let expected =
                if step.overwrites { restored.or(existing) } else { existing.or(restored) };
            assert_eq!(content(&after, &name), written.get(&name).cloned().or(expected), "{name}");
        }
        for (name, seen) in after.iter().filter(|(name, _)| !written.contains_key(*name)) {
            match before.get(name) {
                Some(present) if present.content == seen.content => assert_eq!(seen, present),
                present => Self::check_restored(name, seen, &saved[name], present, &lines),
            }
        }
        if is_refused {
            let bucket = step.scope[0].split_inclusive('/').next().unwrap();
            let now = &before[bucket].readers;
            assert!(
                now.is_empty() || *now != saved[bucket].readers,
                "{bucket} is shared as it was"
            );
        }
        lines
    }

    /// Judges an object or a bucket that a restore has written over `present`.
    fn check_restored(
        name: &str,
        seen: &Seen,
        saved: &Seen,
        present: Option<&Seen>,
        lines: &[String],
    ) {
        for reader in &seen.readers {
            assert!(saved.is_read_by(reader), "{reader:?} could not read {name} in the backup");
            let is_widened = present.is_some_and(|it| !it.is_read_by(reader));
            assert!(!is_widened, "an overwrite has given {reader:?} access to {name}");
        }
        if !name.contains(',') {
            assert_eq!(seen.etag, saved.etag, "{name}");
        }
        let is_dropped = lines.iter().any(|line| line.contains("grants in the ACLs"));
        assert!(is_dropped || !saved.is_read_by("") || seen.is_read_by(""), "{name} is private");
    }

    /// Runs a restore while a client keeps deleting and uploading the missing names of its scope.
    /// Returns the restore's lines, and what the client wrote last.
    fn run_beside_writes(&self, step: &Step) -> (Vec<String>, BTreeMap<String, String>) {
        let before = self.state();
        let missing: Vec<_> = step.scope.iter().filter(|it| !before.contains_key(*it)).collect();
        thread::scope(|scope| {
            let restore = scope.spawn(|| self.run(step, ""));
            let mut written = BTreeMap::<String, String>::new();
            let mut round = 0;
            while round < MAX_CONCURRENT_WRITES && !restore.is_finished() {
                let Some(name) = missing.get(round % missing.len().max(1)) else { break };
                if let Some(earlier) = written.get(*name) {
                    assert_eq!(self.read(name).text(), *earlier, "{name} was replaced");
                }
                let content = format!("concurrent {round}");
                // The delete lets the restore find the name missing, just before the upload.
                self.write(name, None, &[]);
                if self.write(name, Some(&content), &[]) {
                    written.insert((*name).clone(), content);
                }
                round += 1;
            }
            (restore.join().unwrap(), written)
        })
    }
}

fn add_reader(store: &Store) -> Caller {
    administer(&store.server, "s3 user add reader");
    add_key(store, " --user=reader")
}

impl Seen {
    fn is_read_by(&self, reader: &str) -> bool {
        self.readers.contains(reader) || self.readers.contains("")
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_partial_restores_add_only_what_is_missing_and_as_their_dry_runs_say() {
    History::play(std::env::var("DULSE_BACKUP_SEED").map_or(1, |seed| seed.parse().unwrap()));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_partial_restores_of_many_histories_add_only_what_is_missing() {
    let outcomes: BTreeSet<String> = (2..12).flat_map(History::play).collect();
    for outcome in ["created", "restored", "replaced", "differs", "failed", REFUSED] {
        assert!(outcomes.contains(outcome), "no history had the outcome {outcome}");
    }
}
