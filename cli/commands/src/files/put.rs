//! `dulse put`: uploads files, and prints the fid and URL of each.

use std::{
    fs::DirEntry,
    io::{self, Read},
    path::{Path, PathBuf},
    pin::pin,
};

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs, parse_ttl};
use dulse_client::{
    error::ClientError,
    files::{
        client::{AssignOptions, Client},
        source::Source,
        upload::{Stored, UploadOptions},
    },
};
use dulse_shared::{
    disk, eprintln,
    id::{Collection, ReplicaPlacement, Ttl},
    plural::counted,
    process::{Exit, Signals, progress_bar::Bar},
    shell::ShellCommand,
};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::safe_stop::run_to_safe_stop;
use crate::{
    output::{
        path_text,
        say::{self, PrintError},
    },
    runtime::succeed_if,
};

/// The maximum number of concurrent uploads. A small upload spends most of its time waiting for a
/// disk.
const CONCURRENCY: usize = 32;
/// The size up to which an upload is one needle. Its server may have stored it already, so it is
/// finished even after an interruption. The chunks of a larger one are deleted.
const FINISHED_BYTES: u64 = 32 << 20;

/// Upload files and print their fids.
///
/// In a printed path, a byte that is not UTF-8 appears as \xE9.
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
    pub(crate) async fn run(&self, signals: Signals) -> Result<(), Exit> {
        let client = self.master.connect_for_files()?;
        self.validate()?;
        let put = async |interrupted: &_| put(&client, self, interrupted).await;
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

    fn validate(&self) -> Result<(), Exit> {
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
        Ok(())
    }

    fn assign_options(&self) -> AssignOptions {
        AssignOptions {
            collection: self.collection.clone().unwrap_or_default(),
            replication: self.replication,
            ttl: self.ttl.unwrap_or(Ttl::NONE),
            ..AssignOptions::default()
        }
    }
}

/// Uploads the files concurrently, and prints each as it completes. A failed upload does not stop
/// the others, but a closed stdout does. Once `interrupted`, it begins no further upload.
async fn put(client: &Client, args: &PutArgs, interrupted: &CancellationToken) -> Result<(), Exit> {
    let mut failed = Vec::new();
    let put = async |found: Found| (put_file(client, args, &found, interrupted).await, found.path);
    let files = args.files.iter().flat_map(|file| found(file, args.recursive));
    let files = files.take_while(|_| !interrupted.is_cancelled());
    let mut stored = pin!(stream::iter(files).map(put).buffer_unordered(CONCURRENCY));
    while let Some((stored, file)) = stored.next().await {
        match stored {
            Ok(Some(stored)) => print(&stored, &file, args.output.json)?,
            Ok(None) => {}
            Err(error) => {
                say::error(&error);
                failed.push(path_text(&file));
            }
        }
    }
    if !failed.is_empty() && (args.files.len() > 1 || args.recursive) {
        eprintln!("failed to upload {}: {}", counted(failed.len(), "file"), failed.join(" "));
    }
    succeed_if(failed.is_empty())
}

struct Found {
    path: PathBuf,
    /// Whether it is a symlink to a directory, which is not followed because it may form a cycle.
    is_directory_link: bool,
}

/// Expands `path` to the files to upload: itself, or with `recursive` all files under it, sorted by
/// name. An unlistable directory is returned as is, and fails when it is opened.
fn found(path: &Path, recursive: bool) -> Vec<Found> {
    let entries =
        if recursive { std::fs::read_dir(path).and_then(Iterator::collect).ok() } else { None };
    let Some::<Vec<DirEntry>>(mut entries) = entries else {
        return vec![Found { path: path.to_owned(), is_directory_link: false }];
    };
    entries.sort_by_key(DirEntry::path);
    let expand = |entry: &DirEntry| {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_symlink()) && path.is_dir() {
            return vec![Found { path, is_directory_link: true }];
        }
        found(&path, recursive)
    };
    entries.iter().flat_map(expand).collect()
}

/// Uploads one file. `None` if it was given up at an interruption.
async fn put_file(
    client: &Client,
    args: &PutArgs,
    Found { path: file, is_directory_link }: &Found,
    interrupted: &CancellationToken,
) -> Result<Option<Stored>, ClientError> {
    if *is_directory_link {
        let source =
            io::Error::other("links to directories are not followed: name it as an argument");
        return Err(ClientError::Source { name: path_text(file), source });
    }
    let (source, own_name) = if file == Path::new("-") {
        let Some(source) = interrupted.run_until_cancelled(spool_stdin()).await else {
            return Ok(None);
        };
        (source?, None)
    } else {
        let name = file.file_name().map(|name| name.to_string_lossy().into_owned());
        (Source::open(file)?, name)
    };
    let bar = Bar::new(&file.display().to_string(), Some(source.len()));
    let options = UploadOptions {
        assign: args.assign_options(),
        name: args.name.clone().or(own_name),
        progress: bar.as_progress(),
        ..UploadOptions::default()
    };
    let upload = client.upload(&source, &options);
    let stored = if source.len() <= FINISHED_BYTES {
        Some(upload.await)
    } else {
        interrupted.run_until_cancelled(upload).await
    };
    bar.clear();
    stored.transpose()
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    stored: &'a Stored,
    /// The path as given, or as found under a directory.
    path: String,
}

fn print(stored: &Stored, file: &Path, json: bool) -> Result<(), PrintError> {
    let path = path_text(file);
    if json {
        say::json(&Line { stored, path })
    } else {
        say::columns(&[&stored.fid, &stored.url, &path])
    }
}

/// Copies stdin to a temporary file, because an upload needs the length in advance and rereads the
/// data on a retry.
async fn spool_stdin() -> Result<Source, ClientError> {
    let spooled = tokio::task::spawn_blocking(|| spool(io::stdin().lock()));
    let spooled = spooled.await.map_err(io::Error::from).flatten();
    let (file, len) = spooled
        .map_err(|source| ClientError::Source { name: "standard input".to_owned(), source })?;
    Ok(Source::from_file(file, len, "standard input"))
}

fn spool(mut input: impl Read) -> io::Result<(std::fs::File, u64)> {
    let mut file = disk::temporary_file(&std::env::temp_dir())?;
    let len = io::copy(&mut input, &mut file)?;
    Ok((file, len))
}
