//! The graphs survive a master's restart, and a problem with their file affects nothing else.

use std::{fs, path::PathBuf};

use dulse_shared::clock::Clock;
use serde_json::{Value, json};

use super::operator::{LIMIT, fetch};
use crate::{
    harness::{Role, Server, eventually},
    s3_client::Caller,
};

const FIXTURE: &str = include_str!("../../fixtures/graphs-1.json");
/// Each history's name in the file, and its route.
const HISTORIES: [(&str, &str); 2] =
    [("volume_servers", "/ui/history.json"), ("s3", "/ui/s3-history.json")];

fn stopped_master() -> (Server, PathBuf) {
    let mut master = Server::builder().role(Role::Master).start();
    assert!(master.terminate().success());
    let file = master.dir().join("graphs.json");
    (master, file)
}

/// The fixture, with its two samples at other times.
fn fixture_at(times: [u64; 2]) -> Value {
    let mut stored: Value = serde_json::from_str(FIXTURE).unwrap();
    for (name, _) in HISTORIES {
        for span in ["hour", "day"] {
            stored[name][span]["at"] = json!(times);
        }
    }
    stored
}

/// Waits until every column at `path` begins as in `earlier`.
fn await_continuation(master: &Server, path: &str, earlier: &Value) {
    eventually(&format!("{path} to begin with {earlier}"), LIMIT, || {
        let shown = fetch(master, path).json();
        let continues = |(name, values): (&String, &Value)| {
            shown[name].as_array().unwrap().starts_with(values.as_array().unwrap())
        };
        earlier.as_object().unwrap().iter().all(continues).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_the_graphs_continue_after_a_restart() {
    let mut server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let before = HISTORIES.map(|(_, path)| {
        eventually("writes in the graph", LIMIT, || {
            caller.put("/bucket/key", vec![1; 100_000]);
            let history = fetch(&server, path).json();
            let has_writes = history["writes"].as_array()?.iter().any(|it| it.as_f64() > Some(0.0));
            has_writes.then_some((path, history))
        })
    });
    assert!(server.terminate().success());
    server.restart();
    for (path, history) in before {
        await_continuation(&server, path, &history);
    }
}

#[test]
fn format_1_is_restored_whole_and_is_not_saved_into_an_emptied_directory() {
    let (mut master, file) = stopped_master();
    let now_secs = Clock::System.wall_secs();
    let stored = fixture_at([now_secs - 120, now_secs - 60]);
    fs::write(&file, stored.to_string()).unwrap();
    master.restart();
    for (name, path) in HISTORIES {
        for span in ["hour", "day"] {
            await_continuation(&master, &format!("{path}?span={span}"), &stored[name][span]);
        }
    }

    fs::remove_file(&file).unwrap();
    fs::remove_file(master.dir().join("raft.redb")).unwrap();
    assert!(!master.wait_for_exit().success());
    assert!(!file.exists());
}

#[test]
fn samples_from_the_future_or_from_before_the_span_are_not_restored() {
    let (mut master, file) = stopped_master();
    let now_secs = Clock::System.wall_secs();
    let old = now_secs - 7_200;
    let future = u64::MAX;
    fs::write(file, fixture_at([old, future]).to_string()).unwrap();
    master.restart();
    await_continuation(&master, "/ui/history.json?span=day", &json!({"at": [old]}));
    for (span, time) in [("hour", old), ("hour", future), ("day", future)] {
        let history = fetch(&master, &format!("/ui/history.json?span={span}")).json();
        assert!(!history["at"].as_array().unwrap().contains(&json!(time)), "{history}");
    }
}

#[test]
fn a_master_starts_with_a_torn_oversized_or_newer_file() {
    let (mut master, file) = stopped_master();
    let oversized = " ".repeat(2 << 20) + FIXTURE;
    let newer = FIXTURE.replace(r#""format":1"#, r#""format":2"#);
    for contents in [&FIXTURE[..100], &oversized, &newer] {
        fs::write(&file, contents).unwrap();
        master.restart();
        eventually("a warning", LIMIT, || {
            master.stderr().contains("cannot restore the graphs").then_some(())
        });
        assert_eq!(fetch(&master, "/ui").status, 200);
        assert!(master.terminate().success());
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_without_requests_saves_no_graphs() {
    let mut server = Server::builder().start();
    eventually("a sample", LIMIT, || fetch(&server, "/ui/history.json").json()["at"][0].as_u64());
    assert!(server.terminate().success());
    let dir = server.dir().join("master");
    assert!(dir.join("raft.redb").exists() && !dir.join("graphs.json").exists());
}
