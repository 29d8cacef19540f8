//! The commands for the usage and quotas of buckets.

use clap::{ArgGroup, Subcommand};
use dulse_cli_roles::flags::{OutputArgs, S3AdminArgs};
use dulse_s3::{BucketUsage, Quota};
use dulse_shared::{
    process::{Exit, request_failed},
    size::ByteSize,
};
use serde_json::json;

use super::keys::connect;
use crate::output::{add_table, say};

#[derive(Debug, Subcommand)]
pub enum UsageCommand {
    /// Show each bucket's usage and quota.
    #[command(before_help = "Examples:\n  dulse s3 usage\n  dulse s3 usage photos --json")]
    Usage {
        /// Show only this bucket.
        bucket: Option<String>,
        /// Scan the whole catalog first, and correct the counters.
        #[arg(long)]
        recount: bool,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
    /// Limit a bucket's size or number of versions.
    ///
    /// Noncurrent versions count too. The command replaces the bucket's whole quota.
    #[command(
        before_help = "Examples:\n  \
            dulse s3 set-quota photos --size 500GiB\n  \
            dulse s3 set-quota photos --none",
        group = ArgGroup::new("limit").required(true).multiple(true)
    )]
    SetQuota {
        bucket: String,
        /// Maximum total size of the bucket's objects.
        #[arg(long, value_name = "SIZE", group = "limit")]
        size: Option<ByteSize>,
        /// Maximum number of objects and noncurrent versions in the bucket.
        #[arg(long, value_name = "COUNT", group = "limit")]
        versions: Option<u64>,
        /// Remove the quota.
        #[arg(long, group = "limit", conflicts_with_all = ["size", "versions"])]
        none: bool,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
}

pub(super) async fn run(command: UsageCommand) -> Result<(), Exit> {
    match command {
        UsageCommand::Usage { bucket, recount, output, admin } => {
            let admin = connect(&admin)?;
            if recount {
                admin.recount().await.map_err(request_failed)?;
            }
            let usages = admin.usage(bucket.as_deref()).await.map_err(request_failed)?;
            if output.json {
                usages.iter().for_each(print_json)
            } else {
                print_usages(&usages)
            }
            Ok(())
        }
        UsageCommand::SetQuota { bucket, size, versions, none, admin } => {
            let mut quota = Quota::default();
            (quota.max_bytes, quota.max_versions) = (size.map(|size| size.0), versions);
            let admin = connect(&admin)?;
            admin.set_quota(&bucket, (!none).then_some(quota)).await.map_err(request_failed)?;
            print_usages(&admin.usage(Some(&bucket)).await.map_err(request_failed)?);
            Ok(())
        }
    }
}

fn print_json(BucketUsage { bucket, bytes, objects, versions, quota, .. }: &BucketUsage) {
    let usage = json!({
        "bucket": bucket, "bytes": bytes, "objects": objects, "versions": versions,
        "quota_bytes": quota.max_bytes, "quota_versions": quota.max_versions,
    });
    say::log(&usage.to_string());
}

fn print_usages(usages: &[BucketUsage]) {
    let size = |bytes: Option<u64>| bytes.map(|bytes| ByteSize(bytes).to_string());
    let count = |count: Option<u64>| count.map(|count| count.to_string());
    let row = |usage: &BucketUsage| {
        let cells = [
            Some(usage.bucket.clone()),
            size(usage.bytes).or(Some("not counted yet".to_owned())),
            count(usage.objects),
            count(usage.versions),
            size(usage.quota.max_bytes),
            count(usage.quota.max_versions),
        ];
        cells.map(|cell| cell.unwrap_or("-".to_owned()))
    };
    let mut text = String::new();
    let head = ["BUCKET", "SIZE", "OBJECTS", "VERSIONS", "SIZE QUOTA", "VERSION QUOTA"];
    add_table(&mut text, head, usages.iter().map(row).collect());
    say::log_table(&text, "no buckets");
}
