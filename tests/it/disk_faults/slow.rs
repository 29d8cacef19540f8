//! A disk that is slow, but makes progress, stays in service.

use std::{
    fs,
    path::Path,
    process::{Child, Command},
};

use crate::{
    deaths::uploads::{grow, submit_and_read},
    harness::{Server, eventually},
    health::{await_healthy, health},
    http::get,
    masters::{Addresses, ready},
    several_disks::LIMIT,
    strace::can_trace,
};

/// Every sync of a server takes two seconds more, until this is dropped.
struct SlowSyncs(Child);

impl SlowSyncs {
    fn of(server: &Server, trace: &Path) -> Self {
        let mut strace = Command::new("strace");
        strace.args(["-fqq", "-e", "trace=fsync,fdatasync"]);
        strace.args(["-e", "inject=fsync,fdatasync:delay_exit=2s"]);
        strace.args(["-p", &server.pid().to_string(), "-o"]).arg(trace);
        let slow = Self(strace.spawn().unwrap());
        eventually("a sync is delayed", LIMIT, || {
            fs::read_to_string(trace).ok()?.contains("DELAYED").then_some(())
        });
        slow
    }
}

impl Drop for SlowSyncs {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn file_count(server: &Server) -> u64 {
    let status = get(&format!("{}/status", server.volume_url())).json();
    let volumes = status["Volumes"].as_array().unwrap();
    volumes.iter().map(|volume| volume["FileCount"].as_u64().unwrap()).sum()
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_leader_whose_syncs_take_two_seconds_fails_no_upload_and_keeps_getting_files() {
    if !can_trace() {
        return;
    }
    let addresses = Addresses::choose();
    let servers = ready((0..3).map(|n| addresses.both(n, &[])).collect());
    await_healthy(&servers[0]);
    let leader = addresses.leader(&[0, 1, 2]);
    let slow = &servers[leader];
    let witness = &servers[(leader + 1) % 3];
    grow(witness, "", slow);

    let scratch = tempfile::tempdir().unwrap();
    let slow_syncs = SlowSyncs::of(slow, &scratch.path().join("trace"));
    // Together these rounds outlast the limit for a stall. A busy machine may cause a real one in between.
    for _ in 0..4 {
        eventually("the slow disk stores files, and is not called stalled", LIMIT, || {
            let before = file_count(slow);
            submit_and_read(&witness.master_url(), 1);
            let is_stalled = health(witness)["findings"].to_string().contains("DISK_STALLED");
            (file_count(slow) > before && !is_stalled).then_some(())
        });
    }
    drop(slow_syncs);
    submit_and_read(&slow.master_url(), 1);
}
