//! The flags of `dulse benchmark` and their limits, which together bound its memory.

use std::{env, path::PathBuf, time::Duration};

use clap::{Args, value_parser};
use dulse_cli_roles::flags::{
    AdminArgs, CatalogArgs, KeyFileArgs, OutputArgs, parse_bytes, parse_duration,
    parse_replication, read_text,
};
use dulse_client::AssignOptions;
use dulse_s3::Keys;
use dulse_shared::{
    id::{Collection, ReplicaPlacement},
    process::Exit,
    size::ByteSize,
};

use crate::load::{
    s3_target::Endpoint,
    workload::{MAX_OBJECTS, Plan},
};

const DEFAULT_COUNT: u32 = 10_000;
/// The largest object for the fid API, because the client library splits a larger file into several
/// uploads.
const MAX_FID_SIZE: ByteSize = ByteSize(32 << 20);
/// The largest object for S3, because the content of one object is held in memory.
const MAX_S3_SIZE: ByteSize = ByteSize(1 << 30);
/// The maximum number of requests in flight, each of which needs a connection and its buffers.
const MAX_CONCURRENCY: i64 = 1024;
const MAX_DURATION: Duration = Duration::from_secs(3600);

/// Measure the throughput and latency of a running cluster.
///
/// Writes new objects, reads them back in random order, verifies their content, and deletes them, also after
/// Ctrl-C. Existing data is not touched. Exit code 1 if a request fails or returns wrong data.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse benchmark\n  \
    dulse benchmark --size 4KiB --duration 30s --concurrency 64 --replication 001\n  \
    dulse benchmark --s3 --size 1MiB --count 1000 --json")]
pub struct BenchmarkArgs {
    /// Object size: 1B to 32MiB, or to 1GiB with --s3.
    #[arg(long, default_value = "1KiB", value_parser = parse_size)]
    size: ByteSize,
    /// Number of objects, up to 10000000 [default: 10000].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=i64::from(MAX_OBJECTS)))]
    count: Option<u32>,
    /// Write for this long, up to 1h, instead of writing a fixed number of objects.
    #[arg(long, conflicts_with = "count", value_parser = parse_write_duration)]
    duration: Option<Duration>,
    /// Requests in flight, up to 1024.
    #[arg(long, value_name = "N", default_value = "16", value_parser = value_parser!(u16).range(1..=MAX_CONCURRENCY))]
    concurrency: u16,
    /// Keep the objects instead of deleting them.
    #[arg(long)]
    keep: bool,
    /// Target collection, for the fid API [default: the default collection].
    #[arg(long, conflicts_with = "s3")]
    collection: Option<Collection>,
    /// Replication, for the fid API [default: as for `dulse put`].
    #[arg(long, value_name = "XYZ", conflicts_with = "s3", value_parser = parse_replication)]
    replication: Option<ReplicaPlacement>,
    /// Measure S3, in a new bucket, instead of the fid API.
    #[arg(long)]
    pub(super) s3: bool,
    /// S3 endpoint [default: one of the cluster's gateways].
    #[arg(long, value_name = "URL", requires = "s3", conflicts_with_all = ["collection", "replication"])]
    pub(super) endpoint: Option<Endpoint>,
    /// S3 access key; its secret comes from AWS_SECRET_ACCESS_KEY or --secret-key-file [default: the key that
    /// `dulse s3 env` prints].
    #[arg(long, value_name = "KEY", requires = "s3", conflicts_with_all = ["collection", "replication"], value_parser = parse_access_key)]
    access_key: Option<String>,
    /// File containing the S3 secret key; overrides AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE", requires = "access_key", conflicts_with_all = ["collection", "replication"])]
    secret_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) key_file: KeyFileArgs,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
    #[command(flatten)]
    pub(super) catalog: CatalogArgs,
}

impl BenchmarkArgs {
    pub(super) fn plan(&self) -> Result<Plan, Exit> {
        if !self.s3 && self.size > MAX_FID_SIZE {
            return Err(Exit::Usage(format!(
                "--size must be at most {MAX_FID_SIZE} for the fid API: choose a smaller size, or \
                 pass --s3"
            )));
        }
        let default_count = if self.duration.is_some() { MAX_OBJECTS } else { DEFAULT_COUNT };
        Ok(Plan {
            size_bytes: self.size.0 as usize,
            count: self.count.unwrap_or(default_count),
            duration: self.duration,
            concurrency: self.concurrency,
            keep: self.keep,
        })
    }

    pub(super) fn assign_options(&self) -> Result<AssignOptions, Exit> {
        let collection = self.collection.clone().unwrap_or_default();
        if collection.is_s3() {
            let reason = "the collection s3 is reserved for S3 objects: pass --s3 instead";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(AssignOptions { collection, replication: self.replication, ..AssignOptions::default() })
    }

    /// The S3 credentials, if they were given explicitly. The secret key has no flag, because other
    /// users can read a process's arguments.
    pub(super) fn keys(&self) -> Result<Option<Keys>, Exit> {
        let Some(access_key) = self.access_key.clone() else { return Ok(None) };
        let secret = match &self.secret_key_file {
            Some(file) => read_text(file)?,
            None => env::var("AWS_SECRET_ACCESS_KEY").unwrap_or_default(),
        };
        if secret.trim().is_empty() {
            let reason = "--access-key requires a secret key in AWS_SECRET_ACCESS_KEY or in the \
                          file named by --secret-key-file";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(Some(Keys { access_key, secret_key: secret.trim().to_owned() }))
    }
}

fn parse_size(text: &str) -> Result<ByteSize, String> {
    let size = Some(ByteSize(parse_bytes(text)?.get())).filter(|size| *size <= MAX_S3_SIZE);
    size.ok_or_else(|| format!("must be at most {MAX_FID_SIZE}, or {MAX_S3_SIZE} with --s3"))
}

fn parse_write_duration(text: &str) -> Result<Duration, String> {
    let duration = parse_duration(text)?;
    if duration.is_zero() || duration > MAX_DURATION {
        return Err("must be greater than 0 and at most 1h".to_owned());
    }
    Ok(duration)
}

/// Accepts only access keys that are safe to put into an HTTP header.
fn parse_access_key(text: &str) -> Result<String, &'static str> {
    if (1..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }
    Err("expected 1 to 128 ASCII characters without spaces")
}
