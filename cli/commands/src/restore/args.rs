//! The flags of `dulse restore`, and the one target that they name.

use std::{collections::HashSet, path::PathBuf};

use clap::Args;
use dulse_backup::directory::At;
use dulse_cli_roles::flags::{KeyFileArgs, OutputArgs, S3DataArgs, parse_fid};
use dulse_s3::check_bucket_name;
use dulse_s3_gateway::import::from_backup::{KeyScope, ObjectTarget};
use dulse_shared::{id::Fid, process::Exit};

use crate::files::with_listed_fids;

/// Get an object, a prefix, a bucket or fids back from a backup.
///
/// Only what is missing is restored, unless --overwrite is given. A deleted bucket returns with its
/// versions, owner, ACLs, policy and settings. The command deletes nothing, and can be repeated
/// after an interruption. Exit code 1 if anything could not be restored.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse restore s3://photos/cat.jpg --from /mnt/backup/dulse\n  \
    dulse restore s3://photos/2026/ --from /mnt/backup/dulse --at 2026-12-31 --dry-run\n  \
    dulse restore s3://documents --to documents-old --from /mnt/backup/dulse\n  \
    dulse restore 3,01637037d6 --from /mnt/backup/dulse")]
pub struct RestoreDataArgs {
    /// One of s3://BUCKET/KEY, s3://BUCKET/PREFIX/ and s3://BUCKET, or any number of fids.
    #[arg(value_name = "TARGET", required_unless_present = "fids_file", value_parser = parse_target)]
    targets: Vec<Named>,
    /// File with fids, one to a line or in a CSV column named fid; - is standard input.
    #[arg(long, value_name = "FILE")]
    fids_file: Option<PathBuf>,
    /// The backup directory.
    #[arg(long, value_name = "DIR")]
    pub(super) from: PathBuf,
    /// The generation to use: its number, or a date (UTC) or a time with its zone to select the last one
    /// up to then [default: the latest].
    #[arg(long, value_name = "WHEN")]
    pub(super) at: Option<At>,
    /// Restore a private copy into this bucket, which is created if it is missing.
    #[arg(long, value_name = "BUCKET", value_parser = parse_bucket)]
    pub(super) to: Option<String>,
    /// User who owns the receiving bucket [default: its owner in the backup, or an administrator
    /// for a private copy]. For an existing bucket, this also accepts that its present policy and
    /// ACL apply to the restored objects.
    #[arg(long, value_name = "USER")]
    pub(super) owner: Option<String>,
    /// Also replace content that differs from the backup's. It is lost, unless its bucket has
    /// versioning.
    #[arg(long)]
    pub(super) overwrite: bool,
    /// Print what would be restored, and change nothing.
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
    #[command(flatten)]
    pub(super) data: S3DataArgs,
}

/// One target on the command line.
#[derive(Clone, Debug)]
enum Named {
    Objects { target: ObjectTarget, has_final_slash: bool },
    File(Fid),
}

/// What one run restores.
pub(super) enum Target {
    Objects(ObjectTarget),
    /// Distinct fids, grouped by volume.
    Files(Vec<Fid>),
}

impl RestoreDataArgs {
    pub(super) async fn target(&self) -> Result<Target, Exit> {
        let usage = |text: &str| Exit::Usage(text.to_owned());
        if let ([Named::Objects { target, has_final_slash }], None) =
            (&self.targets[..], &self.fids_file)
        {
            // An unset variable in `s3://BUCKET/$key` must not overwrite the whole bucket.
            if self.overwrite && *has_final_slash && target.scope == KeyScope::Bucket {
                return Err(usage(
                    "the key is empty: to overwrite the whole bucket, write it without the slash",
                ));
            }
            return Ok(Target::Objects(target.clone()));
        }
        let mut fids = Vec::new();
        for named in &self.targets {
            match named {
                Named::File(fid) => fids.push(*fid),
                Named::Objects { .. } => {
                    return Err(usage(
                        "name only one key, prefix or bucket, and no fids beside it",
                    ));
                }
            }
        }
        if self.to.is_some() || self.owner.is_some() {
            return Err(usage(
                "--to and --owner apply only to S3: a file returns under its own fid",
            ));
        }
        let mut fids = with_listed_fids(&fids, self.fids_file.as_deref()).await?;
        let mut seen = HashSet::new();
        fids.retain(|fid| seen.insert(*fid));
        fids.sort_by_key(|fid| fid.volume);
        Ok(Target::Files(fids))
    }
}

fn parse_target(text: &str) -> Result<Named, String> {
    if text.starts_with("s3://") {
        return Ok(Named::Objects { target: text.parse()?, has_final_slash: text.ends_with('/') });
    }
    let fid =
        parse_fid(text).map_err(|cause| format!("expected s3://BUCKET/KEY, or a fid: {cause}"));
    fid.map(Named::File)
}

fn parse_bucket(name: &str) -> Result<String, String> {
    check_bucket_name(name).map(|()| name.to_owned())
}
