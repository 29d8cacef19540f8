//! Every command that does not run a server, each with its own flags.
//!
//! Doc comments on clap's items are the text of `--help`.

mod backup;
pub(crate) mod benchmark;
mod changes;
mod cluster;
mod collection;
mod files;
mod minio;
mod offline;
mod restore;
mod runtime;
mod s3;
mod status;
mod volume;

pub(crate) use backup::BackupCommand;
pub(crate) use changes::ChangesArgs;
pub(crate) use cluster::{ClusterCommand, refuse_master_flag};
pub(crate) use collection::CollectionCommand;
pub(crate) use files::{DeleteArgs, GetArgs, LookupArgs, PutArgs};
pub(crate) use minio::MinioArgs;
pub(crate) use offline::{CheckArgs, ExportArgs, ImportEcArgs};
pub(crate) use restore::RestoreDataArgs;
pub(crate) use runtime::{run_interruptible, run_with_signals};
pub(crate) use s3::{S3GatewayArgs, print_env_failure};
pub(crate) use status::StatusArgs;
pub(crate) use volume::VolumeArgs;
