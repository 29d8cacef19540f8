//! `dulse server` with several directories. Renaming one stands for the loss of its disk; `disk_faults`
//! destroys real file systems.

use std::{
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Output,
    sync::atomic::{AtomicU16, Ordering},
    time::Duration,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, run},
    http::get,
    masters::try_submit,
    s3_client::Caller,
};

pub const LIMIT: Duration = Duration::from_secs(90);
/// The size of a block of ports: one for the process, followed by those of its disks.
const BLOCK_PORTS: u16 = 8;

/// The first port of a free block, below the ports of [`crate::harness::free_port`].
fn free_block() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    loop {
        let start = u16::try_from(std::process::id() % 10).unwrap() * 60;
        let first = 2_000 + (start + NEXT.fetch_add(1, Ordering::Relaxed)) % 600 * BLOCK_PORTS;
        if (first..first + BLOCK_PORTS).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()) {
            return first;
        }
    }
}

/// Directories numbered from 1, and the ports of a server on them.
pub struct Disks {
    scratch: TempDir,
    ports: [(&'static str, u16); 5],
}

impl Disks {
    pub fn choose() -> Self {
        let names =
            ["master-port", "master-cluster-port", "volume-port", "volume-cluster-port", "s3-port"];
        Self {
            scratch: tempfile::tempdir().unwrap(),
            ports: names.map(|name| (name, free_block())),
        }
    }

    pub fn dir(&self, disk: usize) -> PathBuf {
        self.scratch.path().join(format!("disk{disk}"))
    }

    /// The address of one disk's volume server. The first `--dir` has position 1.
    pub fn address(&self, position: u16) -> String {
        format!("127.0.0.1:{}", self.ports[2].1 + position)
    }

    /// `http://host:port` of the process's `master-port`, `volume-port` or `s3-port`.
    pub fn url(&self, port: &str) -> String {
        let (_, port) = self.ports.iter().find(|(name, _)| *name == port).unwrap();
        format!("http://127.0.0.1:{port}")
    }

    /// The master's address in the form that `--peers` takes.
    pub fn master_address(&self) -> String {
        format!("127.0.0.1:{}.{}", self.ports[0].1, self.ports[1].1)
    }

    /// The address of one of the three masters of a machine without `--peers`. Positions start at
    /// 1.
    pub fn own_master_address(&self, position: u16) -> String {
        format!("127.0.0.1:{}.{}", self.ports[0].1 + position, self.ports[1].1 + position)
    }

    /// A builder for a server on the directories with these numbers.
    pub fn server(&self, disks: &[usize]) -> ServerBuilder {
        let builder = Server::builder().no_dir().flag("--repair-delay=1s");
        let builder = self.ports.iter().fold(builder, |with, (name, port)| with.port(name, *port));
        disks
            .iter()
            .fold(builder, |with, disk| with.flag(format!("--dir={}", self.dir(*disk).display())))
    }

    /// Simulates an unmount, which leaves an empty mount point.
    pub fn unmount(&self, disk: usize) {
        fs::rename(self.dir(disk), self.dir(disk).with_extension("unmounted")).unwrap();
        fs::create_dir(self.dir(disk)).unwrap();
    }

    fn remount(&self, disk: usize) {
        self.mount(disk, &self.dir(disk).with_extension("unmounted"));
    }

    /// Simulates mounting `content`. Like a real mount, this hides the mount point's files, which a
    /// stopping role may still be writing.
    pub fn mount(&self, disk: usize, content: &Path) {
        eventually("the disk is mounted", LIMIT, || {
            drop(fs::remove_dir_all(self.dir(disk)));
            fs::rename(content, self.dir(disk)).ok()
        });
    }

    /// Marks an empty mount point as a replacement disk. A real file system would need no marker.
    pub fn replace(&self, disk: usize) {
        fs::write(self.dir(disk).join("replacement"), "").unwrap();
    }
}

pub fn health(server: &Server) -> Value {
    serde_json::from_str(&get(&format!("{}/cluster/health", server.master_url())).text()).unwrap()
}

pub fn await_finding(server: &Server, code: &str) -> String {
    eventually(code, LIMIT, || {
        let health = health(server);
        let finding = health["findings"].as_array()?.iter().find(|found| found["code"] == code)?;
        Some(finding["sentence"].to_string())
    })
}

/// Waits for three masters, `disks` volume servers, and no finding.
pub fn await_whole(server: &Server, disks: usize) {
    eventually("the cluster is whole", LIMIT, || {
        let health = health(server);
        let alive = health["servers"].as_array()?.iter().filter(|found| found["state"] == "alive");
        let counts = (health["masters"].as_array()?.len(), alive.count());
        (health["verdict"] == "healthy" && counts == (3, disks)).then_some(())
    });
}

pub fn admin(server: &Server, words: &[&str]) -> Output {
    run(dulse().args(words).args(["--master", &server.master_address()]))
}

/// Objects and plain files, each with its number as its content.
pub struct Stored {
    pub s3: Caller,
    fids: Vec<String>,
}

impl Stored {
    pub fn on(server: &Server) -> Self {
        let mut stored = Self { s3: Caller::of(server), fids: Vec::new() };
        stored.s3.put("/bucket", Vec::new());
        stored.add(server);
        stored
    }

    pub fn add(&mut self, server: &Server) {
        for number in self.fids.len()..self.fids.len() + 8 {
            let target = format!("/bucket/{number}");
            let body = number.to_string();
            let put = || self.s3.send(reqwest::Method::PUT, &target, &[], body.clone().into());
            eventually("a PUT", LIMIT, || (put().status == 200).then_some(()));
            let submit = || try_submit(&server.master_url(), &body).ok();
            self.fids.push(eventually("an upload", LIMIT, submit));
        }
    }

    #[track_caller]
    pub fn assert_kept(&self, server: &Server) {
        for (number, fid) in self.fids.iter().enumerate() {
            let object =
                || Some(self.s3.get(&format!("/bucket/{number}"))).filter(|a| a.status < 500);
            assert_eq!(eventually("a GET", LIMIT, object).text(), number.to_string());
            let file =
                || Some(get(&format!("{}/{fid}", server.volume_url()))).filter(|a| a.status < 500);
            assert_eq!(eventually("a read", LIMIT, file).text(), number.to_string());
        }
    }
}

#[track_caller]
pub fn assert_refused(builder: ServerBuilder, reason: &str) {
    let output = builder.run_to_exit();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains(reason), "{stderr}");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_each_disk_in_turn_is_lost_and_replaced_at_the_same_addresses() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3]).start();
    assert!(server.stderr().contains("are on the same file system"));
    let mut stored = Stored::on(&server);
    for disk in 1..=3 {
        disks.unmount(disk);
        let finding = await_finding(&server, "DISK_FAILED");
        assert!(finding.contains(&format!("disk{disk}")), "{finding}");
        stored.assert_kept(&server);
        stored.add(&server);
        assert!(!disks.dir(disk).join("dulse.json").exists(), "it is a missing mount");
        disks.replace(disk);
        await_whole(&server, 3);
    }
    stored.assert_kept(&server);
    assert!(server.terminate().success());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_server_starts_without_a_disk_moves_its_master_and_takes_the_disk_back() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3, 4]).start();
    let mut stored = Stored::on(&server);
    server.kill9();
    disks.unmount(1);
    server.restart();
    assert!(server.stdout().contains("disk1   cannot be used"), "{}", server.stdout());
    stored.assert_kept(&server);
    stored.add(&server);
    assert!(disks.dir(4).join("master").is_dir());
    disks.remount(1);
    await_whole(&server, 4);
    // The only spare disk has the state of the master that left it.
    disks.unmount(2);
    eventually("the second move", LIMIT, || {
        (server.stderr().matches("has moved to").count() == 2).then_some(())
    });
    assert!(server.stderr().contains("master.unused-"));
    disks.remount(2);
    await_whole(&server, 4);
    assert!(server.terminate().success());

    let server = disks.server(&[4, 3, 2, 1]).start();
    await_whole(&server, 4);
    stored.assert_kept(&server);
    assert!(!server.stderr().contains("has moved to"), "the order of --dir does not matter");
}

#[test]
#[ignore = "scenario"]
fn scenario_masters_whose_disks_return_regain_their_quorum() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3, 4, 5]).start();
    let stored = Stored::on(&server);
    server.kill9();
    [1, 2].into_iter().for_each(|disk| disks.unmount(disk));
    server.spawn();
    eventually("masters on the spare disks", LIMIT, || {
        server.stderr().contains("a quorum of 2 is required").then_some(())
    });
    [1, 2].into_iter().for_each(|disk| disks.remount(disk));
    server.await_ready();
    await_whole(&server, 5);
    stored.assert_kept(&server);
}

#[test]
fn a_server_with_one_directory_grows_to_several_and_then_survives_losing_it() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1]).start();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());

    let mut server = disks.server(&[2, 3, 4, 1]).start();
    stored.assert_kept(&server);
    await_whole(&server, 4);
    disks.unmount(1);
    await_finding(&server, "DISK_FAILED");
    stored.assert_kept(&server);
    assert!(server.terminate().success());
    assert_refused(disks.server(&[2]), "one of a server's several disks");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_command_names_one_disk_and_metrics_tell_them_apart() {
    let disks = Disks::choose();
    let list = [1, 2, 3].map(|disk| disks.dir(disk).display().to_string()).join(",");
    let server = disks.server(&[]).env("DULSE_DIR", &list).start();
    let metrics = get(&format!("{}/metrics", server.master_url())).text();
    assert_eq!(metrics.matches("# TYPE dulse_live_bytes ").count(), 1);
    for dir in list.split(',') {
        assert!(metrics.contains(&format!("dulse_live_bytes{{disk=\"{dir}\"}}")), "{metrics}");
    }
    let port = disks.ports[2].1;
    let drain = |port| admin(&server, &["cluster", "drain", &format!("127.0.0.1:{port}")]);
    assert!(!drain(port).status.success(), "that is every disk's public address");
    assert!(drain(port + 1).status.success());
}

#[test]
fn directories_that_cannot_be_one_server_are_refused_untouched() {
    let disks = Disks::choose();
    assert_refused(disks.server(&[1, 2]), "at least three --dir");
    assert_refused(disks.server(&[1, 2, 2]), "listed twice");
    let taken = TcpListener::bind(("127.0.0.1", disks.ports[2].1 + 2)).unwrap();
    assert_refused(disks.server(&[1, 2, 3]), "already in use");
    drop(taken);
    assert_eq!(fs::read_dir(disks.scratch.path()).unwrap().count(), 0);

    let first = disks.server(&[1]).start();
    let dirs = format!("--dir={},{}", disks.dir(5).display(), disks.dir(6).display());
    drop(Server::builder().role(Role::Volume).master_of(&first).no_dir().flag(dirs).start());
    drop(first);
    drop(disks.server(&[2]).start());
    assert_refused(disks.server(&[1, 2, 3]), "different clusters");
    assert_refused(disks.server(&[1, 5, 6, 3]), "run `dulse volume`");
    assert!(!disks.dir(3).exists() && !disks.dir(1).join("disks.json").exists());
}

/// Runs a command that must succeed, and returns its stdout.
#[track_caller]
fn told(server: &Server, words: &[&str]) -> String {
    let output = admin(server, words);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_three_disks_are_exchanged_by_draining_them_and_their_masters_follow() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3]).start();
    let stored = Stored::on(&server);
    let drained = told(&server, &["cluster", "drain", &disks.address(3)]);
    assert!(drained.contains("remains on its disk, because no other disk is free"), "{drained}");
    assert!(server.terminate().success());

    let mut server = disks.server(&[1, 2, 3, 4, 5, 6]).start();
    for disk in 1..=3 {
        let drained = told(&server, &["cluster", "drain", &disks.address(disk)]);
        assert!(drained.contains("can be shut down"), "{drained}");
    }
    server.kill9();

    let server = disks.server(&[4, 5, 6]).start();
    await_whole(&server, 3);
    stored.assert_kept(&server);
    assert!(!server.stderr().contains("has moved to"), "every master was on a new disk");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_drain_moves_the_one_master_of_a_machine_or_names_the_command_that_removes_it() {
    let machines = [(); 3].map(|()| Disks::choose());
    let peers = format!("--peers={}", machines.each_ref().map(Disks::master_address).join(","));
    let dirs: [&[usize]; 3] = [&[1, 2], &[1], &[1]];
    let mut servers = [0, 1, 2].map(|n| machines[n].server(dirs[n]).flag(&peers).spawn());
    servers.iter_mut().for_each(|server| server.await_ready());
    let stored = Stored::on(&servers[0]);

    let drained = told(&servers[1], &["cluster", "drain", &machines[0].address(1)]);
    assert!(drained.contains("can be shut down"), "{drained}");
    assert!(machines[0].dir(2).join("master").is_dir());

    let leaving = machines[2].address(0);
    let master = machines[2].master_address();
    let drained = told(&servers[1], &["cluster", "drain", &leaving]);
    assert!(drained.contains(&format!("`dulse cluster masters remove {master}`")), "{drained}");
    assert!(!drained.contains("can be shut down"), "{drained}");
    told(&servers[1], &["cluster", "masters", "remove", &master]);
    assert!(told(&servers[1], &["cluster", "drain", &leaving]).contains("can be shut down"));
    assert!(servers[2].terminate().success());
    assert!(told(&servers[1], &["cluster", "forget", &leaving]).contains("no volumes were lost"));
    stored.assert_kept(&servers[0]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drained_disk_can_be_forgotten_after_the_restart_that_removed_it() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3, 4]).start();
    let stored = Stored::on(&server);
    let forget = ["cluster", "forget", &disks.address(4)];
    told(&server, &["cluster", "drain", &disks.address(4)]);
    assert!(server.terminate().success());
    let server = disks.server(&[1, 2, 3]).start();
    await_whole(&server, 3);
    assert!(told(&server, &forget).contains("no volumes were lost"));
    stored.assert_kept(&server);
}
