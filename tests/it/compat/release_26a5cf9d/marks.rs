//! The release's marks still keep older files out of service, and the replica that it set aside can be chosen.
//!
//! The fixture has a master, two volume servers, and older files of one volume.

use std::{collections::BTreeMap, fs, path::Path};

use dulse_shared::clock::Clock;
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::RELEASE;
use crate::{
    compat::release_stores::{
        LIMIT, LOWEST_LEVEL, Unpacked, ask, await_finding, feature_level, send_to_fid,
    },
    harness::{Server, eventually},
    http::get,
    s3_postgres::{NO_URL, URL},
};

/// The content of each fid.
type Files = BTreeMap<String, String>;

#[derive(Deserialize)]
struct Expected {
    /// The arguments of `master`, `first` and `second`.
    commands: BTreeMap<String, Vec<String>>,
    marked_volume: String,
    marked_files: Files,
    /// A volume with two histories, both of which begin with `common_files`.
    forked_volume: String,
    common_files: Files,
    accepted_files: Files,
    set_aside_files: Files,
    /// The replica's name in the form that `dulse volume repair --from` takes.
    set_aside_replica: String,
}

#[test]
fn marks_a_replica_that_is_set_aside_and_the_masters_records_are_kept() {
    let unpacked = Unpacked::new(RELEASE, "marks");
    let expected: Expected = unpacked.expected();
    let start = |name: &str| unpacked.builder(&expected.commands[name]).env(URL, NO_URL).start();
    let graphs = make_graphs_recent(&unpacked.path().join("master/graphs.json"));
    let master = start("master");
    assert_eq!(feature_level(&master), LOWEST_LEVEL);
    await_graphs(&master, &graphs);

    // This master never saw the current files, so only the release's mark can tell that these are older.
    exchange_older_files(unpacked.path());
    let mut first = start("first");
    expected.assert_stale(&master, &first);
    first.kill9();
    exchange_older_files(unpacked.path());
    first.restart();
    for files in [&expected.marked_files, &expected.common_files, &expected.accepted_files] {
        assert_served(&master, files);
    }
    eventually("the last backup is known", LIMIT, || {
        ask(&master, "/cluster/health")["safety"]["backup_age_secs"].as_f64()
    });

    let _second = start("second");
    expected.choose_set_aside_replica(&unpacked, &master, &first);
}

impl Expected {
    fn assert_stale(&self, master: &Server, holder: &Server) {
        await_finding(master, "VOLUME_STALE", &format!("volume {} ", self.marked_volume));
        // A single replica serves reads until its server has the master's response.
        for fid in self.marked_files.keys() {
            eventually(&format!("{fid} is unavailable"), LIMIT, || {
                (get(&format!("{}/{fid}", holder.volume_url())).status == 503).then_some(())
            });
        }
    }

    fn choose_set_aside_replica(&self, unpacked: &Unpacked, master: &Server, first: &Server) {
        let file_count = self.common_files.len() + self.set_aside_files.len();
        let description = format!("{} ({file_count} files", self.set_aside_replica);
        await_finding(master, "REPLICA_SET_ASIDE", &description);
        assert_served(master, &self.accepted_files);

        let from = format!("--from={}", self.set_aside_replica);
        let repair = ["volume", "repair", &self.forked_volume, &from, "--may-lose"];
        unpacked.succeed(&master.master_address(), &repair);
        let displaced = first.volume_url().replace("http://", "--from ");
        await_finding(master, "REPLICA_SET_ASIDE", &displaced);
        assert_served(master, &self.common_files);
        assert_served(master, &self.set_aside_files);
    }
}

/// Asserts that the files are served. Retries a 404, because a volume that changes its history is
/// briefly located at the server that no longer has it.
fn assert_served(master: &Server, files: &Files) {
    for (fid, content) in files {
        let answer = eventually(&format!("{fid} is found"), LIMIT, || {
            Some(send_to_fid(master, &Method::GET, fid)).filter(|answer| answer.status != 404)
        });
        assert_eq!(answer.text(), *content, "{fid}");
    }
}

/// Swaps each file in `older` with the first server's.
fn exchange_older_files(root: &Path) {
    let entries = fs::read_dir(root.join("older")).unwrap();
    let names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    let spare = root.join("spare");
    for name in names {
        let [older, current] = ["older", "first"].map(|dir| root.join(dir).join(&name));
        fs::rename(&current, &spare).unwrap();
        fs::rename(&older, &current).unwrap();
        fs::rename(&spare, &older).unwrap();
    }
}

/// Moves the samples of the volume servers' hourly graph to a minute ago, because a master drops
/// old samples. Returns the moved samples.
fn make_graphs_recent(file: &Path) -> Value {
    let mut stored: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let times = &mut stored["volume_servers"]["hour"]["at"];
    let old_secs: Vec<u64> = serde_json::from_value(times.take()).unwrap();
    let last_secs = *old_secs.last().unwrap();
    let new_last_secs = Clock::System.wall_secs() - 60;
    *times = old_secs.iter().map(|secs| json!(new_last_secs - (last_secs - secs))).collect();
    fs::write(file, stored.to_string()).unwrap();
    stored["volume_servers"]["hour"].take()
}

fn await_graphs(master: &Server, stored: &Value) {
    eventually(&format!("the graphs begin with {stored}"), LIMIT, || {
        let shown = ask(master, "/ui/history.json");
        let continues = |(name, values): (&String, &Value)| {
            shown[name].as_array().unwrap().starts_with(values.as_array().unwrap())
        };
        stored.as_object().unwrap().iter().all(continues).then_some(())
    });
}
