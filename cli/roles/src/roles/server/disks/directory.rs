//! The files by which a disk is identified. All I/O here is blocking.
//!
//! A mount point without its disk is an empty directory on another file system. Nothing is created
//! there.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::disk::DiskFailure;
use dulse_volume::{
    DirConfig,
    disk::{
        DataDir, DataDirError, Disk, IDENTITY_FILE, Identity, RealDisk, durable_replace,
        identity_of, open_data_dirs, read_small_file,
    },
};

use super::roster::{DiskRoster, ROSTER_FILE};
use crate::roles::mounts::{self, REPLACEMENT_FILE, device_of};

/// The file in which releases up to 0.4.0 made their test writes.
const OLD_PROBE_FILE: &str = "disks.probe";

/// What identifies the disk at a data directory: its identity file, its device number and its copy
/// of the roster.
#[derive(Clone, Debug)]
pub(super) struct DiskIdentity {
    pub(super) identity: Identity,
    pub(super) device: u64,
    pub(super) roster: Option<DiskRoster>,
}

/// Why a directory's identity and roster cannot be read.
#[derive(Debug)]
pub(super) struct ReadError {
    pub(super) why: String,
    /// Whether the process lacked descriptors or memory, which says nothing about the disk.
    pub(super) is_shortage: bool,
}

impl ReadError {
    fn new(why: String, source: &io::Error) -> Self {
        let failure = DiskFailure::of(source);
        let is_shortage =
            matches!(failure, DiskFailure::TooManyOpenFiles | DiskFailure::OutOfMemory);
        Self { why, is_shortage }
    }
}

impl From<String> for ReadError {
    fn from(why: String) -> Self {
        Self { why, is_shortage: false }
    }
}

/// Reads a directory's identity and roster. `None` if it has no identity file. Fails if it is
/// inaccessible or mounted read-only.
pub(super) fn read(dir: &Path) -> Result<Option<DiskIdentity>, ReadError> {
    let identity = identity_of(dir).map_err(|error| match &error {
        DataDirError::Io { source, .. } => ReadError::new(error.to_string(), source),
        _ => error.to_string().into(),
    });
    let Some(identity) = identity? else { return Ok(None) };
    let failed = |action: &str, error| ReadError::new(format!("cannot {action}: {error}"), &error);
    let space = RealDisk.room(dir).map_err(|error| failed("access it", error))?;
    if space.is_read_only {
        return Err("it is mounted read-only".to_owned().into());
    }
    let stored = match read_small_file(&RealDisk, &dir.join(ROSTER_FILE)) {
        // Like an invalid roster, one with a bad sector is replaced by that of the other disks.
        Err(error) if DiskFailure::Unreadable.caused(&error) => None,
        stored => stored.map_err(|error| failed(&format!("read {ROSTER_FILE}"), error))?,
    };
    let roster = stored.map(|bytes| DiskRoster::decode(&bytes)).transpose()?.flatten();
    Ok(Some(DiskIdentity { identity, device: space.device, roster }))
}

/// Gives a directory a new identity.
pub(super) fn initialize(dir: &Path) -> Result<DiskIdentity, String> {
    let files: Arc<dyn Disk> = Arc::new(RealDisk);
    let opened =
        open_data_dirs(&files, &[DirConfig::at(dir)]).map_err(|error| error.to_string())?;
    let contents = |dir: &DataDir| DiskIdentity {
        identity: dir.identity(),
        device: dir.device(),
        roster: None,
    };
    opened.first().map(contents).ok_or_else(|| format!("cannot open {}", dir.display()))
}

/// Initializes a directory without an identity file as a new disk, provided that it holds no data
/// and its disk is mounted. No role may be running on it.
pub(super) fn adopt(
    dir: &Path,
    all: &[PathBuf],
    last_mount_point: Option<&Path>,
) -> Result<DiskIdentity, String> {
    let names = list(dir).map_err(|error| format!("cannot list it: {error}"))?;
    if names.iter().any(|name| name == IDENTITY_FILE) {
        return Err("it has just been mounted".to_owned());
    }
    if let Some(name) = names.iter().find(|name| !holds_no_data(name)) {
        return Err(format!(
            "{IDENTITY_FILE} is missing, but the directory has files ({name}) that may be the only \
             copies; restore it (see docs/reference/disks.md), or move them elsewhere to have the \
             disk refilled"
        ));
    }
    check_own_file_system(dir, all)?;
    mounts::check(dir, last_mount_point)?;
    for name in names {
        fs::remove_file(dir.join(&name))
            .map_err(|error| format!("cannot remove {name}: {error}"))?;
    }
    initialize(dir)
}

/// Refuses an empty directory that looks like a mount point without its disk.
pub(super) fn check_own_file_system(dir: &Path, all: &[PathBuf]) -> Result<(), String> {
    let is_empty = list(dir).is_ok_and(|names| names.iter().all(|name| holds_no_data(name)));
    match shares_file_system(dir, all) {
        Some(other) if is_empty && !dir.join(REPLACEMENT_FILE).exists() => Err(format!(
            "it is empty and on the same file system as {}; {}",
            other.display(),
            mounts::remedy(dir)
        )),
        _ => Ok(()),
    }
}

fn list(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.filter(|name| !matches!(name.as_deref(), Ok("lost+found"))).collect()
}

/// Whether `name` is one of the small files that a server rewrites, and so may leave in a directory
/// that was emptied while it ran.
fn holds_no_data(name: &str) -> bool {
    let name = name.strip_suffix(".new").unwrap_or(name);
    let own = [REPLACEMENT_FILE, OLD_PROBE_FILE, ROSTER_FILE, IDENTITY_FILE];
    own.contains(&name)
        || ["catalog.lineage", "catalog.position", "scrub.json"].contains(&name)
        || name.ends_with(".dulse")
}

/// Finds another data directory, or an ancestor of one such as `/`, that is on the same file system
/// as `dir`.
fn shares_file_system<'a>(dir: &Path, all: &'a [PathBuf]) -> Option<&'a Path> {
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let own = device_of(dir);
    let others = all.iter().filter(|other| *other != dir).flat_map(|other| other.ancestors());
    others.filter(|path| device(path) == own).last()
}

pub(super) fn store_roster(dir: &Path, roster: &DiskRoster) -> io::Result<()> {
    durable_replace(&RealDisk, &dir.join(ROSTER_FILE), &serde_json::to_vec_pretty(roster)?)
}
