//! The `dulse` program and its layers. They are listed from the top, and each imports only those
//! below it:
//!
//! - [`cli`]: parses arguments, environment and configuration file, and dispatches the command.
//! - [`commands`]: the commands that do a job and exit.
//! - [`roles`]: the servers: `dulse server`, `master`, `volume` and `s3`.
//! - [`admin`]: access to a running cluster's S3 data.
//! - [`flags`]: the flags of the roles, shared flags, and the parsers of their values.
//! - [`command_log`]: records a command's changes to S3 in the access log.
//!
//! Storage, replication and S3 are implemented in the other crates.

mod admin;
mod cli;
mod command_log;
mod commands;
mod flags;
mod roles;

use std::process::ExitCode;

fn main() -> ExitCode {
    dulse_shared::version::set(env!("BUILD_VERSION"));
    match cli::run(std::env::args_os().collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => exit.report(),
    }
}
