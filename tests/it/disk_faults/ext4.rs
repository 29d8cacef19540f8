//! An ext4 on a loop device that can be destroyed and replaced. It is unmounted when dropped.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use crate::{harness::eventually, prerequisites::skip, several_disks::LIMIT};

/// A Python script that calls `FS_IOC_SHUTDOWN` with `FS_SHUTDOWN_FLAGS_NOLOGFLUSH`. In Rust the
/// ioctl would need unsafe code.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

pub struct Ext4 {
    dir: PathBuf,
    size_bytes: u64,
}

impl Ext4 {
    /// Mounts a new file system. `None`, after reporting a skip, if this machine cannot.
    pub fn mount(dir: &Path, size_bytes: u64) -> Option<Self> {
        fs::create_dir_all(dir).unwrap();
        let disk = Self { dir: dir.to_owned(), size_bytes };
        if !disk.mount_new_image() {
            skip("root, mkfs.ext4 and loop devices");
            return None;
        }
        Some(disk)
    }

    /// Shuts the file system down, so that all I/O on open files fails with `EIO`.
    pub fn destroy(&self) {
        assert!(succeeds(Command::new("python3").args(["-c", SHUT_DOWN]).arg(&self.dir)));
    }

    /// Unmounts the disk once no process has a file open, as an operator must.
    pub fn unmount(&self) {
        eventually("the server lets go of the disk", LIMIT, || {
            succeeds(Command::new("umount").arg(&self.dir)).then_some(())
        });
    }

    /// Mounts an empty file system in place of the unmounted one.
    pub fn replace(&self) {
        // Another mount namespace may keep the old file system, so its image is not reused.
        fs::remove_file(self.image()).unwrap();
        assert!(self.mount_new_image());
    }

    fn image(&self) -> PathBuf {
        self.dir.with_extension("image")
    }

    fn mount_new_image(&self) -> bool {
        File::create(self.image()).unwrap().set_len(self.size_bytes).unwrap();
        // The block size of a large disk, and no blocks that only root may use.
        let mut format = Command::new("mkfs.ext4");
        format.args(["-q", "-F", "-b", "4096", "-m", "0", "-N", "2048"]).arg(self.image());
        let mut mount = Command::new("mount");
        mount.args(["-t", "ext4", "-o", "loop"]).arg(self.image()).arg(&self.dir);
        succeeds(&mut format) && succeeds(&mut mount)
    }
}

impl Drop for Ext4 {
    fn drop(&mut self) {
        succeeds(Command::new("umount").arg("--lazy").arg(&self.dir));
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}
