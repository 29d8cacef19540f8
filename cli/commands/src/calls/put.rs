//! `dulse put`: uploads files, and prints the fid and URL of each.

use std::{
    borrow::Cow,
    fs::DirEntry,
    io::{self, Read},
    path::{Path, PathBuf},
    pin::pin,
};

use dulse_client::{
    error::ClientError,
    files::{
        client::{AssignOptions, Client},
        source::Source,
        upload::{Stored, UploadOptions},
    },
};
use dulse_shared::process::progress_bar::Bar;
use futures_util::{StreamExt, stream};
use serde::Serialize;

use super::{Outcome, say};

/// The maximum number of concurrent uploads. A small upload spends most of its time waiting for a
/// disk.
const CONCURRENCY: usize = 32;

/// The arguments of `dulse put`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PutRequest {
    /// The files to upload; `-` means standard input.
    pub files: Vec<PathBuf>,
    /// Whether to upload the contents of directories recursively.
    pub recursive: bool,
    /// The file name to store, instead of each file's own name.
    pub name: Option<String>,
    /// The collection, replication and TTL.
    pub assign: AssignOptions,
    /// Whether to print JSON lines instead of columns.
    pub json: bool,
}

/// Uploads the files concurrently, and prints each as it completes. A failed upload does not stop
/// the others, but a closed stdout does.
pub async fn put(client: &Client, request: &PutRequest) -> Result<Outcome, ClientError> {
    let mut failed = Vec::new();
    let put = async |file: PathBuf| (put_file(client, request, &file).await, file);
    let files = request.files.iter().flat_map(|file| found(file, request.recursive));
    let mut stored = pin!(stream::iter(files).map(put).buffer_unordered(CONCURRENCY));
    while let Some((stored, file)) = stored.next().await {
        match stored {
            Ok(stored) => print(&stored, &file, request.json)?,
            Err(error) => {
                say::error(&error);
                failed.push(file.display().to_string());
            }
        }
    }
    if !failed.is_empty() && (request.files.len() > 1 || request.recursive) {
        eprintln!("failed to upload: {}", failed.join(" "));
    }
    Ok(Outcome::of(failed.is_empty()))
}

/// Expands `path` to the files to upload: itself, or with `recursive` all files under it, sorted by
/// name. An unlistable directory is returned as is, and fails when it is opened. Symlinks to
/// directories are skipped, because they may form a cycle.
fn found(path: &Path, recursive: bool) -> Vec<PathBuf> {
    let entries =
        if recursive { std::fs::read_dir(path).and_then(Iterator::collect).ok() } else { None };
    let Some::<Vec<DirEntry>>(mut entries) = entries else { return vec![path.to_owned()] };
    let is_link = |entry: &DirEntry| entry.file_type().is_ok_and(|kind| kind.is_symlink());
    entries.retain(|entry| !is_link(entry) || !entry.path().is_dir());
    entries.sort_by_key(DirEntry::path);
    entries.iter().flat_map(|entry| found(&entry.path(), recursive)).collect()
}

async fn put_file(
    client: &Client,
    request: &PutRequest,
    file: &Path,
) -> Result<Stored, ClientError> {
    let (source, own_name) = if file == Path::new("-") {
        (spool_stdin().await?, None)
    } else {
        let name = file.file_name().map(|name| name.to_string_lossy().into_owned());
        (Source::open(file)?, name)
    };
    let bar = Bar::new(&file.display().to_string(), Some(source.len()));
    let options = UploadOptions {
        assign: request.assign.clone(),
        name: request.name.clone().or(own_name),
        progress: bar.as_progress(),
        ..UploadOptions::default()
    };
    let stored = client.upload(&source, &options).await;
    bar.clear();
    stored
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    stored: &'a Stored,
    /// The path as given, or as found under a directory.
    path: Cow<'a, str>,
}

fn print(stored: &Stored, file: &Path, json: bool) -> Result<(), ClientError> {
    let text = format!("{}\t{}\t{}", stored.fid, stored.url, file.display());
    say::result(json, &Line { stored, path: file.to_string_lossy() }, &text)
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
    let mut file = tempfile::tempfile()?;
    let len = io::copy(&mut input, &mut file)?;
    Ok((file, len))
}
