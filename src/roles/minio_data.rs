//! Keeps servers out of MinIO's data directories.
//!
//! dulse cannot read one, so a server would look like a MinIO that has lost every object. Its files would also
//! become buckets when MinIO runs there again.

use std::path::PathBuf;

use dulse_process::Exit;

use super::mounts::is_initialized;

const MARKER: &str = ".minio.sys";
const IMPORT: &str =
    "run MinIO on it as a second service, and copy the objects with `dulse s3 import`";

/// Call it before anything is written to `dirs`.
pub(super) fn refuse(dirs: &[PathBuf]) -> Result<(), Exit> {
    for dir in dirs.iter().filter(|dir| dir.join(MARKER).exists()) {
        let found = format!("{} contains MinIO's data, which dulse cannot read", dir.display());
        // Earlier releases started there, and their data has to open.
        if !is_initialized(dir) {
            return Err(Exit::Usage(format!(
                "{found} and has not changed. Give dulse an empty directory or a new volume. To keep \
                 the data, {IMPORT}"
            )));
        }
        tracing::warn!("{found}: copy the directory, {IMPORT}");
    }
    Ok(())
}
