//! Real file systems for tests. Mounting needs root: without it a test is skipped, unless
//! `DULSE_RIG=require` makes that an error.

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use crate::{prerequisites::skip, several_disks::Disks};

/// The size of the sparse ext4 image.
const IMAGE_BYTES: u64 = 1 << 30;

/// A file system that keeps its files while it is detached from its mount point.
pub struct Mount {
    dir: PathBuf,
    /// A second mount point, at which the file system stays mounted.
    source: PathBuf,
}

impl Mount {
    /// Mounts a tmpfs at `dir`.
    pub fn new(dir: &Path) -> Option<Self> {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=1g", "dulse-test"]);
        Self::with(dir, mount)
    }

    /// Mounts a tmpfs at each of the first `count` directories.
    pub fn several(disks: &Disks, count: usize) -> Option<Vec<Self>> {
        (1..=count).map(|disk| Self::new(&disks.dir(disk))).collect()
    }

    /// An ext4 on a loop device, which can be frozen.
    pub fn ext4(dir: &Path) -> Option<Self> {
        let image = dir.with_extension("image");
        File::create(&image).unwrap().set_len(IMAGE_BYTES).unwrap();
        // If this fails, so does the mount.
        succeeds(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image));
        let mut mount = Command::new("mount");
        mount.args(["-t", "ext4", "-o", "loop"]).arg(image);
        Self::with(dir, mount)
    }

    fn with(dir: &Path, mut mount: Command) -> Option<Self> {
        let source = dir.with_extension("source");
        [dir, &source].into_iter().for_each(|dir| fs::create_dir_all(dir).unwrap());
        if !succeeds(mount.arg(&source)) {
            skip(&format!("root, for {mount:?}"));
            return None;
        }
        let mount = Self { dir: dir.to_owned(), source };
        mount.attach();
        Some(mount)
    }

    pub fn attach(&self) {
        assert!(succeeds(Command::new("mount").arg("--bind").arg(&self.source).arg(&self.dir)));
    }

    pub fn detach(&self) {
        assert!(unmount(&self.dir));
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount(&self.dir);
        unmount(&self.source);
    }
}

/// A script that freezes a file system until its input closes or a timer expires, so a killed test
/// leaves nothing frozen.
const FREEZE: &str = r#"trap '' INT; fsfreeze -f "$0" && echo && timeout 60 cat; fsfreeze -u "$0""#;

/// Blocks every write to a file system until it is dropped.
pub struct Frozen(Child);

impl Frozen {
    pub fn at(mount_point: &Path) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", FREEZE]).arg(mount_point).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut frozen = Self(shell.spawn().unwrap());
        frozen.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        frozen
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.0.wait().unwrap();
    }
}

fn unmount(dir: &Path) -> bool {
    succeeds(Command::new("umount").arg("--lazy").arg(dir))
}

fn succeeds(command: &mut Command) -> bool {
    command.stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|ended| ended.success())
}
