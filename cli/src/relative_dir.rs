//! Warns when a relative data directory is about to create a second store.
//!
//! Such a path is relative to the working directory even in a configuration file, where users often
//! expect it to be relative to the file.

use std::path::{Path, PathBuf};

use dulse_cli_roles::{flags::server_dirs, roles::is_initialized};
use dulse_shared::disk::parent;

use super::parser::{Cli, Command};

pub(super) fn warn(cli: &Cli) {
    let Some(config) = &cli.config else { return };
    for dir in data_dirs(&cli.command) {
        let beside_file = parent(config).join(&dir);
        if !is_initialized(&dir) && is_initialized(&beside_file) {
            let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.into());
            tracing::warn!(
                "creating a new store in {}, although {} has one: a relative `dir` follows the working \
                 directory. To use the existing store, stop this server and write its absolute path in {}",
                absolute(&dir).display(),
                absolute(&beside_file).display(),
                config.display()
            );
        }
    }
}

fn data_dirs(command: &Command) -> Vec<PathBuf> {
    match command {
        Command::Server(args) => server_dirs(&args.dir).unwrap_or_default(),
        Command::Master(args) => args.dir.iter().cloned().collect(),
        Command::Volume(args) if args.command.is_none() => {
            args.server.dir.iter().map(|dir| dir.path.clone()).collect()
        }
        _ => Vec::new(),
    }
}
