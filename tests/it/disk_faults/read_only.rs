//! A disk that is mounted read-only, as after a file system error.

use std::{fs, path::Path, process::Command};

use reqwest::Method;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, free_port, run},
    health::{await_finding, await_healthy, health},
    http::{get, send},
    needles::{Needles, body},
    prerequisites::skip,
    several_disks::{LIMIT, admin},
};

/// Whether a server can get its own mount namespace. If not, reports a skip, and the test must
/// return.
pub(crate) fn can_mount() -> bool {
    let probe = ["--mount", "mount", "--bind", "/etc/hosts", "/etc/hosts"];
    let works = Command::new("unshare").args(probe).output().is_ok_and(|it| it.status.success());
    if !works {
        skip("root, for a mount namespace");
    }
    works
}

/// A master, and the ports of its volume server, which has one volume.
struct Cluster {
    master: Server,
    ports: [u16; 2],
}

impl Cluster {
    fn start() -> Self {
        let master = Server::builder().role(Role::Master).start();
        Self { master, ports: [free_port(), free_port()] }
    }

    fn writable(&self, dir: &Path) -> ServerBuilder {
        let server = self.master.volume_server().dir(dir).flag("--max-volumes=1");
        server.port("port", self.ports[0]).port("cluster-port", self.ports[1])
    }

    /// The volume server, which sees `dir` through a read-only mount.
    fn read_only(&self, dir: &Path) -> ServerBuilder {
        let script = r#"mount --bind "$0" "$0" && mount -o remount,bind,ro "$0" && exec "$@""#;
        self.writable(dir).run_by(&[
            "unshare",
            "--mount",
            "sh",
            "-c",
            script,
            dir.to_str().unwrap(),
        ])
    }

    fn assert_no_deletion_is_advised(&self) {
        let findings = health(&self.master)["findings"].to_string();
        assert!(!findings.contains("volume delete"), "{findings}");
    }
}

fn copy_dir(from: &Path, to: &Path) {
    assert!(run(Command::new("cp").arg("-a").arg(from).arg(to)).status.success());
}

#[test]
#[ignore = "scenario"]
fn scenario_the_only_replica_is_served_and_backed_up_from_a_read_only_mount() {
    if !can_mount() {
        return;
    }
    let cluster = Cluster::start();
    let master = &cluster.master;
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("data");
    let mut server = cluster.writable(&dir).start();
    let mut needles = Needles::default();
    let [kept, deleted] = [1, 2].map(|seed| needles.put(master, &body(seed, 3000)));
    assert!(server.terminate().success());
    server.restart();
    await_healthy(master);
    let checkpointed_rows = fs::read(dir.join("1.idx")).unwrap();
    needles.put(master, &body(3, 3000));
    assert_eq!(send(Method::DELETE, &deleted.url, &[], Vec::new()).status, 202);
    needles.note_deleted(&deleted.fid);
    server.kill9();
    // A crash leaves an unfinished creation, and the disk is mounted at another path for its rescue.
    fs::write(dir.join("9.dat.new"), "").unwrap();
    let rescued = scratch.path().join("rescued");
    fs::rename(&dir, &rescued).unwrap();

    // The index lacks the rows after the checkpoint, and then all rows.
    for (round, rows) in [checkpointed_rows, Vec::new()].into_iter().enumerate() {
        fs::write(rescued.join("1.idx"), rows).unwrap();
        let mut server = cluster.read_only(&rescued).start();
        assert!(await_finding(master, "VOLUME_FAILED").contains("read-only"));
        await_finding(master, "DIRECTORY_FAILED");
        cluster.assert_no_deletion_is_advised();
        needles.assert_kept(master);
        send(Method::DELETE, &kept.url, &[], Vec::new()).error(503, "volume_read_only");
        let backup = scratch.path().join(format!("backup{round}"));
        let copied = admin(master, &["backup", "create", backup.to_str().unwrap()]);
        assert!(copied.status.success(), "{copied:?}");
        let verified = run(dulse().args(["backup", "verify"]).arg(&backup));
        assert!(verified.status.success(), "{verified:?}");
        assert!(server.terminate().success());
        await_finding(master, "SERVER_GONE");
    }

    let _server = cluster.writable(&rescued).start();
    await_healthy(master);
    needles.put(master, b"writable again");
    needles.assert_kept(master);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_old_copy_on_a_read_only_mount_is_not_served() {
    if !can_mount() {
        return;
    }
    let cluster = Cluster::start();
    let master = &cluster.master;
    let scratch = tempfile::tempdir().unwrap();
    let [dir, copy] = ["data", "copy"].map(|name| scratch.path().join(name));
    let mut server = cluster.writable(&dir).start();
    let file = Needles::default().put(master, b"old");
    assert!(server.terminate().success());
    copy_dir(&dir, &copy);
    server.restart();
    await_healthy(master);
    assert_eq!(send(Method::PUT, &file.url, &[], b"new".to_vec()).status, 201);
    // A stop reports the last write to the masters.
    assert!(server.terminate().success());

    let mut old = cluster.read_only(&copy).spawn();
    await_finding(master, "VOLUME_STALE");
    eventually("a refusal", LIMIT, || (get(&file.url).status == 503).then_some(()));
    cluster.assert_no_deletion_is_advised();
    old.kill9();

    server.restart();
    await_healthy(master);
    assert_eq!(get(&file.url).text(), "new");
}
