//! The flag that names the key file of server-side encryption.

use std::path::{Path, PathBuf};

use clap::Args;
use dulse_s3::KeyFile;
use dulse_shared::process::Exit;

use super::minio::minio_kms_key;

#[derive(Debug, Args)]
pub struct KeyFileArgs {
    /// File with the master keys of server-side encryption; see `dulse s3 master-key add`.
    #[arg(long, value_name = "PATH", env = "DULSE_S3_KEY_FILE", value_parser = parse_path)]
    s3_key_file: Option<PathBuf>,
}

/// Parses a path that may be empty, which clap's own parser refuses. Compose passes an undefined
/// `${NAME}` as an empty value.
fn parse_path(text: &str) -> Result<PathBuf, String> {
    Ok(text.into())
}

impl KeyFileArgs {
    fn path(&self) -> Option<&Path> {
        self.s3_key_file.as_deref().filter(|path| !path.as_os_str().is_empty())
    }

    /// Reads the master keys from the key file. Without a file, `MINIO_KMS_SECRET_KEY` is the
    /// master key. None if neither is set.
    pub fn read(&self) -> Result<Option<KeyFile>, Exit> {
        let Some(path) = self.path() else {
            let keys = minio_kms_key().map(|key| KeyFile::of_variable(&key.name, key.secret));
            return keys.transpose().map_err(|error| Exit::Failed(error.to_string()));
        };
        if minio_kms_key().is_some() {
            tracing::warn!(
                "the key file takes the place of MINIO_KMS_SECRET_KEY: if that has been the master \
                 key, add it to the file, as docs/reference/minio.md shows"
            );
        }
        let unusable =
            |error| Exit::Usage(format!("cannot read the key file {}: {error}", path.display()));
        KeyFile::read(path).map(Some).map_err(unusable)
    }

    /// Refuses a key file inside a data directory, because anyone with that directory or a copy of
    /// it would have the keys too.
    pub(super) fn refuse_inside(&self, data_dirs: &[PathBuf]) -> Result<(), Exit> {
        let Some(file) = self.path().and_then(|path| path.canonicalize().ok()) else {
            return Ok(());
        };
        let mut dirs = data_dirs.iter().filter_map(|dir| dir.canonicalize().ok());
        dirs.find(|dir| file.starts_with(dir)).map_or(Ok(()), |dir| {
            Err(Exit::Usage(format!(
                "the key file {} is inside the data directory {}: keep it on another disk than the \
                 data that it protects",
                file.display(),
                dir.display()
            )))
        })
    }
}
