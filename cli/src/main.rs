//! The `dulse` program: parses the command line together with the environment and the configuration
//! file, and runs the command that it names.

mod config_file;
mod defaults;
mod dispatch;
mod help;
mod hints;
mod master_dir;
mod parser;
mod relative_dir;
mod seaweedfs_flags;
mod server_file;
mod service_links;
mod settings;
mod surprising_values;
mod unknown_variables;

use std::process::ExitCode;

use dulse_shared::version::{self, Build};

fn main() -> ExitCode {
    version::set(Build { version: env!("BUILD_VERSION"), is_optimized: !cfg!(unoptimized) });
    let arguments: Vec<_> = std::env::args_os().collect();
    // An image worker starts for each thumbnail, and the parser would triple the cost of that.
    if let Some(exit) = dulse_image::run_if_worker(&arguments) {
        return exit;
    }
    dulse_image::enable_worker_processes();
    match dispatch::run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => exit.report(),
    }
}
