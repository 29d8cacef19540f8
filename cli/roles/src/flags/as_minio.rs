//! Tells a server that `dulse minio` has started it, which changes some defaults.

/// The variable that `dulse minio` sets to tell the server that it replaces MinIO.
pub const AS_MINIO_VARIABLE: &str = "DULSE_AS_MINIO";

pub(crate) fn is_minio() -> bool {
    std::env::var_os(AS_MINIO_VARIABLE).is_some()
}
