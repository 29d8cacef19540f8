//! Records in the user's state directory where each data directory's disk is mounted. All I/O here
//! is blocking.
//!
//! A mount point without its disk looks like a new directory, and a server that initialized it
//! would start a second cluster on the root file system. It may also hold the outdated files that
//! were once copied to the disk. Only a record outside the disk can tell these from the disk
//! itself. The record is optional: without one, or without a place to store it, an empty
//! directory counts as new.
//!
//! A backup's disk is recorded in the same way, so that a run does not fill the file system beneath
//! its mount point.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use dulse_shared::{
    disk::{create_dir, parent},
    mount_table::points_in_fstab,
    platform::is_bind_mount,
};
use dulse_volume::disk::{IDENTITY_FILE, RealDisk, durable_replace, read_small_file};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The file that an operator creates in an empty directory to have it used, even though its disk
/// seems not to be mounted.
pub(super) const REPLACEMENT_FILE: &str = "replacement";
/// The file that an operator creates in a directory with data, to say that the data was moved there
/// from the disk that is not mounted. It is removed once that is recorded, or it would also vouch for
/// the copy that a later move leaves behind.
const MOVED_FILE: &str = "moved";
/// The master's database file, which exists in every directory that a master has used.
pub const MASTER_DATABASE: &str = "raft.redb";
const FSTAB: &str = "/etc/fstab";
/// The directory in which udev links each file system's UUID to its device.
const DISKS_BY_UUID: &str = "/dev/disk/by-uuid";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The stored mount point of one directory. Each directory has its own file, so that processes need
/// no lock.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
struct MountRecord {
    dir: PathBuf,
    mount_point: PathBuf,
}

/// Blocks while a directory seems to lack its disk, then records the mount points.
///
/// An empty one is not awaited if another has data, because that one lists it. One with data always
/// is, because a role would open its outdated files.
pub(super) fn await_disks(dirs: &[PathBuf]) {
    let missing = || {
        let has_data = dirs.iter().any(|dir| is_initialized(dir));
        let mut awaited = dirs.iter().filter(|dir| !has_data || is_initialized(dir));
        awaited.find_map(|dir| Some((dir, check(dir, None).err()?)))
    };
    if let Some((dir, _)) = missing() {
        await_disk(dir, || missing().map_or(Ok(()), |(_, why)| Err(why)));
    }
    for dir in dirs.iter().filter(|dir| check(dir, None).is_ok()) {
        record(dir);
    }
}

/// Blocks while `check` fails, and logs its first reason.
pub(super) fn await_disk(dir: &Path, check: impl Fn() -> Result<(), String>) {
    if let Err(why) = check() {
        tracing::error!("waiting for the disk of {}: {why}", dir.display());
        while check().is_err() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Waits for the disk at `dir/master`, if the master of `dulse server` has a separate disk there.
pub(super) fn await_master_disk(dir: &Path) {
    let master = dir.join("master");
    // A file says that the master's state is elsewhere.
    if master.is_file() {
        return;
    }
    let is_recorded = record_path(&master).is_some_and(|path| path.exists());
    if is_recorded || mount_point(&master) != mount_point(dir) {
        await_disks(&[master]);
    }
}

/// Whether a volume server or a master has used `dir`.
pub fn is_initialized(dir: &Path) -> bool {
    [IDENTITY_FILE, MASTER_DATABASE].iter().any(|name| dir.join(name).exists())
}

/// Whether a volume server has used `dir`, or it holds volumes for one to adopt.
pub fn has_volume_files(dir: &Path) -> bool {
    let mut paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths
        .any(|path| path.ends_with(IDENTITY_FILE) || path.extension().is_some_and(|it| it == "dat"))
}

/// Whether `dir` was on a disk that is not mounted now.
pub fn is_unmounted(dir: &Path) -> bool {
    check(dir, None).is_err()
}

/// Fails if the disk of the directory `dir` is not mounted where it was before. `known` is
/// another record of its mount point, such as the roster's.
pub(super) fn check(dir: &Path, known: Option<&Path>) -> Result<(), String> {
    let recorded = record_path(dir).and_then(|path| load(&path)).map(|record| record.mount_point);
    let mut expected = known.into_iter().chain(recorded.as_deref()).peekable();
    let has_data = is_initialized(dir);
    let confirmation = dir.join(if has_data { MOVED_FILE } else { REPLACEMENT_FILE });
    if expected.peek().is_none() || confirmation.exists() {
        return Ok(());
    }
    let Some(present) = mount_point(dir) else { return Ok(()) };
    match expected.find(|expected| *expected != present && expected.starts_with(&present)) {
        Some(absent) if has_data => Err(format!(
            "nothing is mounted at {} as it was before, so its files may be an outdated copy; mount \
             the disk. If it is lost, move those files away. If they are the latest, create the file {}",
            absent.display(),
            confirmation.display()
        )),
        Some(absent) => Err(format!(
            "it holds no data, and nothing is mounted at {} as it was before; {}",
            absent.display(),
            remedy(dir)
        )),
        None => Ok(()),
    }
}

/// Refuses a backup directory that is below a mount point whose disk is not mounted. The
/// directory's content is no evidence, because an earlier release may have left a backup beneath
/// the mount point.
pub fn check_backup_disk(dir: &Path) -> Result<(), String> {
    check_backup_disk_with(dir, &fs::read_to_string(FSTAB).unwrap_or_default())
}

/// Checks a backup directory against the recorded mount points and the text of `fstab`. The latter
/// protects the first run, and runs without a state directory.
fn check_backup_disk_with(dir: &Path, fstab: &str) -> Result<(), String> {
    let Some(present) = mount_point(dir) else { return Ok(()) };
    let Some(resolved) = resolve(dir) else { return Ok(()) };
    for point in resolved.ancestors().take_while(|it| *it != present && !is_bind_mount(it)) {
        let is_its_record = |path: &PathBuf| load(path).is_some_and(|it| it.mount_point == point);
        let (evidence, removal) = if is_in_fstab(fstab, point) {
            (format!("{FSTAB} lists it"), "remove that line".to_owned())
        } else if let Some(record) = record_path(point).filter(is_its_record) {
            ("a disk was there before".to_owned(), format!("delete {}", record.display()))
        } else {
            continue;
        };
        return Err(format!(
            "cannot back up into {}: nothing is mounted at {}, although {evidence}; mount the disk, or \
             {removal} if it is gone for good",
            dir.display(),
            point.display()
        ));
    }
    Ok(())
}

fn is_in_fstab(fstab: &str, point: &Path) -> bool {
    points_in_fstab(fstab).any(|listed| {
        // The listed path may be a symbolic link to this one. Resolve only paths with the same
        // name, because other mount points may hang.
        listed == point
            || (listed.file_name() == point.file_name()
                && resolve(&listed).as_deref() == Some(point))
    })
}

/// The canonical form of a path whose last components may not exist.
pub(super) fn resolve(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find_map(|existing| {
        let mut resolved = existing.canonicalize().ok()?;
        resolved.extend(path.strip_prefix(existing).ok()?);
        Some(resolved)
    })
}

/// Advice for the operator about a directory whose disk seems not to be mounted.
pub(super) fn remedy(dir: &Path) -> String {
    format!(
        "mount the disk or its replacement, or create the file {} to use the directory as it is",
        dir.join(REPLACEMENT_FILE).display()
    )
}

/// The device number of the file system that holds `path`, or would hold it.
pub(super) fn device_of(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|path| fs::metadata(path).ok()).map(|found| found.dev())
}

/// The top directory of the file system that holds `path`, or would hold it.
pub(super) fn mount_point(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let existing = path.ancestors().find_map(|path| path.canonicalize().ok())?;
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let own = device(&existing)?;
    existing.ancestors().take_while(|path| device(path) == Some(own)).last().map(Path::to_owned)
}

/// Records where a directory's disk is mounted now. A failure is only logged.
pub(super) fn record(dir: &Path) {
    complete_move(dir);
    if let Err(error) = try_record(dir) {
        tracing::warn!(
            "{error}; start this server only after its disks are mounted, or set XDG_STATE_HOME to a \
             writable directory"
        );
    }
}

/// Forgets the former disk of a directory whose data an operator has declared as moved. A failure is
/// only logged.
pub(super) fn complete_move(dir: &Path) {
    let confirmation = dir.join(MOVED_FILE);
    if !confirmation.exists() {
        return;
    }
    let mut files = record_path(dir).filter(|path| path.exists()).into_iter().chain([confirmation]);
    if let Err(error) = files.try_for_each(fs::remove_file) {
        tracing::warn!("cannot record that {} has left its former disk: {error}", dir.display());
    }
}

/// Records the mount point of a backup directory. One record covers all directories on that disk,
/// such as one for each day.
pub fn record_backup_disk(dir: &Path) -> Result<(), String> {
    mount_point(dir).map_or(Ok(()), |point| try_record(&point))
}

fn try_record(dir: &Path) -> Result<(), String> {
    let (Some(path), Some(mount_point)) = (record_path(dir), mount_point(dir)) else {
        return Ok(());
    };
    let record = MountRecord { dir: absolute(dir), mount_point };
    let updated = match (load(&path), is_worth_recording(&record, &path)) {
        (Some(stored), true) if stored == record => Ok(()),
        (_, true) => store(&path, &record),
        (Some(_), false) => fs::remove_file(&path),
        (None, false) => Ok(()),
    };
    updated.map_err(|error| {
        let records = parent(&path).display();
        format!("cannot record the mount point of {} in {records}: {error}", dir.display())
    })
}

/// Whether to store `record` at `path`. A record on the same mount would vanish with it, and
/// records of temporary directories would pile up.
fn is_worth_recording(record: &MountRecord, path: &Path) -> bool {
    let is_under_mount =
        |path: &Path| mount_point(path).is_some_and(|found| found.starts_with(&record.mount_point));
    !is_under_mount(path) && !is_under_mount(&std::env::temp_dir())
}

pub(super) fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).as_deref().unwrap_or(dir).components().collect()
}

fn record_path(dir: &Path) -> Option<PathBuf> {
    state_path("mounts", absolute(dir).as_os_str().as_encoded_bytes())
}

/// The path of the record of the runs into a backup directory. Disks that take turns at one mount
/// point have separate records, if their UUIDs or the creation times of their top directories are
/// known.
pub fn backup_record_path(dir: &Path) -> Option<PathBuf> {
    let top = fs::metadata(mount_point(dir)?).ok()?;
    let mut links = fs::read_dir(DISKS_BY_UUID).into_iter().flatten().flatten();
    let link = links.find(|link| fs::metadata(link.path()).is_ok_and(|it| it.rdev() == top.dev()));
    let created = top.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let mut key = resolve(dir)?.into_os_string();
    key.push(format!("\0{}\0", created.unwrap_or_default().as_nanos()));
    key.push(link.map(|link| link.file_name()).unwrap_or_default());
    state_path("backups", key.as_encoded_bytes())
}

/// The path of the record with this key, in a folder of the user's state directory.
fn state_path(folder: &str, key: &[u8]) -> Option<PathBuf> {
    // The XDG specification requires relative paths to be ignored.
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|at| at.is_absolute());
    // A timer or service may lack HOME. `home_dir` then finds the same directory in the user database.
    let home = || Some(std::env::home_dir().filter(|at| at.is_absolute())?.join(".local/state"));
    let hash = digest(&SHA256, key);
    let name = hex_simd::encode_to_string(&hash.as_ref()[..16], hex_simd::AsciiCase::Lower);
    Some(named.or_else(home)?.join(format!("dulse/{folder}/{name}.json")))
}

/// Reads a mount point's record. `None` if it is missing or corrupt, in which case the next record
/// replaces it.
fn load(path: &Path) -> Option<MountRecord> {
    serde_json::from_slice(&read_small_file(&RealDisk, path).ok()??).ok()
}

fn store(path: &Path, record: &MountRecord) -> io::Result<()> {
    create_dir(parent(path))?;
    durable_replace(&RealDisk, path, &serde_json::to_vec_pretty(record)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_record_is_read() {
        let fixture =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/disks-mount.json");
        let expected = MountRecord { dir: "/disk1/dulse".into(), mount_point: "/disk1".into() };
        assert_eq!(load(&fixture), Some(expected));
    }

    #[test]
    fn a_directory_is_refused_only_while_its_mount_is_absent_and_nobody_declared_it() {
        let scratch = tempfile::tempdir().unwrap();
        let disk = scratch.path().canonicalize().unwrap();
        let dir = disk.join("data");
        assert_eq!(check(&dir, mount_point(&dir).as_deref()), Ok(()), "it was only deleted");
        assert!(check(&dir, Some(&disk)).unwrap_err().contains("nothing is mounted at"));
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join(REPLACEMENT_FILE), "").unwrap();
        assert_eq!(check(&dir, Some(&disk)), Ok(()));
    }

    #[test]
    fn data_beneath_an_absent_mount_is_used_only_after_a_declaration_that_counts_once() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().canonicalize().unwrap();
        let is_refused = || check(&dir, Some(&dir)).is_err_and(|why| why.contains("outdated copy"));
        for name in [MASTER_DATABASE, REPLACEMENT_FILE] {
            fs::write(dir.join(name), "").unwrap();
            assert!(is_refused(), "{name}");
        }
        fs::write(dir.join(MOVED_FILE), "").unwrap();
        assert_eq!(check(&dir, Some(&dir)), Ok(()));
        complete_move(&dir);
        assert!(is_refused());
    }

    #[test]
    fn a_backup_is_refused_below_a_line_of_fstab_that_is_not_mounted() {
        let scratch = tempfile::tempdir().unwrap();
        let base = scratch.path().canonicalize().unwrap();
        let line = format!("UUID=1234\t{}/my\\040disk/  ext4 nofail 0 2", base.display());
        let fstab = format!("/dev/sda1 / ext4 defaults 0 1\n/dev/sda2 none swap sw\n{line}\n");
        let check = |dir: &str| check_backup_disk_with(&base.join(dir), &fstab);
        assert!(check("my disk/dulse").unwrap_err().contains("/etc/fstab lists it"));
        fs::create_dir_all(base.join("my disk/dulse")).unwrap();
        fs::write(base.join("my disk/dulse/backup.json"), "").unwrap();
        std::os::unix::fs::symlink(base.join("my disk"), base.join("link")).unwrap();
        for dir in ["my disk", "my disk/dulse", "link/new"] {
            assert!(check(dir).is_err(), "{dir}");
        }
        assert_eq!(check("my disk 2/dulse"), Ok(()));
        assert_eq!(check_backup_disk_with(&base.join("my disk"), &format!(" #{line}")), Ok(()));
    }
}
