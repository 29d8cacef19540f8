//! Full disks still accept deletes, and reclaim the space. The default for erasure coding survives
//! the loss of all masters.
//!
//! A small disk is a tmpfs in its server's own mount namespace, so it disappears with the process.
//! Without the permission to mount, those tests are skipped.

mod full_cluster;
mod unequal;

use std::{fs, path::PathBuf, process::Command, time::Duration};

use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, run},
    health::health,
    http,
    needles::{Needles, assign, body, grow, stopped_server, try_assign},
    prerequisites::skip,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(120);
const MB: usize = 1 << 20;
const FILE_BYTES: usize = 128 << 10;

/// A master with two replicas by default, and a volume server on each small disk.
struct SmallDisks {
    master: Server,
    servers: Vec<Server>,
    needles: Needles,
    mount_point: TempDir,
    server_flags: Vec<String>,
}

impl SmallDisks {
    fn start(sizes_mb: &[usize], volume_size: &str, reserve: &str) -> Option<Self> {
        let master_flag = format!("--volume-size-limit={volume_size}");
        Self::start_with(sizes_mb, &[&master_flag], &[&format!("--min-free-space={reserve}")])
    }

    fn start_with(
        sizes_mb: &[usize],
        master_flags: &[&str],
        server_flags: &[&str],
    ) -> Option<Self> {
        let mount_point = mount_point()?;
        let master = Server::builder().role(Role::Master).flag("--default-replication=001");
        let master = master_flags.iter().fold(master, |master, flag| master.flag(*flag)).start();
        let server_flags = server_flags.iter().map(ToString::to_string).collect();
        let mut cluster = Self {
            master,
            servers: Vec::new(),
            needles: Needles::default(),
            mount_point,
            server_flags,
        };
        for size_mb in sizes_mb {
            cluster.add_server(*size_mb);
        }
        cluster.servers.iter_mut().for_each(|server| server.await_ready());
        Some(cluster)
    }

    /// Starts one more volume server, without waiting for it.
    fn add_server(&mut self, size_mb: usize) -> &mut Server {
        let flags = self.server_flags.iter();
        let server = flags.fold(self.master.volume_server(), |server, flag| server.flag(flag));
        self.servers.push(on_small_disk(server, &self.mount_point, size_mb).spawn());
        self.servers.last_mut().unwrap()
    }

    /// A server's data directory, as seen from outside its namespace.
    fn dir(&self, server: usize) -> PathBuf {
        let pid = self.servers[server].pid();
        let dir = self.mount_point.path().display();
        format!("/proc/{pid}/root{dir}").into()
    }

    fn free_bytes(&self, server: usize) -> usize {
        let stat = rustix::fs::statvfs(self.dir(server)).unwrap();
        usize::try_from(stat.f_bavail * stat.f_frsize).unwrap()
    }

    fn trash_files(&self, server: usize) -> usize {
        fs::read_dir(self.dir(server).join("trash")).map_or(0, Iterator::count)
    }

    fn coding(&self) -> Value {
        coding_status(&self.master)
    }

    /// Stores one file in each volume in turn.
    fn spread(&mut self, volumes: usize, files: usize) {
        for number in 0..files {
            let prefix = format!("{},", number % volumes + 1);
            let mut assigned = std::iter::repeat_with(|| assign(&self.master));
            let assigned = assigned.find(|at| at.fid.starts_with(&prefix)).unwrap();
            let data = body(number as u64, FILE_BYTES);
            assert_eq!(http::send(Method::PUT, &assigned.url, &[], data.clone()).status, 201);
            self.needles.note(&assigned.fid, &data);
        }
    }

    /// Stores data of this size in one volume, and encodes it.
    fn add_coded_volume(&mut self, bytes: usize) {
        const LARGE_FILE_BYTES: usize = MB / 2;
        let files = bytes / LARGE_FILE_BYTES;
        let query = format!("count={}", files + 1);
        let first = eventually("an assign", LIMIT, || try_assign(&self.master, &query).ok());
        for number in 1..=files {
            let data = body(self.needles.len() as u64, LARGE_FILE_BYTES);
            let url = format!("{}_{number}", first.url);
            assert_eq!(http::send(Method::PUT, &url, &[], data.clone()).status, 201);
            self.needles.note(&format!("{}_{number}", first.fid), &data);
        }
        administer(&self.master, &["volume", "encode", first.fid.split_once(',').unwrap().0]);
    }
}

/// A mount point for a tmpfs. `None`, after reporting a skip, without the permission to mount.
pub fn mount_point() -> Option<TempDir> {
    let dir = tempfile::tempdir().unwrap();
    let mut probe = Command::new("unshare");
    probe.args(["--mount", "mount", "-t", "tmpfs", "dulse-test"]).arg(dir.path());
    if !probe.output().is_ok_and(|output| output.status.success()) {
        skip("root, to mount");
        return None;
    }
    Some(dir)
}

pub fn on_small_disk(
    server: ServerBuilder,
    mount_point: &TempDir,
    size_mb: usize,
) -> ServerBuilder {
    let script = format!("mount -t tmpfs -o size={size_mb}m dulse-test \"$0\" && exec \"$@\"");
    let dir = mount_point.path().to_str().unwrap();
    server.dir(dir).run_by(&["unshare", "--mount", "sh", "-c", &script, dir])
}

fn coding_status(master: &Server) -> Value {
    http::get(&format!("{}/cluster/erasure-coding", master.master_url())).json()
}

/// Runs a command that must succeed, and returns all that it printed.
#[track_caller]
fn administer(master: &Server, args: &[&str]) -> String {
    let output = run(dulse().args(args).env("DULSE_MASTER", master.master_address()));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Uploads one file, and returns its fid and URL if it is accepted.
fn try_put(master: &Server, needles: &mut Needles, bytes: usize) -> Option<(String, String)> {
    let assigned = try_assign(master, "").ok()?;
    let data = body(needles.len() as u64, bytes);
    let answer = http::attempt(Method::PUT, &assigned.url, &[], data.clone()).ok()?;
    (answer.status == 201).then(|| {
        needles.note(&assigned.fid, &data);
        (assigned.fid, assigned.url)
    })
}

/// Uploads until nothing has been accepted for two seconds.
fn fill(master: &Server, needles: &mut Needles) -> Vec<(String, String)> {
    let mut next = || {
        (0..20).find_map(|_| {
            try_put(master, needles, FILE_BYTES).or_else(|| {
                std::thread::sleep(Duration::from_millis(100));
                None
            })
        })
    };
    std::iter::from_fn(&mut next).collect()
}

/// Deletes every fifth file of each volume, which is less than the garbage threshold, and stores half as much again.
fn assert_deletes_make_space(master: &Server, needles: &mut Needles) {
    const FILES_IN_VOLUME: usize = 4 * MB / FILE_BYTES + 1;
    let mut all = fill(master, needles);
    all.sort();
    let mut delete = |(fid, url): &(String, String)| {
        assert_eq!(http::send(Method::DELETE, url, &[], Vec::new()).status, 202);
        needles.note_deleted(fid);
    };
    // A volume exceeds its limit by the fids that were assigned before the master saw it full.
    let mut files = Vec::new();
    for volume in all.chunk_by(|a, b| a.0.split(',').next() == b.0.split(',').next()) {
        files.extend(volume.iter().take(FILES_IN_VOLUME));
        volume.iter().skip(FILES_IN_VOLUME).for_each(&mut delete);
    }
    let mut deleted = 0;
    for file in files.iter().step_by(5) {
        delete(file);
        deleted += 1;
    }
    assert!(deleted >= 6, "only {} files were stored", files.len());
    for _ in 0..deleted / 2 {
        eventually("an upload", LIMIT, || try_put(master, needles, FILE_BYTES));
    }
    needles.assert_kept(master);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_full_disks_take_uploads_again_after_deletes_below_the_garbage_threshold() {
    let Some(mut cluster) = SmallDisks::start(&[32, 32], "4MB", "8MB") else { return };
    assert_deletes_make_space(&cluster.master, &mut cluster.needles);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_full_volume_in_the_last_slot_takes_uploads_again_after_deletes() {
    let server = Server::builder().flag("--max-volumes=1").flag("--volume-size-limit=4MB").start();
    assert_deletes_make_space(&server, &mut Needles::default());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_full_disk_takes_s3_objects_again_after_some_were_deleted() {
    let Some(mount_point) = mount_point() else { return };
    let server = Server::builder().flag("--s3-gc-grace=1s").flag("--volume-size-limit=4MB");
    let server = on_small_disk(server.flag("--min-free-space=16MB"), &mount_point, 48).start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let content = |number: usize| body(number as u64, 2 * FILE_BYTES);
    let put = |number: usize| {
        let answer = caller.send(Method::PUT, &format!("/bucket/{number}"), &[], content(number));
        (answer.status == 200).then_some(())
    };
    let stored = (0..).take_while(|number| put(*number).is_some()).count();
    assert!(stored >= 50, "only {stored} objects were stored");
    for number in (0..stored).step_by(4) {
        let answer = caller.send(Method::DELETE, &format!("/bucket/{number}"), &[], Vec::new());
        assert_eq!(answer.status, 204, "{}", answer.text());
    }
    let end = stored + stored / 8;
    (stored..end).for_each(|number| eventually("an upload", LIMIT, || put(number)));
    for number in (0..end).filter(|number| number % 4 != 0) {
        assert!(caller.get(&format!("/bucket/{number}")).body == content(number), "{number}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_to_assigned_fids_leave_the_reserve_of_every_replica() {
    let Some(cluster) = SmallDisks::start(&[32, 32], "30MB", "8MB") else { return };
    grow(&cluster.master, 1);
    let fid = try_assign(&cluster.master, "count=1000").ok().unwrap().fid;
    let mut urls =
        (1..).map(|n| [0, 1].map(|at| format!("{}/{fid}_{n}", cluster.servers[at].volume_url())));
    // One of the two is not the primary.
    for (full, other) in [(0, 1), (1, 0)] {
        let mut put = || http::send(Method::PUT, &urls.next().unwrap()[other], &[], vec![7; 100]);
        eventually("an upload", LIMIT, || (put().status == 201).then_some(()));
        let ballast = cluster.dir(full).join("ballast");
        fs::write(&ballast, vec![0; cluster.free_bytes(full) - 5 * MB]).unwrap();
        let refused = eventually("a refusal", Duration::from_secs(30), || {
            std::thread::sleep(Duration::from_millis(100));
            Some(put()).filter(|answer| answer.status != 201)
        });
        refused.error(507, "volume_full");
        fs::remove_file(ballast).unwrap();
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_drain_purges_the_trash_that_is_in_its_way_while_uploads_go_on() {
    const VOLUMES: usize = 4;
    let Some(mut cluster) = SmallDisks::start(&[18; 5], "8MB", "2MB") else { return };
    (0..VOLUMES).for_each(|_| cluster.add_coded_volume(6 * MB));
    let has_code = |cluster: &SmallDisks, code: &str| {
        let volumes = cluster.coding()["volumes"].as_array().unwrap().clone();
        let is_coded = |volume: &&Value| volume["code"] == code && volume["stage"] == "coded";
        (volumes.iter().filter(is_coded).count() == VOLUMES).then_some(())
    };
    eventually("all volumes are 3+2", LIMIT, || has_code(&cluster, "3+2"));

    // Each remaining disk gets 12 MB of new shards, which do not fit beside its 8 MB of old ones.
    let leaving = cluster.servers[0].volume_url().replace("http://", "");
    let master = &cluster.master;
    let mut uploaded = Needles::default();
    std::thread::scope(|scope| {
        let drain = scope.spawn(|| administer(master, &["cluster", "drain", &leaving]));
        while !drain.is_finished() {
            eventually("an upload", Duration::from_secs(30), || {
                try_put(master, &mut uploaded, 1000)
            });
            std::thread::sleep(Duration::from_millis(100));
        }
        assert!(drain.join().unwrap().contains("can be shut down"));
    });
    eventually("all volumes are 2+2", LIMIT, || has_code(&cluster, "2+2"));
    assert!(cluster.servers[0].terminate().success());
    assert!((1..5).any(|server| cluster.trash_files(server) > 0), "what was not in the way stays");

    // The remaining trash gives way to uploads as well.
    for _ in 0..5 * MB / FILE_BYTES {
        eventually("an upload", LIMIT, || try_put(&cluster.master, &mut uploaded, FILE_BYTES));
    }
    cluster.needles.extend(uploaded);
    cluster.needles.assert_kept(&cluster.master);
}

/// Loses the master's directory, lets `edit` change the identity of the volume server, and recovers. Returns what
/// the recovery printed, and the policy afterwards.
fn recover_coding_default(edit: impl FnOnce(&mut Value)) -> (String, Value) {
    let mut server = Server::builder().start();
    let mut needles = Needles::default();
    let addresses = [server.master_address(), server.volume_address()];
    needles.put(&server, b"kept");
    assert_eq!(coding_status(&server)["policy"], "auto");
    server.kill9();
    fs::remove_dir_all(server.dir().join("master")).unwrap();
    let path = server.dir().join("dulse.json");
    let mut identity: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    edit(&mut identity);
    fs::write(path, identity.to_string()).unwrap();
    server.spawn();
    let output = eventually("a recovery", LIMIT, || {
        let [master, volume] = &addresses;
        let output =
            run(dulse().args(["cluster", "recover", "--from", volume, "--master", master]));
        output.status.success().then_some(output)
    });
    server.await_ready();
    needles.assert_kept(&server);
    (String::from_utf8(output.stderr).unwrap(), coding_status(&server)["policy"].clone())
}

#[test]
fn the_coding_default_survives_a_recovery() {
    let (printed, policy) = recover_coding_default(|_| {});
    assert_eq!(policy, "auto");
    assert!(printed.contains("--erasure-coding is auto"), "{printed}");
}

#[test]
fn a_recovery_says_that_coding_is_off_if_no_server_stored_the_default() {
    let (printed, policy) = recover_coding_default(|identity| {
        identity.as_object_mut().unwrap().remove("codes_by_default");
        identity["version"] = 2.into();
    });
    assert_eq!(policy, "off");
    assert!(printed.contains("start the masters with --erasure-coding auto"), "{printed}");
}

#[test]
fn a_file_system_that_reports_a_size_of_0_serves_reads_and_is_named() {
    let Some(mount_point) = mount_point() else { return };
    let (stopped, needles) = stopped_server();
    let script =
        "mount -t ramfs dulse-test \"$0\" && cp -a \"$1\"/. \"$0\" && shift && exec \"$@\"";
    let [dir, original] = [mount_point.path(), stopped.dir()].map(|dir| dir.to_str().unwrap());
    let prefix = ["unshare", "--mount", "sh", "-c", script, dir, original];
    let server = Server::builder().dir(dir).run_by(&prefix).start();
    needles.assert_kept(&server);
    let health = eventually("the directory is named", LIMIT, || {
        Some(health(&server).to_string())
            .filter(|it| it.contains(&format!("{dir} reports a size of 0")))
    });
    assert!(!health.contains("LOW_SPACE") && !health.contains("delete files"), "{health}");
}
