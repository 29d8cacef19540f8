//! The environment variables of a server that replaces MinIO.

use std::{
    env,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use dulse_s3_minio::KmsKey;
use dulse_shared::{
    net::public_tls::PublicTls,
    process::{Exit, one_line},
};

use super::root_key::read_minio_secret;

/// The variable with which an operator allows the import of MinIO's data.
pub const IMPORT_MINIO_VARIABLE: &str = "DULSE_IMPORT_MINIO";
/// The variable in which `dulse minio` passes the directory of MinIO's TLS certificate to the
/// server.
pub const MINIO_CERTS_VARIABLE: &str = "DULSE_MINIO_CERTS_DIR";
/// The variables that give the key of MinIO's built-in KMS, directly or as a file.
pub const MINIO_KMS_VARIABLES: [&str; 2] = ["MINIO_KMS_SECRET_KEY", "MINIO_KMS_SECRET_KEY_FILE"];
/// MinIO's variable for the age at which it removes an unfinished upload.
pub const MINIO_UPLOAD_EXPIRY_VARIABLE: &str = "MINIO_API_STALE_UPLOADS_EXPIRY";
pub const MINIO_CERT_FILE: &str = "public.crt";
const MINIO_KEY_FILE: &str = "private.key";

/// Loads MinIO's TLS certificate for S3 and the console, if there is one. Other ports cannot use
/// it, because it need not name an address of this machine.
pub(crate) fn minio_tls() -> Result<Option<PublicTls>, Exit> {
    let Some(dir) = env::var_os(MINIO_CERTS_VARIABLE).map(PathBuf::from) else { return Ok(None) };
    let tls = PublicTls::read_unverified(dir.join(MINIO_CERT_FILE), dir.join(MINIO_KEY_FILE));
    tls.map(Some).map_err(|error| Exit::Usage(one_line(&error)))
}

/// The key of MinIO's built-in KMS, from the environment. Commands need it too, because it encrypts
/// the secret keys that they show.
pub fn minio_kms_key() -> Option<KmsKey> {
    static KEY: LazyLock<Option<KmsKey>> = LazyLock::new(read_kms_key);
    KEY.clone()
}

/// Reads the key of MinIO's KMS from its variable or file. As in earlier releases, an invalid value
/// is ignored with a warning. Nothing is then encrypted, and nothing is stored as plaintext
/// instead.
fn read_kms_key() -> Option<KmsKey> {
    let value = |name| env::var(name).ok().filter(|value| !value.trim().is_empty());
    let [variable, file_variable] = MINIO_KMS_VARIABLES;
    let (name, text) = match value(variable) {
        Some(text) => (variable, Some(text)),
        None => (file_variable, read_minio_secret(Path::new(&value(file_variable)?)).ok()),
    };
    let key = text.as_deref().and_then(KmsKey::parse);
    if key.is_none() {
        tracing::warn!("ignoring {name}: it must give a name, a colon, and 32 bytes in base64");
    }
    key
}
