//! Servers on Btrfs and XFS, with subvolumes, snapshots and quotas.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use reqwest::Method;
use tempfile::TempDir;

use super::files::{Api, Files};
use crate::{
    harness::{Role, Server, eventually},
    health::{await_healthy, health},
    http::{get, send},
    needles::body,
    prerequisites::skip,
    several_disks::Disks,
};

/// Longer than the minute for which a vacuum's yield is awaited.
const LIMIT: Duration = Duration::from_secs(240);
const MIB: usize = 1 << 20;

/// A file system of 512 MiB on a loop device. It is unmounted when dropped.
struct Pool(TempDir);

impl Pool {
    /// `None`, after reporting a skip, if this machine cannot mount it.
    fn mount(kind: &str, options: &str) -> Option<Self> {
        let pool = Self(tempfile::tempdir().unwrap());
        let image = pool.0.path().join("image");
        File::create(&image).unwrap().set_len(512 << 20).unwrap();
        fs::create_dir(pool.path("")).unwrap();
        let is_mounted = pool.runs(&format!("mkfs.{kind} -q ../image"))
            && pool.runs(&format!("mount -t {kind} -o {options} ../image ../mount"));
        if !is_mounted {
            skip(&format!("root, mkfs.{kind} and loop devices"));
        }
        is_mounted.then_some(pool)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("mount").join(name)
    }

    /// Runs a shell command in the mount point.
    fn runs(&self, command: &str) -> bool {
        let output = Command::new("sh").args(["-c", command]).current_dir(self.path("")).output();
        output.is_ok_and(|output| output.status.success())
    }

    #[track_caller]
    fn run(&self, command: &str) {
        assert!(self.runs(command), "{command}");
    }

    fn free_bytes(&self) -> u64 {
        self.run("sync -f .");
        dulse_shared::platform::space_at(&self.path("")).unwrap().free_bytes
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(self.path("")).status());
    }
}

fn start(dir: &Path, flags: &[&str]) -> Server {
    flags.iter().fold(Server::builder().dir(dir), |server, flag| server.flag(*flag)).start()
}

fn await_code(server: &Server, code: &str, is_expected: bool) {
    eventually(&format!("{code} is reported: {is_expected}"), LIMIT, || {
        (health(server).to_string().contains(code) == is_expected).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_the_subvolumes_of_one_btrfs_count_as_one_disk() {
    let Some(pool) = Pool::mount("btrfs", "loop") else { return };
    pool.run("for name in a b c; do btrfs subvolume create $name; done");
    let dirs = ["a", "b", "c"].map(|name| format!("--dir={}", pool.path(name).display()));
    let ports = Disks::choose();
    let builder = ports.server(&[]).flag("--min-free-space=50MB");
    let server = dirs.into_iter().fold(builder, |with, dir| with.flag(dir)).start();
    let url = format!("{}/submit", server.master_url());
    eventually("an upload", LIMIT, || {
        (send(Method::POST, &url, &[("content-type", "text/plain")], b"x".into()).status == 201)
            .then_some(())
    });
    await_code(&server, "but not a shared disk", true);
    assert!(!health(&server).to_string().contains("survives losing any one disk"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_btrfs_quota_is_a_finding_and_its_end_needs_no_restart() {
    let Some(pool) = Pool::mount("btrfs", "loop") else { return };
    pool.run("btrfs quota enable . && btrfs subvolume create data && btrfs qgroup limit 30M data");
    let master = Server::builder().role(Role::Master).start();
    let volumes = master.volume_server().dir(pool.path("data"));
    let _limited = volumes.flag("--min-free-space=50MB").start();
    let url = format!("{}/submit", master.master_url());
    let upload =
        |seed| send(Method::POST, &url, &[("content-type", "image/jpeg")], body(seed, MIB / 2));
    let mut stored = Vec::new();
    eventually("the quota is reported", LIMIT, || {
        let answer = upload(stored.len() as u64);
        stored.extend((answer.status == 201).then(|| answer.json()["fileUrl"].clone()));
        health(&master).to_string().contains("QUOTA_REACHED").then_some(())
    });
    assert_ne!(health(&master)["verdict"], "healthy");

    pool.run("btrfs qgroup limit none data");
    await_healthy(&master);
    eventually("an upload", LIMIT, || (upload(0).status == 201).then_some(()));
    for (seed, url) in stored.iter().enumerate() {
        assert!(
            get(&format!("http://{}", url.as_str().unwrap())).body == body(seed as u64, MIB / 2)
        );
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_directories_with_project_quotas_keep_their_own_sizes() {
    // The first mount loads the module, which then shows whether it was built with quotas.
    if Pool::mount("xfs", "loop").is_none() || !Path::new("/proc/fs/xfs/xqm").exists() {
        return eprintln!("skipped: this kernel's XFS has no quotas");
    }
    let Some(pool) = Pool::mount("xfs", "loop,prjquota") else { return };
    for (name, id, mib) in [("a", 1, 100), ("b", 2, 200)] {
        pool.run(&format!(
            "mkdir {name} && xfs_quota -x -c 'project -s -p {name} {id}' -c 'limit -p bhard={mib}m {id}' ."
        ));
    }
    let master = Server::builder().role(Role::Master).start();
    let second = format!("--dir={}", pool.path("b").display());
    let server = master.volume_server().dir(pool.path("a")).flag(second).start();
    let status = get(&format!("{}/status", server.volume_url())).json();
    let sizes: Vec<_> =
        status["DiskStatuses"].as_array().unwrap().iter().map(|it| &it["all"]).collect();
    assert_eq!(sizes, [100 * MIB, 200 * MIB], "{status}");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_vacuums_pause_while_a_snapshot_keeps_their_old_files() {
    let Some(pool) = Pool::mount("btrfs", "loop") else { return };
    pool.run("btrfs subvolume create data");
    let flags = ["--volume-size-limit=20MB", "--min-free-space=150MB", "--keep-deleted=0"];
    let server = start(&pool.path("data"), &flags);
    let files = Files::on(&server);
    while pool.free_bytes() > 230 << 20 {
        (0..20).for_each(|_| eventually("an upload", LIMIT, || files.upload(Api::Fid, MIB / 2)));
    }
    pool.run("btrfs subvolume snapshot -r data snapshot");
    let free_bytes = pool.free_bytes();
    files.delete_every_second(Api::Fid);
    await_code(&server, "SPACE_RETAINED", true);
    assert!(pool.free_bytes() + (30 << 20) > free_bytes, "more than one volume was copied");
    // Btrfs reports these late, and their spool files come and go. Neither frees anything.
    for _ in 0..2 {
        eventually("a large upload", LIMIT, || files.upload(Api::Fid, 8 * MIB));
    }
    for _ in 0..100 {
        assert!(health(&server).to_string().contains("SPACE_RETAINED"));
        thread::sleep(Duration::from_millis(500));
    }

    pool.run("btrfs subvolume delete snapshot && btrfs subvolume sync .");
    await_code(&server, "SPACE_RETAINED", false);
    eventually("vacuums free space", LIMIT, || {
        (pool.free_bytes() > free_bytes + (20 << 20)).then_some(())
    });
    files.assert_kept();
}
