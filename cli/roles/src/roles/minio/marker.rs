//! The two marker files beside `.dulse`, which show that the current data is in that directory.
//!
//! The hidden marker reveals that `.dulse` has lost its mounted volume: a new container has no
//! record of earlier mounts, and would import MinIO's outdated data again. The visible marker is
//! for anyone who lists the directory, and is the only trace of dulse in a copy of `DIR/*`. dulse
//! never leaves the visible marker without the hidden one.

use std::{fs, io, path::Path};

use dulse_s3_minio::SYSTEM_DIR;
use dulse_shared::disk::replace_file;

use super::record::ImportRecord;
use crate::roles::mounts::is_initialized;

/// The name of the hidden marker file. Only a marker's existence counts, not its content.
const FILE: &str = ".dulse-imported";
const VISIBLE_FILE: &str = "DATA-IS-IN-.dulse.txt";
const TEXT: &str = "dulse has imported this directory. Its data is in .dulse: keep that.\n";
const VISIBLE_TEXT: &str = "\
dulse has imported MinIO's data, and keeps it in the hidden directory .dulse.

The visible directories are MinIO's. They lack all that was written to dulse,
so a copy of them is NO BACKUP. Run `dulse backup create` instead.
";

/// Writes the marker files that are missing. A failure is only logged, because MinIO's file system
/// may be full or read-only.
pub(super) fn leave(minio_dir: &Path) {
    for (name, text) in [(FILE, TEXT), (VISIBLE_FILE, VISIBLE_TEXT)] {
        let path = minio_dir.join(name);
        if !path.exists()
            && let Err(error) = replace_file(&path, text.as_bytes())
        {
            tracing::warn!(
                "cannot write {}: {error}. Create it yourself, so that a missing volume or an \
                 incomplete copy is noticed",
                path.display()
            );
            return;
        }
    }
}

/// Writes the marker files again if `own_dir` has a finished import. A new import may have removed
/// them, and then been abandoned in favour of the earlier store.
pub(super) fn restore(minio_dir: &Path, own_dir: &Path) {
    if matches!(ImportRecord::load(own_dir), Ok(Some(record)) if record.is_complete) {
        leave(minio_dir);
    }
}

pub(super) fn remove(minio_dir: &Path) -> Result<(), String> {
    for name in [VISIBLE_FILE, FILE] {
        let path = minio_dir.join(name);
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
            && path.exists()
        {
            return Err(format!("cannot delete {}: {error}", path.display()));
        }
    }
    Ok(())
}

pub(super) fn require_volume(minio_dir: &Path, own_dir: &Path) -> Result<(), String> {
    let path = minio_dir.join(FILE);
    // An operator who wants a new import removes the directory itself.
    let is_new_import = own_dir.symlink_metadata().is_err() && minio_dir.join(SYSTEM_DIR).exists();
    // A volume may have been mounted over a first attempt that lacked space.
    let is_unfinished =
        matches!(ImportRecord::load(own_dir), Ok(Some(record)) if !record.is_complete);
    let has_data = (is_initialized(own_dir) && !is_unfinished) || is_initialized(minio_dir);
    let visible = minio_dir.join(VISIBLE_FILE);
    if path.exists() && !has_data && !is_new_import {
        return Err(format!(
            "{} had dulse's data, but has none now: mount its volume. To start without that data, \
             delete {} and {}",
            own_dir.display(),
            path.display(),
            visible.display()
        ));
    }
    if visible.exists() && !path.exists() && !has_data && !is_unfinished {
        return Err(format!(
            "{} is a copy of only the visible files of a volume that dulse has imported. It lacks \
             .dulse, which has all that was written since the import: copy the original with its \
             hidden entries, or restore a backup. To use MinIO's outdated files anyway, delete {}",
            minio_dir.display(),
            visible.display()
        ));
    }
    Ok(())
}
