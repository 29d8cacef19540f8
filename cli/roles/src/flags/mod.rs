//! The flags of the roles, those that several commands share, and the parsers of their values.
//!
//! Doc comments on clap's items are the text of `--help`.

mod admin_token;
mod as_minio;
mod catalog;
mod client;
mod coding;
mod declaration;
mod fid_api;
mod gateway;
mod key_file;
mod listen;
mod memory;
mod minio;
mod paths;
mod raft;
mod roles;
mod root_key;
mod secrets;
mod tls;
mod values;

pub use as_minio::AS_MINIO_VARIABLE;
pub(crate) use as_minio::is_minio;
pub use catalog::{CatalogArgs, S3AdminArgs, S3DataArgs};
pub use client::{AdminArgs, ClientArgs, ConfirmArgs, OutputArgs};
pub use declaration::{DECLARATION_VARIABLE, DeclarationFile};
pub use dulse_shared::duration::parse_duration;
pub(crate) use fid_api::FidApiArgs;
pub(crate) use gateway::S3Settings;
pub use gateway::parse_console_url;
pub use key_file::KeyFileArgs;
pub(crate) use listen::ListenArgs;
pub(crate) use minio::minio_tls;
pub use minio::{
    IMPORT_MINIO_VARIABLE, MINIO_CERT_FILE, MINIO_CERTS_VARIABLE, MINIO_KMS_VARIABLES,
    MINIO_UPLOAD_EXPIRY_VARIABLE, minio_kms_key,
};
pub(crate) use paths::data_dir;
pub use paths::{expand_in, read_text, server_dirs};
pub(crate) use roles::{ClusterArgs, StoreArgs};
pub use roles::{DEFAULTS_VARIABLE, GatewayArgs, MasterArgs, ServerArgs, VolumeServerArgs};
pub use root_key::{RootKeyArgs, read_minio_secret};
pub(crate) use secrets::TokenArgs;
pub use secrets::{ChangesTokenArgs, read_secret};
pub(crate) use values::VolumeDir;
pub use values::{
    missing_unit, parse_bytes, parse_fid, parse_interval, parse_ratio, parse_replication, parse_ttl,
};
