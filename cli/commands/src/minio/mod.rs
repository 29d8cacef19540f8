//! `dulse minio`, which translates MinIO's command line and variables, and then becomes
//! `dulse server`.
//!
//! Each of MinIO's settings is either translated or named in a warning. A setting is refused if
//! ignoring it would leave data less protected.

mod arguments;
mod browser;
mod command;
mod declaration;
mod directories;
mod env_file;
mod openid;
mod ports;
mod variables;

pub use command::MinioArgs;
