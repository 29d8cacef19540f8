//! A small file system for one server, which can fill up, corrupt data, lose power and be
//! rolled back.
//!
//! A power cut works as in `scripts/lib/cut_disk.py`: ext4 is shut down without flushing its
//! journal, so only what has reached the device remains.

use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Seek, SeekFrom, Write},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use rand::{RngExt, seq::IndexedRandom};
use rustix::fs::{FallocateFlags, fallocate};

use crate::process::eventually;

/// More than any run writes. A tmpfs uses memory only for what is written.
const SIZE: &str = "size=1g";
/// The file that fills the free space.
const BALLAST: &str = "ballast";
/// The number of bits that one fault flips.
const SPOILED: usize = 20;
const UNMOUNT_LIMIT: Duration = Duration::from_secs(30);
/// The size of the sparse ext4 image.
const IMAGE_BYTES: u64 = 512 << 20;
/// A Python script that calls `FS_IOC_SHUTDOWN` with `FS_SHUTDOWN_FLAGS_NOLOGFLUSH` on each
/// argument. In Rust the ioctl would need unsafe code.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys
for path in sys.argv[1:]: fcntl.ioctl(os.open(path, os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A file system that is unmounted on drop.
pub struct SmallDisk {
    dir: PathBuf,
    /// The tmpfs that holds the image, if this disk is an ext4.
    device: Option<Box<SmallDisk>>,
}

impl SmallDisk {
    /// Creates `dir` and mounts a tmpfs there.
    pub fn mount(dir: &Path) -> Self {
        fs::create_dir_all(dir).unwrap();
        must(Command::new("mount").args(["-t", "tmpfs", "-o", SIZE, "dulse-rig"]).arg(dir));
        Self { dir: dir.to_owned(), device: None }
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
        let disk = Self { dir: dir.to_owned(), device: Some(Box::new(device)) };
        disk.clear();
        Some(disk)
    }

    fn image(&self) -> PathBuf {
        self.dir.join("image")
    }

    /// The command that mounts the image. Unmounting releases its loop device.
    fn mount_image(&self, dir: &Path) -> Command {
        let mut mount = Command::new("mount");
        mount.args(["-t", "ext4", "-o", "loop"]).arg(self.image()).arg(dir);
        mount
    }

    /// Remounts the disk after a power cut, which replays the journal. No file may be open.
    pub fn restore_power(&self) {
        // A child that another thread forks briefly inherits this thread's open files.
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

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// Removes all files.
    pub fn clear(&self) {
        for entry in fs::read_dir(&self.dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
        }
    }

    /// Fills all free space with a ballast file.
    pub fn fill(&self) {
        let mut ballast = File::create(self.dir.join(BALLAST)).unwrap();
        if self.device.is_some() {
            // `fallocate` takes all free blocks before it fails.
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

    /// Removes the ballast file.
    pub fn free(&self) {
        fs::remove_file(self.dir.join(BALLAST)).unwrap();
    }

    /// Flips random bits in the records of the `.dat` files.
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

    /// Copies all files to `aside`. The server must be stopped.
    pub fn save(&self, aside: &Path) {
        copy(&self.dir, aside);
    }

    /// Replaces all files with those saved in `aside`.
    pub fn restore(&self, aside: &Path) {
        self.clear();
        copy(aside, &self.dir);
        fs::remove_dir_all(aside).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg("--lazy").arg(&self.dir).status();
        // Ignore a failure, so that the other disks are still unmounted.
        drop(unmounted);
    }
}

/// Discards all further writes to the disks, and returns whether that worked. Their servers must be
/// paused, because ext4 may report success for a sync that the cut aborts.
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
