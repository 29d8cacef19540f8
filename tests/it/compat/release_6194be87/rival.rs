//! A diverged copy of a directory, which the release recorded as a rival, takes over only by a command.
//!
//! The fixture has the master and both copies. The rival has the higher generation and
//! epochs, so it would otherwise pass for a directory that is ahead of its masters.

use std::{collections::BTreeMap, fs, path::PathBuf, thread::sleep};

use reqwest::Method;
use serde::Deserialize;

use super::RELEASE;
use crate::{
    compat::release_stores::{
        LIMIT, LOWEST_LEVEL, Unpacked, WATCH, ask, await_finding, feature_level,
        is_healthy_for_its_age, send_to_fid,
    },
    harness::{Server, ServerBuilder, eventually},
    http::get,
    s3_postgres::{NO_URL, URL},
};

const RIVAL: &str = "127.0.85.3:7080";

/// The content of each fid.
type Files = BTreeMap<String, String>;

#[derive(Deserialize)]
struct Expected {
    /// The arguments of `master`, `recorded` and `rival`.
    commands: BTreeMap<String, Vec<String>>,
    common_files: Files,
    recorded_files: Files,
    rival_files: Files,
}

struct Fork {
    master: Server,
    expected: Expected,
    unpacked: Unpacked,
}

#[test]
#[ignore = "scenario"]
fn scenario_a_rival_that_runs_alone_is_refused_before_and_after_finalizing() {
    let mut fork = Fork::start();
    let rival_volumes = fork.rival_volumes();
    assert!(!rival_volumes.is_empty());
    fork.assert_rival_is_refused();
    fork.finalize();
    fork.assert_rival_is_refused();
    assert_eq!(fork.rival_volumes(), rival_volumes);

    let _recorded = fork.server("recorded").start();
    fork.assert_served(&fork.expected.recorded_files);
}

#[test]
fn an_operator_can_choose_the_rival_before_finalizing() {
    Fork::start().accept_rival();
}

#[test]
#[ignore = "scenario"]
fn scenario_an_operator_can_choose_the_rival_after_finalizing() {
    let mut fork = Fork::start();
    fork.finalize();
    fork.accept_rival();
}

impl Fork {
    /// Starts only the master.
    fn start() -> Self {
        let unpacked = Unpacked::new(RELEASE, "rival");
        let expected: Expected = unpacked.expected();
        let master = unpacked.builder(&expected.commands["master"]).env(URL, NO_URL).start();
        assert_eq!(feature_level(&master), LOWEST_LEVEL);
        Self { master, expected, unpacked }
    }

    fn server(&self, name: &str) -> ServerBuilder {
        self.unpacked.builder(&self.expected.commands[name]).env(URL, NO_URL)
    }

    /// Kills and restarts the master, so that only its stored state remains.
    fn crash_master(&mut self) {
        self.master.kill9();
        self.master.restart();
    }

    /// Finalizes the upgrade while the recorded copy runs, then kills that copy and crashes the
    /// master.
    fn finalize(&mut self) {
        let mut recorded = self.server("recorded").start();
        self.assert_served(&self.expected.recorded_files);
        self.unpacked.finalize(&self.master);
        recorded.kill9();
        self.crash_master();
    }

    fn assert_served(&self, own_files: &Files) {
        for (fid, content) in self.expected.common_files.iter().chain(own_files) {
            assert_eq!(send_to_fid(&self.master, &Method::GET, fid).text(), *content, "{fid}");
        }
    }

    /// Asserts that the rival responds with 503 for the files of both copies.
    fn assert_rival_is_refused(&mut self) {
        let mut rival = self.server("rival").spawn();
        await_finding(&self.master, "SERVER_COPY", RIVAL);
        sleep(WATCH);
        for fid in self.expected.recorded_files.keys().chain(self.expected.rival_files.keys()) {
            let answer = get(&format!("http://{RIVAL}/{fid}"));
            assert_eq!(answer.status, 503, "{fid}: {}", answer.text());
        }
        rival.kill9();
        self.crash_master();
    }

    fn accept_rival(&self) {
        let _rival = self.server("rival").spawn();
        await_finding(&self.master, "SERVER_COPY", RIVAL);
        let master = self.master.master_address();
        let succeeds = |words: &[&str]| self.unpacked.admin(&master, words).status.success();
        assert!(!succeeds(&["cluster", "accept-copy", RIVAL]), "it needs a confirmation");
        eventually("the rival is accepted", LIMIT, || {
            succeeds(&["cluster", "accept-copy", RIVAL, "--yes"]).then_some(())
        });
        // The restored master lacks the rival's epochs, which may take a further remedy.
        eventually("the cluster is healthy", LIMIT, || {
            let health = ask(&self.master, "/cluster/health");
            let findings = health["findings"].as_array()?;
            if let Some(finding) = findings.iter().find(|it| it["code"] == "CONTRADICTION") {
                let command = finding["commands"][0].as_str().unwrap();
                succeeds(&command.split(' ').skip(1).collect::<Vec<_>>());
            }
            is_healthy_for_its_age(&health).then_some(())
        });
        self.assert_served(&self.expected.rival_files);
    }

    /// The content of each `.dat` file.
    fn rival_volumes(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let entries = fs::read_dir(self.unpacked.path().join("rival")).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        let volumes = paths.filter(|path| path.extension().is_some_and(|it| it == "dat"));
        volumes.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
    }
}
