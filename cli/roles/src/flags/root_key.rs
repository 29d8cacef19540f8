//! The root key that a gateway is started with, from dulse's own settings or else from MinIO's
//! variables.
//!
//! The access key and the secret key must come from the same one of these two sources. The secret
//! key has no flag, because other users can read a process's arguments.

use std::{
    env::{self, VarError},
    path::{Path, PathBuf},
};

use clap::Args;
use dulse_s3::Keys;
use dulse_shared::process::Exit;

use super::{as_minio::is_minio, paths::read_text};

/// The access key and secret key that MinIO uses for its root user if none is set.
const MINIO_DEFAULT_KEY: &str = "minioadmin";

#[derive(Debug, Args)]
pub struct RootKeyArgs {
    /// An access key with full permissions, in addition to those of `dulse s3 key list`; its secret comes from
    /// DULSE_S3_SECRET_KEY or --s3-secret-key-file [default: MINIO_ROOT_USER with MINIO_ROOT_PASSWORD].
    #[arg(long, value_name = "KEY", env = "DULSE_S3_ACCESS_KEY")]
    s3_access_key: Option<String>,
    /// File containing the secret key; overrides DULSE_S3_SECRET_KEY.
    #[arg(long, value_name = "FILE", env = "DULSE_S3_SECRET_KEY_FILE")]
    s3_secret_key_file: Option<PathBuf>,
}

impl RootKeyArgs {
    /// The root key. `dulse minio` has MinIO's default if none is given.
    pub fn read(&self) -> Result<Option<Keys>, Exit> {
        let default = || Keys {
            access_key: MINIO_DEFAULT_KEY.to_owned(),
            secret_key: MINIO_DEFAULT_KEY.to_owned(),
        };
        Ok(self.read_given()?.or_else(|| is_minio().then(default)))
    }

    /// Returns whether the root key is MinIO's default because none is given. That fails unless
    /// only this machine can connect.
    pub(crate) fn check_default(&self, is_loopback_only: bool) -> Result<bool, Exit> {
        if !is_minio() || self.read_given()?.is_some() {
            return Ok(false);
        }
        let remedy = "set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD";
        if !is_loopback_only {
            return Err(Exit::Usage(format!(
                "no root key is set, and with MinIO's well-known default anyone could read the store: \
                 {remedy}. An empty variable counts as unset"
            )));
        }
        tracing::warn!("the S3 root key is MinIO's well-known default: {remedy}");
        Ok(true)
    }

    fn read_given(&self) -> Result<Option<Keys>, Exit> {
        let secret_key = match &self.s3_secret_key_file {
            Some(file) => Some(read_file(file)?),
            None => variable("DULSE_S3_SECRET_KEY")?,
        };
        let problem = match (self.s3_access_key.as_deref().map(str::trim), secret_key) {
            (None | Some(""), None) => return minio_keys(),
            (Some(""), _) => "--s3-access-key is empty",
            (None, _) => "an S3 secret key requires --s3-access-key or DULSE_S3_ACCESS_KEY",
            (_, None) => "--s3-access-key requires DULSE_S3_SECRET_KEY or --s3-secret-key-file",
            (Some(access_key), Some(secret_key)) => {
                return Ok(Some(Keys { access_key: access_key.to_owned(), secret_key }));
            }
        };
        Err(Exit::Usage(problem.to_owned()))
    }
}

fn minio_keys() -> Result<Option<Keys>, Exit> {
    match (minio_setting("MINIO_ROOT_USER")?, minio_setting("MINIO_ROOT_PASSWORD")?) {
        (Some(access_key), Some(secret_key)) => {
            tracing::info!("using MINIO_ROOT_USER and MINIO_ROOT_PASSWORD as the S3 root key");
            Ok(Some(Keys { access_key, secret_key }))
        }
        (None, None) => {
            // Applications use this variable for their own keys, which must not gain full
            // permissions.
            if env::var_os("MINIO_ACCESS_KEY").is_some() {
                tracing::warn!(
                    "the environment variable MINIO_ACCESS_KEY is ignored: set MINIO_ROOT_USER \
                     and MINIO_ROOT_PASSWORD"
                );
            }
            Ok(None)
        }
        _ => Err(Exit::Usage(
            "MINIO_ROOT_USER and MINIO_ROOT_PASSWORD must be set together".to_owned(),
        )),
    }
}

/// Reads a MinIO setting from the file that the variable `name_FILE` names, or else from the
/// variable `name`.
fn minio_setting(name: &str) -> Result<Option<String>, Exit> {
    match variable(&format!("{name}_FILE"))? {
        Some(file) => read_minio_secret(Path::new(&file)).map(Some),
        None => variable(name),
    }
}

/// Reads a secret from `file`, which is a path or, as in MinIO, the name of a Docker secret.
pub fn read_minio_secret(file: &Path) -> Result<String, Exit> {
    if file.exists() { read_file(file) } else { read_file(&Path::new("/run/secrets").join(file)) }
}

/// Reads and trims an environment variable. An empty value counts as unset, because Compose passes
/// an undefined `${NAME}` that way.
fn variable(name: &str) -> Result<Option<String>, Exit> {
    match env::var(name) {
        Ok(value) => Ok(Some(value.trim().to_owned()).filter(|value| !value.is_empty())),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => {
            Err(Exit::Usage(format!("the environment variable {name} is not valid UTF-8")))
        }
    }
}

fn read_file(file: &Path) -> Result<String, Exit> {
    let name = file.display();
    let text = read_text(file)?;
    let key = text.trim();
    if key.is_empty() {
        return Err(Exit::Usage(format!("{name} is empty: write the S3 key into it")));
    }
    if key.contains(char::is_control) {
        tracing::warn!(
            "{name} contains line breaks or control characters, which count as part of the key: remove them if clients cannot authenticate"
        );
    }
    Ok(key.to_owned())
}
