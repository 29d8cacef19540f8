//! The commands that upload, download, delete and look up files through the fid API.

use std::{
    collections::HashSet,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs, parse_fid, parse_ttl};
use dulse_client::{AssignOptions, error::ClientError, fid_list::read_fids};
use dulse_shared::{
    eprintln,
    id::{Collection, Fid, ReplicaPlacement, Ttl},
    process::{Exit, Signals},
    shell::ShellCommand,
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::runtime::to_exit;
use crate::calls::{self, Outcome};

/// How long the requests in progress may take after a signal, unless a second one arrives.
const FINISH_LIMIT: Duration = Duration::from_secs(10);

/// Runs a command that a signal asks to stop, so that it can account for its requests in progress.
/// Prints `warning` if it has to be cut off.
async fn run_to_safe_stop(
    mut signals: Signals,
    command: impl AsyncFnOnce(&CancellationToken) -> Result<Outcome, ClientError>,
    warning: &str,
) -> Result<(), Exit> {
    let interrupted = CancellationToken::new();
    let mut running = Box::pin(command(&interrupted));
    let code = tokio::select! {
        outcome = &mut running => return to_exit(outcome),
        code = signals.next() => code,
    };
    interrupted.cancel();
    tokio::select! {
        outcome = running => if let Err(error) = outcome {
            eprintln!("error: {error}");
        },
        _ = timeout(FINISH_LIMIT, signals.next()) => eprintln!("{warning}"),
    }
    Err(Exit::Interrupted(code))
}

/// Upload files and print their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse put photo.jpg\n  \
    dulse put *.jpg --collection pictures --json\n  \
    dulse put -r photos\n  \
    tar c src | dulse put - --name src.tar")]
pub struct PutArgs {
    /// Files to upload; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Upload directories recursively.
    #[arg(short, long)]
    recursive: bool,
    /// Target collection.
    #[arg(long, env = "DULSE_COLLECTION")]
    collection: Option<Collection>,
    /// Replication [default: the master's --default-replication].
    #[arg(long, value_name = "XYZ", env = "DULSE_REPLICATION")]
    replication: Option<ReplicaPlacement>,
    /// Time to live, such as 3d (units: m, h, d, w, M, y).
    #[arg(long, env = "DULSE_TTL", value_parser = parse_ttl)]
    ttl: Option<Ttl>,
    /// Override the stored file name; for a single file only.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl PutArgs {
    /// Uploads the files, then deletes the chunks of incomplete uploads, even after a signal,
    /// because only this client knows of them.
    pub async fn run(&self, signals: Signals) -> Result<(), Exit> {
        let client = self.master.connect_for_files()?;
        let request = self.request()?;
        let put = async |interrupted: &_| calls::put(&client, &request, interrupted).await;
        let warning = "uploads were cut off, and may be stored: see `dulse ls --since 10m`";
        let outcome = run_to_safe_stop(signals, put, warning).await;
        let left = client.delete_leftovers().await;
        if !left.is_empty() {
            let fids = left.iter().map(ToString::to_string);
            let delete = fids.fold(ShellCommand::new("dulse delete"), ShellCommand::arg);
            eprintln!("data of failed uploads may remain; remove it with: {delete}");
        }
        outcome
    }

    fn request(&self) -> Result<calls::PutRequest, Exit> {
        let is_url = |file: &PathBuf| file.to_string_lossy().starts_with("s3://") && !file.exists();
        if self.files.iter().any(is_url) {
            let reason =
                "`dulse put` stores files by fid, outside S3: for a bucket, use `aws s3 cp`";
            return Err(Exit::Usage(reason.to_owned()));
        }
        if self.name.is_some() && (self.files.len() > 1 || self.recursive) {
            let reason = "--name applies to a single file: upload the files separately, or omit it";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(calls::PutRequest {
            files: self.files.clone(),
            recursive: self.recursive,
            name: self.name.clone(),
            assign: AssignOptions {
                collection: self.collection.clone().unwrap_or_default(),
                replication: self.replication,
                ttl: self.ttl.unwrap_or(Ttl::NONE),
                ..AssignOptions::default()
            },
            json: self.output.json,
        })
    }
}

/// Download files by their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse get 3,01637037d6 -o photo.jpg\n  \
    dulse get 3,01637037d6 http://10.0.0.2:8080/4,02d6aab0c1 -o photos/\n  \
    dulse get 3,01637037d6 | less")]
pub struct GetArgs {
    /// Fids to download, or the files' URLs.
    #[arg(required = true, value_name = "FID|URL", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// Output file, written atomically, or a directory for files named by fid; - is standard output.
    #[arg(short, long, value_name = "FILE", default_value = "-")]
    output: PathBuf,
    #[command(flatten)]
    master: ClientArgs,
}

impl GetArgs {
    pub async fn run(&self, signals: Signals) -> Result<(), Exit> {
        let client = self.master.connect_for_files()?;
        let request = self.request()?;
        let get = async |interrupted: &_| calls::get(&client, &request, interrupted).await;
        run_to_safe_stop(signals, get, "the last downloads were discarded").await
    }

    fn request(&self) -> Result<calls::GetRequest, Exit> {
        let output = self.output.clone();
        if self.fids.len() > 1 && output != Path::new("-") && !output.is_dir() {
            let reason = "--output must be an existing directory when downloading several files";
            return Err(Exit::Usage(reason.to_owned()));
        }
        Ok(calls::GetRequest { fids: self.fids.clone(), output })
    }
}

/// Delete files by their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse delete 3,01637037d6 3,02b4f1a2c9\n  \
    dulse delete --fids-file orphans.txt")]
pub struct DeleteArgs {
    /// Fids to delete, or the files' URLs.
    #[arg(required_unless_present = "fids_file", value_name = "FID|URL", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// File with fids, one to a line or in a CSV column named fid; - is standard input.
    #[arg(long, value_name = "FILE")]
    fids_file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

/// The `named` fids, and then those of the `list` that repeat none.
pub(crate) async fn with_listed_fids(named: &[Fid], list: Option<&Path>) -> Result<Vec<Fid>, Exit> {
    let mut fids = named.to_vec();
    if let Some(path) = list {
        let listed = read_fids(path).await.map_err(|error| Exit::Usage(error.to_string()))?;
        let mut seen: HashSet<Fid> = named.iter().copied().collect();
        fids.extend(listed.into_iter().filter(|fid| seen.insert(*fid)));
    }
    Ok(fids)
}

impl DeleteArgs {
    pub async fn run(&self, mut signals: Signals) -> Result<(), Exit> {
        let fids = tokio::select! {
            fids = with_listed_fids(&self.fids, self.fids_file.as_deref()) => fids?,
            code = signals.next() => return Err(Exit::Interrupted(code)),
        };
        let client = self.master.connect_for_files()?;
        let delete = async |interrupted: &_| {
            Ok(calls::delete(&client, &fids, self.output.json, interrupted).await)
        };
        let warning = "deletes were cut off, and may have succeeded: see `dulse undelete --help`";
        run_to_safe_stop(signals, delete, warning).await
    }
}

/// Show which servers hold a volume.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  dulse lookup 3\n  dulse lookup 3,01637037d6")]
pub struct LookupArgs {
    /// A volume id or a fid.
    #[arg(value_name = "VOLUME|FID", value_parser = calls::parse_subject)]
    subject: calls::LookupSubject,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl LookupArgs {
    pub async fn run(&self) -> Result<(), Exit> {
        to_exit(calls::lookup(&self.master.connect(None)?, &self.subject, self.output.json).await)
    }
}
