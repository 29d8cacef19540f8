//! Lets a store that was started alone and never used join `--peers`, like an empty directory.
//!
//! Otherwise each machine on which somebody has tried `dulse server` would remain a separate
//! cluster. Any file or row that an idle server is not known to write counts as use. The old state
//! is moved aside, never deleted.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use dulse_master::UnusedCluster;
use dulse_shared::{
    disk::{create_dir, fsync_dir, lock_dir},
    process::{Exit, restrict_file_permissions},
};
use dulse_volume::disk::{IDENTITY_FILE, identity_of};
use serde::Deserialize;

use super::master_dirs::MASTER_DIR;
use crate::roles::{minio::root_key_marker, mounts::REPLACEMENT_FILE};

/// The files that an idle server writes, in the order in which they are moved aside. The master's
/// directory is last, so that the next start detects and finishes an interrupted move.
const STATE: [&str; 6] =
    ["catalog.lineage", "catalog.position", "scrub.json", "run.json", IDENTITY_FILE, MASTER_DIR];
/// The name prefix of the directory that receives the old state. The id of the abandoned cluster
/// follows it.
const ASIDE_PREFIX: &str = "unused-";
/// The key prefixes of the catalog rows that an idle gateway and master write. See `s3/FORMAT.md`.
const IDLE_ROWS: [&str; 10] = ["#lineage", "#witness/", "H", "K", "c", "d", "g", "s", "t", "z"];
/// The key prefix of the row for the access key that a gateway generates when the catalog has none.
const GENERATED_KEY_ROW: &str = "aDULSE";

/// Moves the state in `dir` aside if it is an unused store. Call this before anything else opens
/// `dir`.
pub(super) fn yield_to_peers(dir: &Path) -> Result<(), Exit> {
    // The start itself reports a directory that is in use.
    let Ok(_lock) = lock_dir(dir) else { return Ok(()) };
    if !has_only_state(dir).unwrap_or(false) {
        return Ok(());
    }
    let Some(cluster) = UnusedCluster::find(&dir.join(MASTER_DIR)) else { return Ok(()) };
    let aside = dir.join(format!("{ASIDE_PREFIX}{}", cluster.id));
    let identity = [dir, &aside].into_iter().find_map(|dir| identity_of(dir).ok().flatten());
    let is_whole_cluster = identity.is_some_and(|identity| {
        identity.cluster.is_none_or(|joined| joined == cluster.id)
            && cluster.servers.iter().all(|server| *server == identity.server)
    });
    if !is_whole_cluster || has_other_dirs(dir) || !is_idle(&cluster.catalog_keys) {
        return Ok(());
    }
    move_state(dir, &aside).map_err(|error| {
        Exit::Failed(format!(
            "cannot move the unused store in {} aside, to join --peers: {error}; start on an empty \
             directory instead",
            dir.display()
        ))
    })?;
    tracing::warn!(
        "the store in {} was never used, so this server joins --peers as an empty one, and its generated \
         S3 key no longer works; {} has the old state, and can be deleted",
        dir.display(),
        aside.display()
    );
    Ok(())
}

/// Whether `dir` has no file that may hold data, and has a `master` directory that can be renamed.
fn has_only_state(dir: &Path) -> io::Result<bool> {
    let master = fs::symlink_metadata(dir.join(MASTER_DIR))?;
    if !master.is_dir() || master.dev() != fs::metadata(dir)?.dev() {
        return Ok(false);
    }
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        let is_known = STATE.contains(&&*name)
            || ["lost+found", REPLACEMENT_FILE, root_key_marker::FILE].contains(&&*name)
            || name.starts_with(ASIDE_PREFIX);
        if !is_known {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the volume server in `dir` has run with further directories, which may have data.
fn has_other_dirs(dir: &Path) -> bool {
    #[derive(Deserialize)]
    struct IdentityFile {
        dirs: Vec<String>,
    }
    let Ok(bytes) = fs::read(dir.join(IDENTITY_FILE)) else { return false };
    let Ok(IdentityFile { dirs }) = serde_json::from_slice(&bytes) else { return true };
    dirs.iter().any(|listed| fs::canonicalize(listed).ok() != dir.canonicalize().ok())
}

fn is_idle(catalog_keys: &[String]) -> bool {
    let is_idle_row = |key: &&String| IDLE_ROWS.iter().any(|prefix| key.starts_with(prefix));
    match catalog_keys.iter().filter(|key| !is_idle_row(key)).collect::<Vec<_>>().as_slice() {
        [] => true,
        [only] => only.starts_with(GENERATED_KEY_ROW),
        _ => false,
    }
}

fn move_state(dir: &Path, aside: &Path) -> io::Result<()> {
    restrict_file_permissions();
    create_dir(aside)?;
    for name in STATE.into_iter().filter(|name| dir.join(name).exists()) {
        fs::rename(dir.join(name), aside.join(name))?;
        fsync_dir(aside)?;
        fsync_dir(dir)?;
    }
    Ok(())
}
