//! Reads the sidecar of a volume that is being opened. One that is invalid counts as missing.

use std::path::Path;

use super::error::OpenError;
use crate::{
    disk::{Disk, VolumeName, is_bad_sector, read_small_file, replace_file},
    engine::log::sidecar::{Found, Sidecar},
};

/// The volume's sidecar, unless it is missing, invalid, or belongs to another volume.
pub fn read_sidecar(
    disk: &dyn Disk,
    dir: &Path,
    name: &VolumeName,
) -> Result<Option<Sidecar>, OpenError> {
    let path = name.sidecar(dir);
    match Sidecar::read(disk, dir, name).map_err(OpenError::at(&path))? {
        Found::Sidecar(sidecar) => Ok(Some(*sidecar)),
        Found::Newer(found) => {
            let reason = format!("unsupported sidecar format {found}: install a newer dulse");
            Err(OpenError::at(&path)(reason))
        }
        Found::Absent(reason) => {
            if let Some(reason) = reason {
                tracing::warn!(
                    "ignoring invalid volume metadata file {}: {reason}",
                    path.display()
                );
            }
            Ok(None)
        }
    }
}

/// Renames a sidecar that lies on a bad sector, so that the next one does not destroy it.
pub(super) fn set_unreadable_sidecar_aside(disk: &dyn Disk, path: &Path) -> Result<(), OpenError> {
    if !read_small_file(disk, path).is_err_and(|error| is_bad_sector(&error)) {
        return Ok(());
    }
    let aside = path.with_extension("dulse.unreadable");
    tracing::warn!("renaming {} to {}", path.display(), aside.display());
    replace_file(disk, path, &aside).map_err(OpenError::at(path))
}
