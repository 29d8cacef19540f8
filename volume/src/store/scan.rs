//! Finds the volumes in the data directories when the store opens.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{deletion, unserved::Unserved};
use crate::{
    disk::{DataDir, DataDirError, VolumeName},
    engine::staged_files::remove_staged_copies,
};

/// Lists the volumes to open, each with its directory. An unreadable directory is marked as failed
/// and skipped, unless it is the only usable one.
pub(super) fn find_volumes<'a>(
    dirs: &'a [Arc<DataDir>],
    unserved: &Mutex<Unserved>,
) -> Result<Vec<(&'a Arc<DataDir>, VolumeName)>, DataDirError> {
    let mut found = Vec::new();
    for dir in dirs {
        match scan_dir(dir, unserved) {
            Ok(names) => found.extend(names.into_iter().map(|name| (dir, name))),
            Err(error) if is_only_usable(dir, dirs) => return Err(error),
            Err(error) => {
                tracing::error!("{error}; starting without this directory");
                dir.fail(&error.to_string());
            }
        }
    }
    Ok(without_duplicates(found, unserved))
}

/// Lists the volumes of a directory, after cleaning up interrupted creations and deletions.
fn scan_dir(dir: &DataDir, unserved: &Mutex<Unserved>) -> Result<Vec<VolumeName>, DataDirError> {
    if dir.failure().is_some() {
        return Ok(Vec::new());
    }
    // Finish moves first, so that a volume on its way to the trash is not reported as missing.
    deletion::finish_moves(dir);
    if let Err(error) = remove_staged_copies(dir) {
        tracing::warn!(
            "{}: cannot remove the copies of unfinished moves: {error}",
            dir.path().display()
        );
    }
    let scanned = unserved.lock().scan_leftovers(dir);
    scanned.map_err(|source| DataDirError::Io {
        action: "scan for files of interrupted operations",
        dir: dir.path().to_owned(),
        source,
    })?;
    dir.volume_names()
}

/// Removes all volumes that share an id from `found`, and records them as unserved, because it is
/// unknown which has the acknowledged writes.
fn without_duplicates<'a>(
    mut found: Vec<(&'a Arc<DataDir>, VolumeName)>,
    unserved: &Mutex<Unserved>,
) -> Vec<(&'a Arc<DataDir>, VolumeName)> {
    found.sort_by_key(|(_, name)| name.id);
    let mut alone = Vec::with_capacity(found.len());
    for same in found.chunk_by(|(_, a), (_, b)| a.id == b.id) {
        if let [one] = same {
            alone.push(one.clone());
            continue;
        }
        let paths: Vec<String> =
            same.iter().map(|(dir, name)| name.dat(dir.path()).display().to_string()).collect();
        let reason = format!(
            "{} have the same volume ID, so none of them is served: move all but one away and \
             restart the server",
            paths.join(" and ")
        );
        unserved.lock().note(&same[0].1, &reason);
    }
    alone
}

fn is_only_usable(dir: &DataDir, dirs: &[Arc<DataDir>]) -> bool {
    let mut others = dirs.iter().filter(|other| other.path() != dir.path());
    others.all(|other| other.failure().is_some())
}
