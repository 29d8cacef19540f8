//! What a gateway applies at its start, before it serves S3.

pub mod minio_dialect;
mod retry;
mod start;
mod stored;
mod variables;

pub use start::Provisioning;
pub use stored::import_webhook;
