//! Examines the data directories at start: which disks they hold, and whether those belong to one
//! server.
//!
//! An invalid combination is refused before anything is written. The server does start without a
//! known disk that cannot be read, or a new disk that is not mounted.

use std::{
    io,
    path::{Path, PathBuf},
};

use dulse_backup::directory::BackupDir;
use dulse_shared::{
    disk::{DirLock, lock_dir},
    id::ServerId,
    process::Exit,
};
use dulse_volume::disk::DataDirError;

use super::{
    directory::{self, DiskIdentity},
    ownership::{AmbiguousOwner, OwnerEvidence, own_roster},
    roster::{DiskRoster, ROSTER_FILE},
    state::MachineState,
};
use crate::roles::{mounts, server::master_dirs::MASTER_DIR};

/// The data directories that could be read, each with its identity and roster.
type ReadableDirs<'a> = Vec<(&'a Path, DiskIdentity)>;

/// Identifies the disks, and initializes those that were never seen. `masters` is the number of
/// masters that this process runs.
pub(super) fn discover(dirs: &[PathBuf], masters: usize) -> Result<MachineState, Exit> {
    let locks = lock_all(dirs)?;
    let mut found = ReadableDirs::new();
    let mut absent = Vec::new();
    for dir in dirs {
        refuse_backup(dir)?;
        match directory::read(dir) {
            Ok(Some(_)) if mounts::is_unmounted(dir) => {
                absent.push((dir, mounts::check(dir, None).err()));
            }
            Ok(Some(contents)) => found.push((dir, contents)),
            other => absent.push((dir, other.err().map(|error| error.why))),
        }
    }
    refuse_mixture(&found)?;
    let stored = stored_roster(&found)?;
    if let Some(roster) = &stored {
        found.retain(|(dir, contents)| check_mounted(dir, contents, roster).is_ok());
    }
    check_masters(stored.as_ref(), &found, masters)?;
    absent.retain(|(dir, _)| !stored.as_ref().is_some_and(|roster| roster.knows(&name_of(dir))));
    let failed = |dir: &Path, why| Exit::Failed(format!("cannot use {}: {why}", dir.display()));
    if let Some((dir, Some(why))) = absent.iter().find(|(_, why)| why.is_some()) {
        return Err(failed(dir, why.clone()));
    }
    let mut added = Vec::new();
    let mut unmounted = Vec::new();
    for (dir, _) in absent {
        match check_added(dir, dirs, &found) {
            Ok(()) => added.push(dir),
            Err(why) => unmounted.push(failed(dir, why)),
        }
    }
    let changes_masters = stored.as_ref().is_none_or(|roster| roster.masters().len() != masters);
    if changes_masters && found.len() + added.len() < masters && !unmounted.is_empty() {
        return Err(unmounted.remove(0));
    }
    drop(locks);
    for dir in added {
        found.push((dir, directory::initialize(dir).map_err(Exit::Failed)?));
    }
    warn_of_shared_file_systems(&found);
    let mut roster = stored.unwrap_or_else(|| DiskRoster::new(first_masters(&found, masters)));
    if roster.masters().len() != masters {
        roster.set_masters(first_masters(&found, masters));
    }
    roster.keep_only(&dirs.iter().map(|dir| name_of(dir)).collect::<Vec<_>>());
    for (dir, contents) in &found {
        roster.note_disk(&name_of(dir), contents.identity.server);
    }
    for (dir, _) in found.iter().filter(|_| changes_masters) {
        let stored = directory::store_roster(dir, &roster);
        stored.map_err(|error| failed(dir, format!("cannot write {ROSTER_FILE}: {error}")))?;
    }
    let cluster = found.iter().find_map(|(_, contents)| contents.identity.cluster);
    Ok(MachineState::new(roster, cluster, dirs.len()))
}

/// Whether the roster places a master on a disk that is not among `dirs`, or cannot be read.
pub(in crate::roles::server) fn lacks_master_disk(dirs: &[PathBuf]) -> bool {
    let found = readable(dirs);
    let is_present = |disk: &ServerId| found.iter().any(|(_, it)| it.identity.server == *disk);
    // `discover` reports rosters that contradict each other.
    stored_roster(&found).ok().flatten().is_some_and(|it| !it.masters().iter().all(is_present))
}

fn readable(dirs: &[PathBuf]) -> ReadableDirs<'_> {
    dirs.iter().filter_map(|dir| Some((dir.as_path(), directory::read(dir).ok()??))).collect()
}

/// The data directory in which each master runs without `--master-dir`, or would at a first start.
/// `None` for a master whose disk is absent.
pub(super) fn master_homes(dirs: &[PathBuf], masters: usize) -> Vec<Option<PathBuf>> {
    let found = readable(dirs);
    // `discover` reports rosters that contradict each other, or the number of masters.
    let roster = stored_roster(&found).ok().flatten().filter(|it| !it.masters().is_empty());
    let mut homes: Vec<Option<PathBuf>> = if let Some(roster) = roster {
        let dir_of = |disk: &ServerId| found.iter().find(|(_, it)| it.identity.server == *disk);
        roster.masters().iter().map(|disk| Some(dir_of(disk)?.0.to_owned())).collect()
    } else {
        let mut dirs = dirs.to_vec();
        dirs.sort_by_key(|dir| !has_master(dir));
        dirs.into_iter().map(Some).collect()
    };
    homes.resize(masters, None);
    homes
}

fn stored_roster(found: &ReadableDirs<'_>) -> Result<Option<DiskRoster>, Exit> {
    let claims = found.iter().map(|(dir, DiskIdentity { identity, roster, .. })| OwnerEvidence {
        dir,
        disk: identity.server,
        roster: roster.as_ref(),
        has_master: has_master(dir),
    });
    match own_roster(&claims.collect::<Vec<_>>()) {
        Ok(roster) => Ok(roster.cloned()),
        Err(AmbiguousOwner(one, other)) => Err(Exit::Usage(format!(
            "data directories {} and {} come from different machines, and either may be this \
             one's: in each directory from another machine, delete {ROSTER_FILE} and move \
             `{MASTER_DIR}` away; its volumes are then used here",
            one.display(),
            other.display()
        ))),
    }
}

/// Refuses a new directory whose disk seems not to be mounted. The check for a shared file system
/// is skipped on a first start, and in a trial with all directories on one file system.
fn check_added(dir: &Path, all: &[PathBuf], found: &ReadableDirs<'_>) -> Result<(), String> {
    mounts::check(dir, None)?;
    let device = mounts::device_of(dir);
    if found.iter().all(|(_, contents)| Some(contents.device) == device) {
        Ok(())
    } else {
        directory::check_own_file_system(dir, all)
    }
}

/// Fails if the files in `dir` may be an outdated copy beneath the mount point of its disk. Such a
/// copy does not know the mount point that the `newest` roster has.
pub(super) fn check_mounted(
    dir: &Path,
    contents: &DiskIdentity,
    newest: &DiskRoster,
) -> Result<(), String> {
    let name = name_of(dir);
    let own = contents.roster.as_ref().and_then(|roster| roster.mount_point(&name));
    mounts::check(dir, newest.mount_point(&name).filter(|known| Some(*known) != own))
}

/// The string by which the roster identifies a directory.
pub(super) fn name_of(dir: &Path) -> String {
    dir.to_string_lossy().into_owned()
}

/// Refuses to start on only one disk of a server with several, which has neither all the data nor a
/// quorum of masters.
pub(crate) fn refuse_one_of_several(dir: &Path) -> Result<(), Exit> {
    if !is_one_of_several(dir) {
        return Ok(());
    }
    Err(Exit::Usage(format!(
        "{} is one of a server's several disks: pass a --dir for each of them, as listed in its \
         {ROSTER_FILE}",
        dir.display()
    )))
}

pub(in crate::roles::server) fn is_one_of_several(dir: &Path) -> bool {
    dir.join(ROSTER_FILE).exists()
}

/// Whether the roster on the disk at `other` lists `dir` as a disk of the same server.
pub fn is_listed_on(other: &Path, dir: &Path) -> bool {
    let Ok(Some(DiskIdentity { roster: Some(roster), .. })) = directory::read(other) else {
        return false;
    };
    let Ok(dir) = std::path::absolute(dir) else { return false };
    roster.knows(&name_of(&dir.components().collect::<PathBuf>()))
}

fn lock_all(dirs: &[PathBuf]) -> Result<Vec<DirLock>, Exit> {
    let mut locks = Vec::new();
    for (index, dir) in dirs.iter().enumerate() {
        let locked = lock_dir(dir);
        let is_held = locked.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        if is_held || dirs[..index].contains(dir) {
            return Err(Exit::Failed(DataDirError::InUse(dir.clone()).to_string()));
        }
        locks.extend(locked);
    }
    Ok(locks)
}

fn refuse_backup(dir: &Path) -> Result<(), Exit> {
    if !BackupDir::is_at(dir) {
        return Ok(());
    }
    Err(Exit::Usage(format!(
        "{} holds a backup: start `dulse server` with only this --dir until it is ready, then add \
         the others",
        dir.display()
    )))
}

fn refuse_mixture(found: &ReadableDirs<'_>) -> Result<(), Exit> {
    for (index, (second, DiskIdentity { identity: other, .. })) in found.iter().enumerate() {
        for (first, DiskIdentity { identity, .. }) in &found[..index] {
            let problem = match identity.cluster.zip(other.cluster) {
                Some((one, other)) if one != other => "belong to different clusters: remove one",
                _ if identity.server == other.server => {
                    "belong to one volume server: run `dulse volume` on them, or remove one if it \
                     is a copy"
                }
                _ => continue,
            };
            let first = first.display();
            let second = second.display();
            return Err(Exit::Usage(format!("data directories {first} and {second} {problem}")));
        }
    }
    Ok(())
}

fn check_masters(
    stored: Option<&DiskRoster>,
    found: &ReadableDirs<'_>,
    wanted: usize,
) -> Result<(), Exit> {
    let with_master = found.iter().filter(|(dir, _)| has_master(dir)).count();
    let problem = match stored.map(|roster| roster.masters().len()) {
        // `--peers` has come to list this machine, or has ceased to.
        Some(0 | 1) if wanted <= 1 => return Ok(()),
        Some(had) if had > wanted => {
            "these disks hold three masters of their own, so --peers cannot be added: add machines \
             with `dulse volume`, or restore a backup into a new cluster"
        }
        Some(had) if had < wanted => "these disks were first started with --peers: pass it again",
        None if with_master > wanted => {
            "more of the directories hold a master's state than this server runs masters: move the \
             subdirectory `master` of the surplus ones away"
        }
        _ => return Ok(()),
    };
    Err(Exit::Usage(problem.to_owned()))
}

fn has_master(dir: &Path) -> bool {
    dir.join(MASTER_DIR).is_dir()
}

/// Chooses the disks for the masters at a first start. A disk that already has a master comes
/// first, so the master of a formerly single-directory server stays where it is.
fn first_masters(found: &ReadableDirs<'_>, masters: usize) -> Vec<ServerId> {
    let mut disks: Vec<_> = found.iter().collect();
    disks.sort_by_key(|(dir, _)| !has_master(dir));
    disks.iter().take(masters).map(|(_, contents)| contents.identity.server).collect()
}

fn warn_of_shared_file_systems(found: &ReadableDirs<'_>) {
    let pool_of = |dir: &Path| dulse_shared::platform::storage_pool_of(dir).ok().map(|it| it.id);
    let pools: Vec<_> = found.iter().map(|(dir, _)| (dir, pool_of(dir))).collect();
    for (index, (dir, pool)) in pools.iter().enumerate() {
        let mut earlier = pools[..index].iter();
        if let Some((other, _)) = earlier.find(|(_, other)| pool.is_some() && other == pool) {
            tracing::warn!(
                "{} and {} are on the same file system, and its loss can destroy every replica: \
                 give each --dir a disk of its own, and check that the disks are mounted",
                other.display(),
                dir.display()
            );
        } else if mounts::mount_point(dir).is_some_and(|at| at == Path::new("/")) {
            tracing::warn!(
                "{} is on the root file system: if it has a disk of its own, stop the server and \
                 mount that disk",
                dir.display()
            );
        }
    }
}
