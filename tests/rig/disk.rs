//! The disk of a volume server: a small file system of its own, which can be full, fail, give wrong bytes,
//! lose power and have an older state put back.
//!
//! A power cut is that of `scripts/lib/cut_disk.py`: ext4 is shut down without flushing its journal, so that
//! only what has reached the device remains.

use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Seek, SeekFrom, Write},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Duration,
};

use rand::{RngExt, seq::IndexedRandom};
use rustix::fs::{FallocateFlags, fallocate};

use crate::process::eventually;

/// More than any run writes, and little memory.
const SIZE: &str = "size=1g";
/// What takes all room that is left.
const BALLAST: &str = "ballast";
/// Bits that are spoiled at once.
const SPOILED: usize = 20;
/// So long does strace need until it has all threads.
const ATTACHING: Duration = Duration::from_millis(300);
const UNMOUNT_LIMIT: Duration = Duration::from_secs(30);
/// Of a sparse ext4 image.
const IMAGE_BYTES: u64 = 512 << 20;
/// `FS_IOC_SHUTDOWN` with `FS_SHUTDOWN_FLAGS_NOLOGFLUSH` on each argument. In Rust it would be unsafe code.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys
for path in sys.argv[1:]: fcntl.ioctl(os.open(path, os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A mounted file system; gone when dropped.
pub struct SmallDisk {
    dir: PathBuf,
    /// What makes every sync fail.
    failing: Option<Child>,
    /// Of an ext4: the file system in memory that holds its image.
    device: Option<Box<SmallDisk>>,
}

impl SmallDisk {
    /// Mounts one at `dir`, which is made.
    pub fn mount(dir: &Path) -> Self {
        fs::create_dir_all(dir).unwrap();
        must(Command::new("mount").args(["-t", "tmpfs", "-o", SIZE, "dulse-rig"]).arg(dir));
        Self { dir: dir.to_owned(), failing: None, device: None }
    }

    /// Mounts an ext4 on a loop device, whose power can be cut. `None` if this machine cannot.
    pub fn mount_ext4(dir: &Path) -> Option<Self> {
        fs::create_dir_all(dir).unwrap();
        let device = Self::mount(&dir.with_extension("device"));
        File::create(device.image()).unwrap().set_len(IMAGE_BYTES).unwrap();
        let mut mkfs = Command::new("mkfs.ext4");
        mkfs.args(["-q", "-F", "-b", "4096", "-m", "0"]).arg(device.image());
        if !succeeds(&mut mkfs) || !succeeds(&mut device.mount_image(dir)) {
            return None;
        }
        let disk = Self { dir: dir.to_owned(), failing: None, device: Some(Box::new(device)) };
        disk.clear();
        Some(disk)
    }

    fn image(&self) -> PathBuf {
        self.dir.join("image")
    }

    /// The loop device is released with the mount.
    fn mount_image(&self, dir: &Path) -> Command {
        let mut mount = Command::new("mount");
        mount.args(["-t", "ext4", "-o", "loop"]).arg(self.image()).arg(dir);
        mount
    }

    /// Mounts what a power cut has left, which replays the journal. No file may be open.
    pub fn restore_power(&self) {
        // A process that another thread starts holds this one's files for a moment.
        eventually("the disk is unmounted", UNMOUNT_LIMIT, || {
            succeeds(Command::new("umount").arg(&self.dir)).then_some(())
        });
        // Another mount namespace may keep the dead file system, and mounting the same image would revive that.
        let device = self.device.as_ref().expect("it is an ext4");
        let copy = device.image().with_extension("copy");
        must(Command::new("cp").arg("--sparse=always").arg(device.image()).arg(&copy));
        fs::rename(copy, device.image()).unwrap();
        must(&mut device.mount_image(&self.dir));
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// Removes everything.
    pub fn clear(&self) {
        for entry in fs::read_dir(&self.dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
        }
    }

    /// Takes all room that is left.
    pub fn fill(&self) {
        let mut ballast = File::create(self.dir.join(BALLAST)).unwrap();
        if self.device.is_some() {
            // Takes what there is, and then fails.
            assert!(fallocate(&ballast, FallocateFlags::empty(), 0, IMAGE_BYTES).is_err());
            ballast.seek(SeekFrom::End(0)).unwrap();
        }
        let mut piece = vec![1; 1 << 20];
        while !piece.is_empty() {
            match ballast.write(&piece) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => {
                    let half = piece.len() / 2;
                    piece.truncate(if half < 4096 { 0 } else { half });
                }
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Gives it back.
    pub fn free(&self) {
        fs::remove_file(self.dir.join(BALLAST)).unwrap();
    }

    /// Flips bits somewhere in the records of volume files.
    pub fn spoil(&self) {
        let mut rng = rand::rng();
        let files = fs::read_dir(&self.dir).unwrap().map(|entry| entry.unwrap().path());
        let is_volume = |path: &PathBuf| path.extension().is_some_and(|has| has == "dat");
        let files: Vec<PathBuf> = files.filter(is_volume).collect();
        for _ in 0..SPOILED {
            let Some(path) = files.choose(&mut rng) else { return };
            let file = OpenOptions::new().read(true).write(true).open(path).unwrap();
            let mut byte = [0];
            let len = file.metadata().unwrap().len();
            // The superblock has eight bytes.
            if len > 8 {
                let at = rng.random_range(8..len);
                file.read_exact_at(&mut byte, at).unwrap();
                file.write_all_at(&[byte[0] ^ 1], at).unwrap();
            }
        }
    }

    /// Copies everything to `aside`, of a server that does not run.
    pub fn save(&self, aside: &Path) {
        copy(&self.dir, aside);
    }

    /// Puts back what was copied.
    pub fn restore(&self, aside: &Path) {
        self.clear();
        copy(aside, &self.dir);
        fs::remove_dir_all(aside).unwrap();
    }

    /// Has every sync of a process fail.
    pub fn fail(&mut self, pid: u32) {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO"]);
        strace.args(["-o", "/dev/null", "-p", &pid.to_string()]).stderr(Stdio::null());
        self.failing = Some(strace.spawn().unwrap());
        sleep(ATTACHING);
    }

    /// Syncs work again.
    pub fn mend(&mut self) {
        if let Some(mut strace) = self.failing.take() {
            strace.kill().unwrap();
            strace.wait().unwrap();
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        self.mend();
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.dir).status();
        // One that stays is no reason to leave the others.
        drop(unmounted);
    }
}

/// Whether syncs can be made to fail here.
pub fn can_fail() -> bool {
    Command::new("strace").arg("--version").stdout(Stdio::null()).status().is_ok()
}

/// From now on nothing reaches these disks. Their servers must be stopped: ext4 may report success for a sync
/// that the cut aborts. Returns whether it worked.
#[must_use]
pub fn cut_power<'a>(disks: impl IntoIterator<Item = &'a SmallDisk>) -> bool {
    // On any other directory, the ioctl would shut down a file system of this machine.
    let mounted = |disk: &'a SmallDisk| {
        let device = |path: &Path| fs::metadata(path).unwrap().dev();
        assert!(disk.device.is_some() && device(&disk.dir) != device(disk.dir.parent().unwrap()));
        &disk.dir
    };
    let mut python = Command::new("python3");
    succeeds(python.args(["-I", "-S", "-c", SHUT_DOWN]).args(disks.into_iter().map(mounted)))
}

/// Whether a power cut here keeps a synced file and loses an unsynced one.
pub fn can_cut_power() -> bool {
    let scratch = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount_ext4(&scratch.path().join("disk")) else { return false };
    let [synced, unsynced] = ["synced", "unsynced"].map(|name| disk.dir.join(name));
    fs::write(&synced, "data").unwrap();
    File::open(&synced).unwrap().sync_all().unwrap();
    fs::write(&unsynced, "data").unwrap();
    if !cut_power([&disk]) {
        return false;
    }
    disk.restore_power();
    [synced, unsynced].map(|path| fs::read(path).is_ok_and(|data| data == b"data")) == [true, false]
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    must(Command::new("cp").arg("-a").arg(from.join(".")).arg(to));
}

fn must(command: &mut Command) {
    let status = command.status().unwrap();
    assert!(status.success(), "{command:?}: {status}");
}
