//! The flags of the roles, those that several commands share, and the parsers of their values.
//!
//! Doc comments on clap's items are the text of `--help`.

mod admin_token;
mod catalog;
mod client;
mod coding;
mod declaration;
mod duration;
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

pub(crate) use catalog::{CatalogArgs, S3AdminArgs, S3DataArgs};
pub(crate) use client::{AdminArgs, ClientArgs, ConfirmArgs, OutputArgs};
pub(crate) use declaration::{DECLARATION_VARIABLE, DeclarationFile};
pub(crate) use duration::parse_duration;
pub(crate) use fid_api::FidApiArgs;
pub(crate) use gateway::{S3Settings, parse_console_url};
pub(crate) use key_file::KeyFileArgs;
pub(crate) use listen::ListenArgs;
pub(crate) use minio::{
    AS_MINIO_VARIABLE, IMPORT_MINIO_VARIABLE, MINIO_CERT_FILE, MINIO_CERTS_VARIABLE,
    MINIO_KMS_VARIABLES, MINIO_UPLOAD_EXPIRY_VARIABLE, minio_kms_key, minio_tls,
};
pub(crate) use paths::{data_dir, expand_in, read_text, server_dirs};
pub(crate) use roles::{
    ClusterArgs, DEFAULTS_VARIABLE, GatewayArgs, MasterArgs, ServerArgs, StoreArgs,
    VolumeServerArgs,
};
pub(crate) use root_key::{RootKeyArgs, read_minio_secret};
pub(crate) use secrets::{ChangesTokenArgs, TokenArgs, read_secret};
pub(crate) use values::{
    VolumeDir, missing_unit, parse_bytes, parse_fid, parse_interval, parse_ratio,
    parse_replication, parse_ttl,
};
