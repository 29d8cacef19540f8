//! Decides where a server keeps its files if its directory has MinIO's data.
//!
//! The files never go beside MinIO's buckets: the server would look like a MinIO that has lost
//! every object, and its directories would become buckets if MinIO ran there again.

use std::path::{Path, PathBuf};

use dulse_s3_minio::SYSTEM_DIR;
use dulse_shared::{
    process::{Exit, restrict_file_permissions},
    shell::ShellCommand,
};

use super::{
    bucket_dirs::BucketDirs,
    inventory, marker,
    record::ImportRecord,
    root_key_marker::RootKeyMarker,
    takeover::{Takeover, consent},
};
use crate::{
    flags::{IMPORT_MINIO_VARIABLE, ServerArgs, is_minio},
    roles::mounts::is_initialized,
};

/// The subdirectory of MinIO's directory in which dulse keeps its files. MinIO ignores it, because
/// it is not a valid bucket name.
const OWN_DIR: &str = ".dulse";

/// The extra work at a server's start that the directories of `dulse minio` need: an import,
/// buckets to create, and the root key's marker. The default is no work.
#[derive(Default)]
pub(in crate::roles) struct MinioDirs {
    pub(in crate::roles) takeover: Option<Takeover>,
    pub(in crate::roles) buckets: BucketDirs,
    pub(in crate::roles) root_key_marker: RootKeyMarker,
    /// MinIO's directory, if the server's own data directory is inside it.
    shared_dir: Option<PathBuf>,
}

impl MinioDirs {
    /// Examines the data directories, and replaces one that has MinIO's data by its `.dulse`
    /// subdirectory in `dirs`. Nothing is written to disk.
    pub(in crate::roles) fn examine(dirs: &mut [PathBuf], args: &ServerArgs) -> Result<Self, Exit> {
        if !is_minio() {
            return refuse(dirs).map(|()| Self::default());
        }
        let given = dirs.to_vec();
        let mut takeover = None;
        let mut shared_dir = None;
        match dirs {
            [dir] if is_minios(dir) && !is_initialized(dir) => {
                shared_dir = Some(dir.clone());
                dir.push(OWN_DIR);
                marker::require_volume(&given[0], dir).map_err(Exit::Usage)?;
                takeover = Takeover::plan(&given[0], dir, args).map_err(Exit::Usage)?;
            }
            _ => refuse(dirs)?,
        }
        let is_new = !given.iter().any(|dir| is_minios(dir) || is_initialized(dir));
        let buckets = BucketDirs::find(given, is_new).map_err(Exit::Usage)?;
        Ok(Self { takeover, buckets, shared_dir, ..Self::default() })
    }

    /// Writes the marker and record files that tell later starts the state of the import.
    pub(in crate::roles) fn mark(&self) -> Result<(), Exit> {
        let Some(dir) = &self.shared_dir else { return Ok(()) };
        restrict_file_permissions();
        marker::restore(dir, &dir.join(OWN_DIR));
        match &self.takeover {
            Some(takeover) => takeover.claim_directory().map_err(Exit::Failed)?,
            None => inventory::add_if_missing(dir, &dir.join(OWN_DIR)),
        }
        Ok(())
    }
}

fn is_minios(dir: &Path) -> bool {
    [SYSTEM_DIR, OWN_DIR].iter().any(|name| dir.join(name).exists())
}

/// Refuses directories that a server cannot use without importing, such as those with MinIO's data
/// or an unfinished import. Call this before anything is written to `dirs`.
pub(in crate::roles) fn refuse(dirs: &[PathBuf]) -> Result<(), Exit> {
    dirs.iter().try_for_each(|dir| refuse_one(dir)).map_err(Exit::Usage)
}

fn refuse_one(dir: &Path) -> Result<(), String> {
    let shown = dir.display();
    let import = ShellCommand::new("dulse s3 import").arg(dir);
    let serve = ShellCommand::new("dulse minio server").arg(dir);
    // A read error is ignored, because one failed disk of several must not stop the server.
    if let Ok(Some(ImportRecord { is_complete: false, .. })) = ImportRecord::load(dir) {
        return Err(format!(
            "{shown} has an unfinished import of MinIO's data: finish it with `dulse minio server`, \
             on MinIO's directory"
        ));
    }
    let has_minios_data = dir.join(SYSTEM_DIR).exists();
    let own_dir = dir.join(OWN_DIR);
    marker::require_volume(dir, &own_dir)?;
    if is_initialized(dir) {
        if is_initialized(&own_dir) {
            return Err(format!(
                "{shown} and {shown}/{OWN_DIR} each have a server's data, and the second is the import \
                 from MinIO. To serve that, move the server's files out of {shown}, hidden ones too. \
                 To serve the first, rename {OWN_DIR}"
            ));
        }
        if has_minios_data && consent()?.is_some() {
            return Err(format!(
                "dulse used {shown} before MinIO did, so it cannot import at its start: unset \
                 {IMPORT_MINIO_VARIABLE}, start it, and run `{import} BUCKET...`"
            ));
        }
        // Only warn: earlier releases started in such a directory, and their data must still open.
        if has_minios_data {
            tracing::warn!(
                "{shown} contains MinIO's data, which is not served: copy it with `{import}`"
            );
        }
    } else if is_initialized(&own_dir) {
        return Err(format!(
            "dulse's data is in {shown}/{OWN_DIR}: name that directory, or run `{serve}`"
        ));
    } else if has_minios_data {
        return Err(format!(
            "{shown} contains MinIO's data, which dulse has not changed. If it is MinIO's only drive, \
             run `{serve}`. Several drives need the online import: run MinIO as a \
             second service, give dulse empty directories, and run `dulse s3 import http://HOST:PORT`"
        ));
    }
    Ok(())
}
