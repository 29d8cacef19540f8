//! Opens a directory for a run, and clears away what an interrupted run has left.

use std::{fs, io, path::Path};

use dulse_shared::disk;

use super::{
    BackupDir,
    backup_dir::has_other_files,
    files::remove,
    names::{CATALOG, GENERATIONS, MANIFEST, MANIFEST_COPY, VERSION_GUARD, is_layer},
    older_files::{delete_unused, has_older_generations},
    published::PublishedState,
    volume_set::PART,
};

/// Locks a directory for a run, and returns it with its previous backup. Refuses a directory that
/// contains unrelated files.
pub(crate) fn prepare(
    path: &Path,
    cluster: &str,
) -> io::Result<(BackupDir, Option<PublishedState>)> {
    let refused = |why: &str| {
        let message =
            format!("{why}: specify a new directory, or one with a backup of this cluster");
        Err(io::Error::new(io::ErrorKind::AlreadyExists, message))
    };
    disk::create_dir(path)?;
    refuse_replaced_manifest(path)?;
    let dir = BackupDir::open(path)?;
    if dir.is_served() || path.join(VERSION_GUARD).is_dir() {
        return refused("a server keeps its volumes there");
    }
    let previous = match PublishedState::read(path) {
        Ok(previous) if previous.manifest.cluster == cluster => Some(previous),
        Ok(_) => return refused("it has a backup of another cluster"),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Err(error) if path.join(CATALOG).exists() => return refused(&error.to_string()),
        Err(_) if has_other_files(path)? => return refused("it has other files"),
        Err(_) => None,
    };
    if let Some(previous) = &previous {
        // This only frees space early. Publishing tries again, and reports the files that stay.
        drop(delete_unused(path, &previous.history, &previous.forgotten));
    }
    disk::create_dir(&dir.staging())?;
    let layers = layers_in(&dir.staging())?.into_iter().map(|name| dir.staging().join(name));
    for interrupted in layers.chain([path.join(PART), dir.staging().join(PART)]) {
        remove(&interrupted)?;
    }
    Ok((dir, previous))
}

/// Fails if `backup.json` was replaced by an older generation's manifest, or by one from before the
/// directory had generations. A run would otherwise truncate and delete files that the real
/// manifest lists.
pub(crate) fn refuse_replaced_manifest(path: &Path) -> io::Result<()> {
    let lacks_history = PublishedState::read(path).is_ok_and(|it| it.manifest.history.is_none());
    if lacks_history && (path.join(MANIFEST_COPY).exists() || has_older_generations(path)?) {
        let message = format!(
            "{MANIFEST} lists no generations, but the directory has some: copy {MANIFEST_COPY} over it, \
             or to give them up, delete that file and {GENERATIONS}"
        );
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
    }
    Ok(())
}

pub(crate) fn layers_in(dir: &Path) -> io::Result<Vec<String>> {
    let files = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    Ok(files
        .iter()
        .filter_map(|file| file.file_name().into_string().ok())
        .filter(|name| is_layer(name))
        .collect())
}
