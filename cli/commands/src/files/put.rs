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
use dulse_shared::{disk, eprintln, plural::counted, process::progress_bar::Bar};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{Outcome, say};

/// The maximum number of concurrent uploads. A small upload spends most of its time waiting for a
/// disk.
const CONCURRENCY: usize = 32;
/// The size up to which an upload is one needle. Its server may have stored it already, so it is
/// finished even after an interruption. The chunks of a larger one are deleted.
const FINISHED_BYTES: u64 = 32 << 20;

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
/// the others, but a closed stdout does. Once `interrupted`, it begins no further upload.
pub async fn put(
    client: &Client,
    request: &PutRequest,
    interrupted: &CancellationToken,
) -> Result<Outcome, ClientError> {
    let mut failed = Vec::new();
    let put =
        async |found: Found| (put_file(client, request, &found, interrupted).await, found.path);
    let files = request.files.iter().flat_map(|file| found(file, request.recursive));
    let files = files.take_while(|_| !interrupted.is_cancelled());
    let mut stored = pin!(stream::iter(files).map(put).buffer_unordered(CONCURRENCY));
    while let Some((stored, file)) = stored.next().await {
        match stored {
            Ok(Some(stored)) => print(&stored, &file, request.json)?,
            Ok(None) => {}
            Err(error) => {
                say::error(&error);
                failed.push(file.display().to_string());
            }
        }
    }
    if !failed.is_empty() && (request.files.len() > 1 || request.recursive) {
        eprintln!("failed to upload {}: {}", counted(failed.len(), "file"), failed.join(" "));
    }
    Ok(Outcome::of(failed.is_empty()))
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
    request: &PutRequest,
    Found { path: file, is_directory_link }: &Found,
    interrupted: &CancellationToken,
) -> Result<Option<Stored>, ClientError> {
    if *is_directory_link {
        let source =
            io::Error::other("links to directories are not followed: name it as an argument");
        return Err(ClientError::Source { name: file.display().to_string(), source });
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
        assign: request.assign.clone(),
        name: request.name.clone().or(own_name),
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
    path: Cow<'a, str>,
}

fn print(stored: &Stored, file: &Path, json: bool) -> Result<(), ClientError> {
    let path = file.to_string_lossy();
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
