//! `dulse s3 apply`: reads a file that declares buckets, identities and targets, and applies it.

use std::path::PathBuf;

use clap::Args;
use dulse_cli_roles::flags::{DeclarationFile, KeyFileArgs, RootKeyArgs, S3AdminArgs};
use dulse_s3::AccessAdmin;
use dulse_shared::process::{Exit, request_failed};

use crate::output::say;

/// Create or update the buckets, users and other settings in a file.
///
/// The file declares buckets, users, groups, roles, policies, providers and targets. The command
/// can be repeated. It never deletes any of these, or an access key.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse s3 apply s3.toml --dry-run\n  dulse s3 apply s3.toml")]
pub struct ApplyArgs {
    /// The declaration: JSON if the name ends in .json, otherwise TOML.
    file: PathBuf,
    /// Show the changes without making them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    root_key: RootKeyArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl ApplyArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let DeclarationFile { mut declaration, default_cors } = DeclarationFile::read(&self.file)?;
        if default_cors.is_some() && !self.dry_run {
            return Err(Exit::Usage(
                "default-cors is not stored in the cluster: give this file to each gateway with --s3-apply".to_owned(),
            ));
        }
        declaration.root_key = self.root_key.read()?;
        let admin = AccessAdmin::new(self.admin.catalog()?).with_key_file(self.key_file.read()?);
        let mut is_empty = true;
        let report = |line: String| {
            is_empty = false;
            line.lines().for_each(say::log);
        };
        admin.apply(&declaration, self.dry_run, report).await.map_err(request_failed)?;
        if is_empty {
            say::log("the file declares no bucket and no user");
        }
        if self.dry_run {
            say::log("dry run: nothing was changed");
        }
        Ok(())
    }
}
