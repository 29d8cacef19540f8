//! Opens a server's data directories, and decides which of them are usable.
//!
//! A mount point without its disk is an empty directory on another disk. Writing there would fill
//! that disk, and look like data loss. So each directory records all directories of the server. A
//! known one that has no identity now is left untouched, and the server logs this and starts
//! without it. An unknown one is created. If no directory has an identity, all are new.

use std::{
    path::{self, Path, PathBuf},
    sync::Arc,
};

use dulse_shared::{disk::DiskFailure, id::ClusterId, net::access::Protections};

use super::{
    capacity::FileSystems,
    data_dir::{DataDir, DataDirError, io_error, lock_dir, read_identity, write_identity},
    file::{Disk, Lock},
    identity::{Identity, IdentityFile},
    real::RealDisk,
    space::DirSpace,
};
use crate::config::DirConfig;

/// The cluster id in the first of these directories whose identity file has one. Nothing is locked
/// or modified.
pub fn cluster_of(configs: &[DirConfig]) -> Option<ClusterId> {
    let identities = configs.iter().map(|config| read_identity(&RealDisk, &config.path));
    identities.filter_map(|file| file.ok()??.identity.cluster).next()
}

/// A directory's identity, if it has one. Nothing is locked or modified.
pub fn identity_of(dir: &Path) -> Result<Option<Identity>, DataDirError> {
    Ok(read_identity(&RealDisk, dir)?.map(|file| file.identity))
}

/// Whether one volume server has run on several of these directories, of which some may be missing now.
pub fn share_a_server(dirs: &[PathBuf]) -> bool {
    let files: Vec<_> =
        dirs.iter().map(|dir| read_identity(&RealDisk, dir).ok().flatten()).collect();
    let all = || dirs.iter().zip(&files);
    all().any(|(dir, file)| {
        let Some(file) = file else { return false };
        all().filter(|(other, _)| *other != dir).any(|(other, its_file)| match its_file {
            Some(its_file) => its_file.identity.server == file.identity.server,
            None => {
                let spellings = [Ok(other.clone()), path::absolute(other), other.canonicalize()];
                spellings
                    .iter()
                    .flatten()
                    .any(|it| file.dirs.iter().any(|known| Path::new(known) == it))
            }
        })
    })
}

/// A configured data directory as startup found it, before anything is written.
struct FoundDir<'a> {
    config: &'a DirConfig,
    /// The directory's resolved path and its identity file, or why they cannot be read.
    found: Result<(PathBuf, Option<IdentityFile>), DataDirError>,
    lock: Option<Box<dyn Lock>>,
}

/// Opens, locks and identifies all directories of a server.
///
/// New ones get the identity of the others, or a fresh one. A mixture of identities is refused
/// before anything is written. A missing directory is returned as failed, provided that another one
/// is usable.
pub fn open_data_dirs(
    files: &Arc<dyn Disk>,
    configs: &[DirConfig],
) -> Result<Vec<DataDir>, DataDirError> {
    open_data_dirs_on(&FileSystems::new(), files, configs)
}

/// Opens directories like `open_data_dirs`, but shares their space accounting with the other
/// directories in `file_systems`.
pub(crate) fn open_data_dirs_on(
    file_systems: &FileSystems,
    files: &Arc<dyn Disk>,
    configs: &[DirConfig],
) -> Result<Vec<DataDir>, DataDirError> {
    let mut found: Vec<FoundDir<'_>> = configs.iter().map(|dir| examine(&**files, dir)).collect();
    for dir in &mut found {
        dir.lock(&**files)?;
    }
    let known_dirs = known_dirs(&found);
    let identity = common_identity(&found)?;
    let is_first_start = identity.is_none();
    let identity = identity.unwrap_or_else(Identity::fresh);
    let stored = || found.iter().filter_map(FoundDir::identity_file);
    let codes_by_default = stored().filter_map(|file| file.codes_by_default).max();
    let timeline = stored().map(|file| file.timeline).max().unwrap_or_default();
    let protections = stored()
        .map(|file| file.protections)
        .fold(Protections::default(), Protections::combined_with);
    let file =
        IdentityFile { identity, dirs: spellings(&found), codes_by_default, timeline, protections };
    let mut dirs = Vec::new();
    for dir in found {
        let is_known = !is_first_start && dir.spellings().iter().any(|s| known_dirs.contains(s));
        let config = dir.config;
        let opened = match (&dir.found, is_known) {
            (Ok((_, None)), true) => Err(DataDirError::Missing),
            _ => dir.open(files, &file, file_systems),
        };
        dirs.push(match opened {
            Err(error) if is_known && is_disk_trouble(&error) => {
                let path = config.path.clone();
                tracing::error!(
                    "cannot open {}: {error}; starting without this directory and its volumes",
                    path.display()
                );
                let identity = IdentityFile { dirs: Vec::new(), ..file.clone() };
                let space = DirSpace::unusable(files, &path, config.limits.min_free_space);
                let dir = DataDir::new(files, config, path, identity, None, space);
                dir.fail(&error.to_string());
                dir
            }
            opened => opened?,
        });
    }
    if dirs.iter().any(|dir| dir.failure().is_none()) {
        Ok(dirs)
    } else {
        Err(DataDirError::NoneLeft(dirs.iter().map(|dir| dir.path().into()).collect()))
    }
}

/// Whether an error is the disk's fault, and not the operator's.
fn is_disk_trouble(error: &DataDirError) -> bool {
    matches!(
        error,
        DataDirError::Io { .. }
            | DataDirError::Identity(..)
            | DataDirError::UnreadableIdentity(..)
            | DataDirError::Missing
    )
}

/// Reads a directory's identity without modifying anything.
fn examine<'a>(files: &dyn Disk, config: &'a DirConfig) -> FoundDir<'a> {
    let path = &config.path;
    let resolved = match files.is_there(path) {
        Ok(true) => files.resolve(path).map_err(io_error("resolve the path", path)),
        Ok(false) => Ok(path.clone()),
        Err(error) => Err(io_error("resolve the path", path)(error)),
    };
    let found = resolved.and_then(|path| {
        let identity = read_identity(files, &path)?;
        Ok((path, identity))
    });
    FoundDir { config, found, lock: None }
}

/// All directories that any identity file lists.
fn known_dirs(found: &[FoundDir<'_>]) -> Vec<String> {
    let files = found.iter().filter_map(FoundDir::identity_file);
    files.flat_map(|file| file.dirs.iter().cloned()).collect()
}

/// The paths of this start's directories, to record in the identity files.
fn spellings(found: &[FoundDir<'_>]) -> Vec<String> {
    let mut all: Vec<String> = found.iter().flat_map(FoundDir::spellings).collect();
    all.sort();
    all.dedup();
    all
}

/// The identity that the directories share, if any has one. A directory that was absent, or
/// crashed, when the server joined its cluster adopts the others' cluster id, and likewise their
/// feature level.
fn common_identity(found: &[FoundDir<'_>]) -> Result<Option<Identity>, DataDirError> {
    let mut common: Option<(&PathBuf, Identity)> = None;
    for dir in found {
        let Ok((path, Some(IdentityFile { identity, .. }))) = &dir.found else { continue };
        let Some((first, ours)) = common else {
            common = Some((path, *identity));
            continue;
        };
        let is_other_cluster = ours.cluster.is_some()
            && identity.cluster.is_some()
            && ours.cluster != identity.cluster;
        if ours.server != identity.server || is_other_cluster {
            return Err(DataDirError::Mixed { first: first.clone(), second: path.clone() });
        }
        let cluster = ours.cluster.or(identity.cluster);
        let version = ours.version.max(identity.version);
        common = Some((first, Identity { cluster, version, ..ours }));
    }
    Ok(common.map(|(_, identity)| identity))
}

impl FoundDir<'_> {
    fn identity_file(&self) -> Option<&IdentityFile> {
        self.found.as_ref().ok()?.1.as_ref()
    }

    /// Locks the directory if it has an identity.
    fn lock(&mut self, files: &dyn Disk) -> Result<(), DataDirError> {
        let Ok((path, Some(_))) = &self.found else { return Ok(()) };
        match lock_dir(files, path) {
            Ok(lock) => self.lock = Some(lock),
            Err(error) if is_disk_trouble(&error) => self.found = Err(error),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The two spellings of the directory's absolute path: as configured, and with symbolic links
    /// resolved.
    fn spellings(&self) -> Vec<String> {
        let given = std::path::absolute(&self.config.path).ok();
        let resolved = self.found.as_ref().ok().map(|(path, _)| path.clone());
        let text = |path: PathBuf| path.to_string_lossy().into_owned();
        given.into_iter().chain(resolved).map(text).collect()
    }

    /// Creates the directory if it is new, and updates its identity file.
    fn open(
        self,
        files: &Arc<dyn Disk>,
        file: &IdentityFile,
        file_systems: &FileSystems,
    ) -> Result<DataDir, DataDirError> {
        let (path, stored) = self.found?;
        let (path, lock) = match self.lock {
            Some(lock) => (path, lock),
            None => create_and_lock(&**files, &path)?,
        };
        let has_joined = stored.as_ref().is_some_and(|stored| stored.identity.cluster.is_some());
        if stored.as_ref() != Some(file) {
            match write_identity(&**files, &path, file) {
                // A read-only directory is served under the identity that it has, and catches up at a
                // later start.
                Err(DataDirError::Io { source, .. })
                    if has_joined && DiskFailure::ReadOnly.caused(&source) => {}
                written => written?,
            }
        }
        let space = DirSpace::open(files, &path, self.config.limits.min_free_space, file_systems);
        let space = space.map_err(io_error("determine the free space", &path))?;
        Ok(DataDir::new(files, self.config, path, file.clone(), Some(lock), space))
    }
}

fn create_and_lock(
    files: &dyn Disk,
    path: &Path,
) -> Result<(PathBuf, Box<dyn Lock>), DataDirError> {
    files.create_dir(path).map_err(io_error("create the directory", path))?;
    let path = files.resolve(path).map_err(io_error("resolve the path", path))?;
    let lock = lock_dir(files, &path)?;
    Ok((path, lock))
}
