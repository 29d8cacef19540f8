//! Checks a backup's directory, so that a run does not fill the wrong disk. All I/O here is
//! blocking.

use std::{
    io,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use dulse_cli_roles::roles::{check_backup_disk, record_backup_disk};
use dulse_shared::{eprintln, platform, process::Exit, wire::status::FileSystem};

/// Refuses a backup directory that looks like a URL or a remote path. The error does not quote it,
/// because it may contain a password and the status is public.
pub(super) fn refuse_remote(dir: &Path) -> Result<(), Exit> {
    if !is_remote(dir) && (dir.exists() || !is_rclone_remote(dir)) {
        return Ok(());
    }
    let message = "DIR must be a local directory, not SCHEME://… or HOST:…. For a copy off site, back \
                   up into a local directory and then run `flock DIR restic backup DIR`, or run this \
                   command at the other site. For a local directory of that name, begin with ./";
    Err(Exit::Failed(message.to_owned()))
}

/// Whether `dir` looks like `SCHEME://…` or `HOST:/…`: its first component ends with a colon, and a
/// slash follows.
fn is_remote(dir: &Path) -> bool {
    let text = dir.to_string_lossy();
    text.split_once('/').is_some_and(|(first, _)| first.len() > 1 && first.ends_with(':'))
}

/// Whether `dir` looks like `REMOTE:PATH`, as in rclone and scp. The colon of a time of day does not
/// count.
fn is_rclone_remote(dir: &Path) -> bool {
    let text = dir.to_string_lossy();
    let first = text.split('/').next().unwrap_or_default();
    let Some((remote, path)) = first.split_once(':') else { return false };
    let is_time = remote.bytes().rev().take_while(u8::is_ascii_digit).count() >= 2
        && path.bytes().take_while(u8::is_ascii_digit).count() == 2;
    !is_time
}

pub(super) fn refuse_unmounted(dir: &Path) -> Result<(), Exit> {
    check_backup_disk(dir).map_err(Exit::Failed)
}

/// Records the directory's disk, so that [`refuse_unmounted`] can later detect that it is missing.
/// A failure only prints a note.
pub(super) fn remember_mount(dir: &Path) {
    // A mirror would repeat the note in every round.
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    if let Err(error) = record_backup_disk(dir)
        && !HAS_FAILED.swap(true, Ordering::Relaxed)
    {
        eprintln!(
            "note: {error}; a run notices that the disk is not mounted only if /etc/fstab lists it, or \
             XDG_STATE_HOME is a writable directory"
        );
    }
}

/// Identifies the file system of an existing directory. None if the operating system provides no
/// boot id.
pub(super) fn file_system_of(dir: &Path) -> io::Result<Option<FileSystem>> {
    let Some(boot_id) = platform::boot_id() else { return Ok(None) };
    Ok(Some(FileSystem { boot_id, devices: vec![platform::storage_pool_of(dir)?.id] }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_in_rclones_syntax_is_refused() {
        for dir in
            ["offsite:bucket/dulse", "b2:2026-backups", "root@nas:backup", "nas:", ":s3:bucket"]
        {
            assert!(refuse_remote(dir.as_ref()).is_err(), "{dir}");
        }
        for dir in ["./offsite:bucket", "/mnt/a:b", "backup-12:30", "2026-12-31T02:00:00/dulse"] {
            assert!(refuse_remote(dir.as_ref()).is_ok(), "{dir}");
        }
    }

    #[test]
    fn only_urls_and_paths_on_hosts_are_remote() {
        for dir in ["s3://offsite/dulse", "file:///mnt", "nas:/backup", "root@nas:/", "[::1]:/srv"]
        {
            assert!(is_remote(dir.as_ref()), "{dir}");
        }
        for dir in ["./s3://offsite", "/mnt/nas:/x", "backup-12:30", "12:30/dulse", "nas:", ":/x"] {
            assert!(!is_remote(dir.as_ref()), "{dir}");
        }
    }
}
