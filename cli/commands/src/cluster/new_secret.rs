//! `dulse cluster new-secret`, which writes a new cluster secret to a file that only its owner can
//! read.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use clap::Args;
use dulse_shared::{
    disk::{fsync_dir, parent},
    net::cluster_secret::ClusterSecret,
    process::{Exit, failed},
    shell::ShellCommand,
    terminal::escaped,
};

use crate::output::say;

/// The mode of the secret's file: readable and writable only by its owner.
const MODE: u32 = 0o600;

/// Generate the cluster secret, with which servers authenticate each other.
///
/// Start every server with a copy of the file. Without it, cluster ports listen on loopback only.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster new-secret\n  \
    dulse cluster new-secret /etc/dulse/cluster.secret")]
pub struct NewSecretArgs {
    /// File to create; an existing file is never overwritten.
    #[arg(value_name = "FILE", default_value = "cluster.secret")]
    file: PathBuf,
}

impl NewSecretArgs {
    /// Writes the secret's file, and prints instructions for distributing it.
    pub(crate) fn run(&self) -> Result<(), Exit> {
        let secret = ClusterSecret::generate().map_err(failed)?;
        let path = escaped(self.file.display());
        let option = ShellCommand::only_option("--cluster-secret-file", &self.file);
        let fingerprint = secret.fingerprint();
        write_new(&self.file, secret.to_text().as_bytes()).map_err(|error| self.failed(&error))?;
        let text = format!(
            "wrote a new cluster secret to {path}; its fingerprint is {fingerprint}\n\
             copy it to every server of the cluster over a secure channel,\n\
             and start each one with {option}\n"
        );
        // The file was written, so a closed stdout is not a failure.
        drop(say::verbatim(&text));
        Ok(())
    }

    fn failed(&self, error: &io::Error) -> Exit {
        let path = self.file.display();
        Exit::Failed(match error.kind() {
            io::ErrorKind::AlreadyExists => {
                format!("{path} already exists and was not overwritten: choose another file name")
            }
            _ => format!("cannot create {path}: {error}; choose a writable location"),
        })
    }
}

/// Creates a file, and removes it if it cannot be written completely.
fn write_new(path: &Path, text: &[u8]) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).mode(MODE).open(path)?;
    let written = write_durably(file, path, text);
    if written.is_err() {
        // The first error is the one to report.
        let _ = std::fs::remove_file(path);
    }
    written
}

fn write_durably(mut file: File, path: &Path, text: &[u8]) -> io::Result<()> {
    file.write_all(text)?;
    file.sync_all()?;
    fsync_dir(parent(path))
}
