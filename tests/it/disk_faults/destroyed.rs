//! The disks of one server fail with EIO while it writes to them, and are replaced without a command.

use std::{fs, path::Path, thread, time::Duration};

use serde_json::Value;

use super::{
    ext4::Ext4,
    files::{Api, Files},
};
use crate::{
    harness::{Server, eventually},
    several_disks::{Disks, LIMIT, await_whole, health},
};

const DISKS: [usize; 4] = [1, 2, 3, 4];
const DISK_BYTES: u64 = 512 << 20;
const OBJECT_BYTES: usize = 32 << 10;
const UPLOADS_PER_STEP: usize = 10;
/// Bounds the data that is read back after each step.
const UPLOAD_PAUSE: Duration = Duration::from_millis(50);

fn await_uploads(files: &Files) {
    let wanted = files.count(Api::S3) + UPLOADS_PER_STEP;
    eventually("uploads go on", LIMIT, || (files.count(Api::S3) >= wanted).then_some(()));
}

fn await_failure(server: &Server, dir: &Path) {
    eventually("the failure is reported", LIMIT, || {
        let health = health(server);
        let mut findings = health["findings"].as_array()?.iter();
        let failure = findings.find(|finding| finding["code"] == "DISK_FAILED")?;
        failure["sentence"].as_str()?.contains(dir.to_str()?).then_some(())
    });
}

/// Waits until the server has adopted the replacement disk at `dir` and stores files on it.
fn await_refill(dir: &Path) {
    eventually("the replacement is adopted", LIMIT, || {
        let roster: Value = serde_json::from_slice(&fs::read(dir.join("disks.json")).ok()?).ok()?;
        roster["replaced"].as_array()?.is_empty().then_some(())
    });
    eventually("the replacement holds an object", LIMIT, || {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let volumes = paths.filter(|path| path.extension().is_some_and(|it| it == "dat"));
        let mut sizes = volumes.filter_map(|path| Some(path.metadata().ok()?.len()));
        sizes.any(|size_bytes| size_bytes > OBJECT_BYTES as u64).then_some(())
    });
}

fn replace_each(server: &mut Server, disks: &Disks, file_systems: &[Ext4], files: &Files) {
    for (number, file_system) in DISKS.into_iter().zip(file_systems) {
        let dir = disks.dir(number);
        await_uploads(files);
        file_system.destroy();
        await_failure(server, &dir);
        file_system.unmount();
        if number % 2 == 0 {
            server.kill9();
            server.restart();
        }
        files.assert_kept();
        await_uploads(files);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0, "it wrote to the empty mount point");

        file_system.replace();
        await_refill(&dir);
        await_whole(server, DISKS.len());
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_each_disk_in_turn_is_destroyed_under_load_unmounted_and_replaced() {
    let disks = Disks::choose();
    let state = tempfile::tempdir().unwrap();
    let mounted = DISKS.iter().map(|number| Ext4::mount(&disks.dir(*number), DISK_BYTES));
    let Some(file_systems) = mounted.collect::<Option<Vec<_>>>() else { return };
    let mut server =
        disks.server(&DISKS).env("XDG_STATE_HOME", state.path().to_str().unwrap()).start();
    let files = Files::on(&server);
    await_whole(&server, DISKS.len());

    thread::scope(|scope| {
        let operator = scope.spawn(|| replace_each(&mut server, &disks, &file_systems, &files));
        while !operator.is_finished() {
            files.upload(Api::S3, OBJECT_BYTES);
            thread::sleep(UPLOAD_PAUSE);
        }
    });
    files.assert_kept();
    assert!(server.terminate().success());
}
