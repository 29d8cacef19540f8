//! Every command that does not run a server.
//!
//! A command's flags, its work and its output stand together, in one file or one folder. Its `run`
//! returns `Result<(), Exit>`, and it prints through `output::say`. Doc comments on clap's items are
//! the text of `--help`.
//!
//! No exported function is generic or async, so the commands' futures are compiled in this crate,
//! and not again in the binary.

mod backup;
mod benchmark;
mod changes;
mod cluster;
mod collection;
mod files;
mod job;
mod load;
mod ls;
mod minio;
mod observer;
mod offline;
mod output;
mod replica_changes;
mod restore;
mod runtime;
mod s3;
mod status;
mod time_range;
mod undelete;
mod volume;

pub use cluster::refuse_master_flag;
pub use job::JobCommand;
pub use minio::MinioArgs;
pub use output::say::{PrintError, check_logged, verbatim as print_verbatim};
pub use s3::{S3GatewayArgs, print_env_failure};
pub use volume::VolumeArgs;
