//! A command that waits for its operation ends when another one cancels that operation.

use super::{address, told};
use crate::{
    copies::{LIMIT, copies},
    harness::{Role, Server, dulse, eventually},
    needles::{Needles, body, try_assign},
};

/// A server with a file that takes minutes to copy, and an empty one.
struct SlowCluster {
    master: Server,
    source: Server,
    target: Server,
    fid: String,
}

impl SlowCluster {
    fn start() -> Self {
        let master = Server::builder().role(Role::Master).start();
        let volume = || master.volume_server().flag("--repair-rate=16KiB");
        let source = volume().start();
        let fid = Needles::default().put(&master, &body(7, 8 << 20)).fid;
        let target = volume().start();
        Self { master, source, target, fid }
    }

    /// Runs `command`, then `cancellation` once the operation has begun. Returns the output of
    /// `command`.
    fn cancel(&self, command: &[&str], cancellation: &[&str]) -> String {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("stderr");
        let mut child = dulse()
            .args(command)
            .env("DULSE_MASTER", self.master.master_address())
            .stderr(std::fs::File::create(&path).unwrap())
            .spawn()
            .unwrap();
        let printed = || std::fs::read_to_string(&path).unwrap();
        eventually("it has begun", LIMIT, || printed().contains('\n').then_some(()));
        told(&self.master, cancellation, 0);
        let status = eventually("it has ended", LIMIT, || child.try_wait().unwrap());
        assert_eq!(status.code(), Some(1), "{}", printed());
        printed()
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_cancelled_drain_stays_cancelled() {
    let cluster = SlowCluster::start();
    let source = address(&cluster.source);
    let printed =
        cluster.cancel(&["cluster", "drain", &source], &["cluster", "drain", "--cancel", &source]);
    assert!(printed.contains("is no longer being drained"), "{printed}");
    assert!(!printed.contains("cannot move"), "{printed}");
    eventually("it takes uploads again", LIMIT, || {
        try_assign(&cluster.master, &format!("dataNode={source}")).ok()
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_cancelled_move_stays_cancelled() {
    let cluster = SlowCluster::start();
    let fid = &cluster.fid;
    let id = fid.split(',').next().unwrap();
    let command = ["volume", "move", id, "--to", &address(&cluster.target)];
    let printed =
        cluster.cancel(&command, &["volume", "move", id, "--to", &address(&cluster.source)]);
    assert!(printed.contains("the move was cancelled"), "{printed}");
    assert_eq!(copies(&cluster.master, fid), [format!("{}/{fid}", cluster.source.volume_url())]);
}
