//! The commands that add and list the master keys of server-side encryption.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{OutputArgs, S3AdminArgs};
use dulse_s3::{
    DEFAULT_MASTER_KEY, KeyFile, KeyState, KeyStatus, forget_master_key, list_master_keys,
    replace_master_key,
};
use dulse_shared::{
    eprintln,
    process::{Exit, request_failed},
};
use serde_json::json;

use crate::output::say;

/// Add or list the master keys of server-side encryption.
#[derive(Debug, Subcommand)]
pub enum MasterKeyCommand {
    List(MasterKeysArgs),
    Add(AddMasterKeyArgs),
}

/// Add a master key for server-side encryption to a key file, or a new version of one.
///
/// The command needs no server. New writes use the version once every gateway has it.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 master-key add --key-file /etc/dulse/keys\n  \
    dulse s3 master-key add --key-file /etc/dulse/keys payroll")]
pub struct AddMasterKeyArgs {
    /// The key file; it is created if needed.
    #[arg(long, alias = "s3-key-file", value_name = "PATH", env = "DULSE_S3_KEY_FILE")]
    key_file: PathBuf,
    /// The key id for SSE-KMS. SSE-S3 and stored secret keys use `default`.
    #[arg(value_name = "NAME", default_value = DEFAULT_MASTER_KEY)]
    name: String,
}

impl AddMasterKeyArgs {
    pub(super) fn run(&self) -> Result<(), Exit> {
        let path = self.key_file.display();
        let is_new = !self.key_file.exists();
        let version = KeyFile::add_version(&self.key_file, &self.name)
            .map_err(|error| Exit::Failed(format!("cannot add a key to {path}: {error}")))?;
        say::log(&format!("added {version} to {path}"));
        if is_new {
            eprintln!(
                "this file is new: if the cluster has one already, do not replace that with it"
            );
        }
        eprintln!("back the file up, then copy it to every gateway: data is lost with its key");
        Ok(())
    }
}

/// List the versions of the master keys, and the gateways that lack one.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse s3 master-key list")]
pub struct MasterKeysArgs {
    /// Confirm that this active version is lost, so that the gateways' newest version of the same
    /// key replaces it.
    #[arg(long, value_name = "FINGERPRINT")]
    replace: Option<String>,
    /// Stop reporting a retired version that is lost. Objects that need it stay unreadable.
    #[arg(long, value_name = "FINGERPRINT")]
    forget: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl MasterKeysArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let catalog = self.admin.catalog()?;
        if let Some(fingerprint) = &self.replace {
            replace_master_key(&*catalog, fingerprint).await.map_err(request_failed)?;
        }
        if let Some(fingerprint) = &self.forget {
            forget_master_key(&*catalog, fingerprint).await.map_err(request_failed)?;
        }
        let keys = list_master_keys(&*catalog).await.map_err(request_failed)?;
        if keys.is_empty() {
            eprintln!("no gateway has registered a master key: that needs --s3-key-file");
        }
        for key in &keys {
            say::log(&if self.output.json { json!(key).to_string() } else { describe(key) });
        }
        if keys.iter().any(|key| key.state == KeyState::Active && !key.missing_on.is_empty()) {
            eprintln!(
                "a gateway without an active version cannot encrypt with that key, and is not ready \
                 if it is the default key: give it the cluster's key file. If no copy of that version is left, confirm its loss with --replace FINGERPRINT"
            );
        }
        Ok(())
    }
}

fn describe(KeyStatus { version, state, missing_on, .. }: &KeyStatus) -> String {
    let state = match state {
        KeyState::Active => "active",
        KeyState::Retired => "retired",
        _ => "inactive",
    };
    let line = format!("{}  {}  {state}", version.name, version.fingerprint);
    if missing_on.is_empty() {
        line
    } else {
        format!("{line}  missing on {}", missing_on.join(", "))
    }
}
