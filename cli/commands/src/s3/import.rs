//! `dulse s3 import`: its flags, its progress and its report.

use std::path::{Path, PathBuf};

use clap::{Args, value_parser};
use dulse_backup::server::is_key_of_served_backup;
use dulse_cli_roles::{
    admin::{S3Data, survey, with_progress},
    flags::{KeyFileArgs, OutputArgs, S3DataArgs, minio_kms_key, read_secret, read_text},
};
use dulse_s3::{
    AccessAdmin, Import, ImportCounts, ImportFinding, ImportOptions, ImportSource, Keys,
    check_bucket_name,
};
use dulse_s3_gateway::import::{Source, describe_uploads, open_drive, refuse_unsupported};
use dulse_shared::{eprintln, net::tasks::Tasks, process::Exit, size::ByteSize};
use serde_json::json;

use crate::{output::say, runtime::succeed_if};

/// Copy buckets from a running S3 store, or from MinIO's directory.
///
/// Versions, tags, locks and settings are copied too. The source is only read. A repeated run
/// copies what is new. Exit code 1 if a bucket or a version could not be copied, or if --verify
/// leaves a difference.
///
/// With --prefix, --to or --overwrite, the import deletes nothing, and changes no setting of an
/// existing bucket. To get objects back from a backup, use `dulse restore`.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse s3 import /srv/minio --users\n  \
    dulse s3 import http://10.0.0.5:9000 --source-access-key admin --source-secret-key-file secret\n  \
    dulse s3 import http://10.0.0.5:9000 photos --source-access-key admin --source-secret-key-file secret --delete --verify\n  \
    dulse s3 import http://127.0.0.1:9000 photos --source-access-key KEY --source-secret-key-file secret --prefix 2026/ --overwrite")]
pub struct ImportArgs {
    /// Endpoint of the source, or the data directory of a stopped MinIO with one drive.
    url: String,
    /// Buckets to copy [default: all].
    #[arg(value_name = "BUCKET", value_parser = parse_bucket)]
    buckets: Vec<String>,
    /// Access key of the source. For a directory, MinIO's root key is needed only to copy the root
    /// user's service accounts.
    #[arg(long, value_name = "KEY", requires = "source_secret_key_file")]
    source_access_key: Option<String>,
    /// File containing the source's secret key.
    #[arg(long, value_name = "FILE", requires = "source_access_key")]
    source_secret_key_file: Option<PathBuf>,
    /// Region of the source [default: us-east-1].
    #[arg(long, value_name = "REGION")]
    source_region: Option<String>,
    /// PEM certificates that verify the source [default: the operating system's].
    #[arg(long, value_name = "FILE")]
    source_ca_file: Option<PathBuf>,
    /// Copy only the keys that begin with this prefix, of 1 to 1024 bytes.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,
    /// Copy the single named bucket into this destination bucket, which is created if it is
    /// missing.
    #[arg(long, value_name = "BUCKET", value_parser = parse_bucket)]
    to: Option<String>,
    /// Where an object differs, write the source's current version as a new version. Without
    /// versioning, the replaced object is lost.
    #[arg(long)]
    overwrite: bool,
    /// User who owns the buckets [default: the first administrator].
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// First copy MinIO's users, groups, policies and service accounts, so that applications keep their keys.
    #[arg(long, conflicts_with_all = ["prefix", "to", "overwrite"])]
    users: bool,
    /// Permanently delete the imported versions that the source no longer has, unless they are locked.
    #[arg(long)]
    delete: bool,
    /// Delete nothing in a bucket that would lose more than this many versions [default: half of
    /// those imported before].
    #[arg(long, value_name = "COUNT", requires = "delete")]
    max_delete: Option<u64>,
    /// Compare all bytes with the source, and update metadata, tags and locks.
    #[arg(long)]
    verify: bool,
    /// Continue an import even though the creation date of the source's bucket has changed.
    #[arg(long, requires = "buckets")]
    same_source: bool,
    /// Copy versions whose bytes do not match their ETag or checksum in the source.
    #[arg(long)]
    ignore_checksums: bool,
    /// Keys to copy at once, from 1 to 256.
    #[arg(long, value_name = "COUNT", default_value_t = ImportOptions::default().concurrency,
        value_parser = value_parser!(u16).range(1..=256))]
    concurrency: u16,
    /// Retries after a transient error, at most 1000. The pause doubles from 1 to 30 seconds.
    #[arg(long, value_name = "COUNT", default_value_t = ImportOptions::default().retries,
        value_parser = value_parser!(u16).range(..=1_000))]
    retries: u16,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    data: S3DataArgs,
}

impl ImportArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let source = self.source()?;
        let tasks = Tasks::new();
        let options = self.options();
        options.validate(&source, &self.buckets).map_err(Exit::Usage)?;
        let restores = options.restores();
        if !restores && self.source_access_key.as_deref().is_some_and(is_key_of_served_backup) {
            let message = "the source is a served backup, whose settings would replace those of your buckets: \
                           name one bucket, and pass --to BUCKET (its own name will do), --prefix or --overwrite";
            return Err(Exit::Usage(message.to_owned()));
        }
        let data = S3Data::connect_with(&self.data, self.key_file.read()?, Some(&tasks)).await?;
        if let Source::Directory(drive, _) = &source.0 {
            let found = survey(drive, &self.buckets, self.users, |line| eprintln!("{line}")).await;
            found.and_then(|found| refuse_unsupported(&found)).map_err(Exit::Failed)?;
            describe_uploads(drive).iter().for_each(|line| eprintln!("warning: {line}"));
        }
        let is_json = self.output.json;
        let failed_identities = if self.users { self.import_users(&source).await? } else { 0 };
        let report = move |finding: &ImportFinding| {
            if is_json {
                say::log(&json!(finding).to_string())
            } else {
                say::log(&finding.to_string())
            }
        };
        let import = Import::new(data.gateway, source, options, report);
        let progress = || format!("so far: {}", summary(import.counts()));
        let result = with_progress(import.run(&self.buckets), progress).await;
        let counts = import.counts();
        say::log(&if is_json { json!(counts).to_string() } else { summary(counts) });
        result.map_err(Exit::Failed)?;
        self.account(counts).iter().for_each(|line| eprintln!("{line}"));
        match (self.users, failed_identities) {
            _ if self.to.is_some() => eprintln!("note: quotas are not copied"),
            _ if restores => {}
            (false, _) if !self.is_online() => {
                eprintln!("note: MinIO's users and access keys are copied only with --users")
            }
            (true, 0) if !self.is_online() => {}
            (false, _) => eprintln!(
                "note: quotas are not copied, and MinIO's users and access keys only with --users"
            ),
            (true, 0) => eprintln!("note: quotas are not copied"),
            (true, count) => eprintln!(
                "error: {count} of the source's identities were not copied whole, or are disabled"
            ),
        }
        succeed_if(counts.failures + failed_identities == 0)
    }

    /// The lines that say how to get what a run has left out.
    fn account(&self, counts: ImportCounts) -> Vec<&'static str> {
        let mut lines = Vec::new();
        if counts.failures > 0 {
            lines.push(
                "each failure has a line above, and that of a bucket may hide further versions: \
                 remove its cause, and repeat the command",
            );
        }
        if counts.omitted > 0 && self.overwrite {
            lines.push(
                "--overwrite copies only current versions: for the others, import the bucket \
                 --to a new one",
            );
        } else if counts.omitted > 0 && counts.failures == 0 {
            lines
                .push("the versions that were left out have changed meanwhile: repeat the command");
        }
        if counts.warnings > 0 {
            lines.push("each warning above names something that is not as in the source");
        }
        lines
    }

    /// Imports the source's identities, and returns how many could not be copied exactly.
    async fn import_users(&self, source: &ImportSource) -> Result<u64, Exit> {
        let admin =
            AccessAdmin::new(self.data.admin.catalog()?).with_key_file(self.key_file.read()?);
        let is_json = self.output.json;
        let report = |line: String| {
            say::log(&if is_json { json!({"identity": line}).to_string() } else { line })
        };
        admin.import_users(source, report).await.map_err(Exit::Failed)
    }

    fn is_online(&self) -> bool {
        self.url.contains("://")
    }

    fn keys(&self) -> Result<Option<Keys>, Exit> {
        let secret = self.source_secret_key_file.as_deref().map(read_secret).transpose()?;
        let pair = self.source_access_key.clone().zip(secret);
        Ok(pair
            .map(|(access_key, secret)| Keys { access_key, secret_key: secret.trim().to_owned() }))
    }

    fn source(&self) -> Result<ImportSource, Exit> {
        let usage = |text: &str| Exit::Usage(text.to_owned());
        if !self.is_online() {
            let drive = open_drive(Path::new(&self.url), minio_kms_key()).map_err(Exit::Usage)?;
            if self.source_region.is_some() || self.source_ca_file.is_some() {
                return Err(usage("--source-region and --source-ca-file apply only to a URL"));
            }
            return Ok(ImportSource(Source::Directory(drive, self.keys()?)));
        }
        let keys = self
            .keys()?
            .ok_or_else(|| usage("a URL needs --source-access-key and --source-secret-key-file"))?;
        let certificates = self.source_ca_file.as_deref().map(read_text).transpose()?;
        ImportSource::new(&self.url, keys, self.source_region.as_deref(), certificates.as_deref())
            .map_err(Exit::Usage)
    }

    fn options(&self) -> ImportOptions {
        let mut options = ImportOptions::default();
        options.owner.clone_from(&self.owner);
        options.prefix.clone_from(&self.prefix);
        options.destination.clone_from(&self.to);
        options.overwrites = self.overwrite;
        options.accepts_empty_source = self.users;
        options.deletes = self.delete;
        options.max_delete = self.max_delete;
        options.verifies = self.verify;
        options.is_same_source = self.same_source;
        options.ignores_checksums = self.ignore_checksums;
        options.concurrency = self.concurrency;
        options.retries = self.retries;
        options
    }
}

fn parse_bucket(name: &str) -> Result<String, String> {
    check_bucket_name(name).map(|()| name.to_owned())
}

fn summary(counts: ImportCounts) -> String {
    let ImportCounts { listed, copied, verified, updated, deleted, failures, warnings, .. } =
        counts;
    let ImportCounts { present, omitted, .. } = counts;
    format!(
        "{listed} versions listed, {copied} copied, {verified} verified, {updated} updated, \
         {deleted} deleted; {present} already here, {omitted} left out; {} read; {failures} failures, {warnings} warnings",
        ByteSize(counts.read_bytes)
    )
}
