//! The variables of a server in MinIO's place.

use std::{
    env,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use dulse_process::{Exit, one_line};
use dulse_s3_minio::KmsKey;
use dulse_shared::net::public_tls::PublicTls;

use super::root_key::read_minio_secret;

/// `dulse minio` sets it for the server that it becomes.
pub(crate) const AS_MINIO_VARIABLE: &str = "DULSE_AS_MINIO";
/// Allows the import of MinIO's data.
pub(crate) const IMPORT_MINIO_VARIABLE: &str = "DULSE_IMPORT_MINIO";
/// `dulse minio` sets it to the directory in which MinIO would find a certificate.
pub(crate) const MINIO_CERTS_VARIABLE: &str = "DULSE_MINIO_CERTS_DIR";
/// The key of MinIO's built-in KMS, and a file with it.
pub(crate) const MINIO_KMS_VARIABLES: [&str; 2] =
    ["MINIO_KMS_SECRET_KEY", "MINIO_KMS_SECRET_KEY_FILE"];
/// The age at which MinIO removes an unfinished upload.
pub(crate) const MINIO_UPLOAD_EXPIRY_VARIABLE: &str = "MINIO_API_STALE_UPLOADS_EXPIRY";
pub(crate) const MINIO_CERT_FILE: &str = "public.crt";
const MINIO_KEY_FILE: &str = "private.key";

/// The certificate for S3 and the console. It need not name an address of this machine, so other ports cannot use it.
pub(crate) fn minio_tls() -> Result<Option<PublicTls>, Exit> {
    let Some(dir) = env::var_os(MINIO_CERTS_VARIABLE).map(PathBuf::from) else { return Ok(None) };
    let tls = PublicTls::read_unverified(dir.join(MINIO_CERT_FILE), dir.join(MINIO_KEY_FILE));
    tls.map(Some).map_err(|error| Exit::Usage(one_line(&error)))
}

/// Commands read it too, because the secret keys that they show are encrypted with it.
pub(crate) fn minio_kms_key() -> Option<KmsKey> {
    static KEY: LazyLock<Option<KmsKey>> = LazyLock::new(read_kms_key);
    KEY.clone()
}

/// An invalid value is ignored, as in earlier releases. Nothing is then encrypted, or stored in its place as plaintext.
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
