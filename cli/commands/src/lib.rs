//! Every command that does not run a server, each with its own flags.
//!
//! Doc comments on clap's items are the text of `--help`.

mod backup;
pub mod benchmark;
pub mod calls;
mod changes;
mod cluster;
mod collection;
mod erase;
mod files;
pub mod load;
mod ls;
mod minio;
mod observer;
mod offline;
mod restore;
mod runtime;
mod s3;
mod status;
mod time_range;
mod undelete;
mod volume;

pub use backup::BackupCommand;
pub use changes::ChangesArgs;
pub use cluster::{ClusterCommand, refuse_master_flag};
pub use collection::CollectionCommand;
pub use files::{DeleteArgs, GetArgs, LookupArgs, PutArgs};
pub use ls::LsArgs;
pub use minio::MinioArgs;
pub use offline::{CheckArgs, ExportArgs, ImportEcArgs};
pub use restore::RestoreDataArgs;
pub use runtime::{run_interruptible, run_with_signals};
pub use s3::{S3GatewayArgs, print_env_failure};
pub use status::StatusArgs;
pub use undelete::UndeleteArgs;
pub use volume::VolumeArgs;
