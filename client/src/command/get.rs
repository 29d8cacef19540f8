//! `dulse get`: fetch a needle into a file or to stdout.
//!
//! A file appears under its name when it is whole and verified, never before: it is written beside
//! it and renamed.

use std::{
    fs::Permissions,
    io,
    os::{fd::AsFd, unix::fs::PermissionsExt},
    path::{Path, PathBuf},
};

use dulse_shared::{disk, id::Fid};
use tempfile::NamedTempFile;
use tokio::io::{AsyncSeekExt, AsyncWrite};

use super::Outcome;
use crate::{error::ClientError, files::client::Client, progress_bar::Bar, retry::Backoff};

/// What a new file may be used for, before the umask has its say.
const FILE_MODE: u32 = 0o666;

/// What to fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GetRequest {
    /// The needles.
    pub fids: Vec<Fid>,
    /// The file to write, or a directory for one file each; `-` is stdout.
    pub output: PathBuf,
}

/// Fetches needles one after the other.
pub async fn get(client: &Client, request: &GetRequest) -> Result<Outcome, ClientError> {
    for fid in &request.fids {
        let output = &request.output;
        let file = if output.is_dir() { output.join(fid.to_string()) } else { output.clone() };
        fetch_one(client, *fid, &file).await?;
    }
    Ok(Outcome::Done)
}

async fn fetch_one(client: &Client, fid: Fid, output: &Path) -> Result<(), ClientError> {
    if output == Path::new("-") {
        return fetch(client, fid, "standard output", &mut stdout_as_file()?).await;
    }
    let name = output.display().to_string();
    let failed = |source| ClientError::Sink { name: name.clone(), source };
    match std::fs::metadata(output) {
        // A device or pipe is written to; a rename would replace it.
        Ok(metadata) if !metadata.is_file() => {
            let file = std::fs::OpenOptions::new().write(true).open(output);
            let mut file = tokio::fs::File::from_std(file.map_err(failed)?);
            fetch(client, fid, &name, &mut file).await
        }
        _ => fetch_to_file(client, fid, output).await,
    }
}

/// Standard output without a buffer of its own: chunks are large.
fn stdout_as_file() -> Result<tokio::fs::File, ClientError> {
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    let file = descriptor.map(std::fs::File::from);
    file.map(tokio::fs::File::from_std)
        .map_err(|source| ClientError::Sink { name: "standard output".to_owned(), source })
}

/// Writes beside `path` and renames. A transfer that breaks off starts again, a few times.
async fn fetch_to_file(client: &Client, fid: Fid, path: &Path) -> Result<(), ClientError> {
    let name = path.display().to_string();
    let failed = |source| ClientError::Sink { name: name.clone(), source };
    // What a link points to is replaced, not the link.
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let staged = stage(&path).map_err(failed)?;
    let reopened = staged.reopen().map_err(failed)?;
    if let Ok(replaced) = std::fs::metadata(&path) {
        reopened.set_permissions(replaced.permissions()).map_err(failed)?;
    }
    let mut file = tokio::fs::File::from_std(reopened);
    let mut backoff = Backoff::default();
    while let Err(error) = fetch(client, fid, &name, &mut file).await {
        let pause = backoff.next_pause(rand::random());
        let Some(pause) = pause.filter(|_| error.is_passing()) else {
            return Err(error);
        };
        tokio::time::sleep(pause).await;
        file.rewind().await.map_err(failed)?;
        file.set_len(0).await.map_err(failed)?;
    }
    file.sync_all().await.map_err(failed)?;
    let persisted = staged.persist(&path).map_err(|error| error.error);
    persisted.map_err(failed)?;
    disk::fsync_dir(disk::parent(&path)).map_err(failed)
}

/// A file beside `path` that is to take its name once it is whole.
fn stage(path: &Path) -> io::Result<NamedTempFile> {
    tempfile::Builder::new()
        .prefix(".dulse-part-")
        .permissions(Permissions::from_mode(FILE_MODE))
        .tempfile_in(disk::parent(path))
}

async fn fetch(
    client: &Client,
    fid: Fid,
    name: &str,
    writer: &mut (impl AsyncWrite + Unpin),
) -> Result<(), ClientError> {
    let mut download = client.read(fid).await?;
    let bar = Bar::new(name, download.size());
    let written = download.write_to(name, writer, |done| bar.advance(done)).await;
    bar.clear();
    written.map(drop)
}
