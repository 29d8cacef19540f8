//! `dulse get`: downloads needles to files or to stdout.
//!
//! A download goes to a temporary file in the same directory, which is renamed only once it is complete and verified.

use std::{
    fs::Permissions,
    io,
    os::{fd::AsFd, unix::fs::PermissionsExt},
    path::{Path, PathBuf},
};

use dulse_client::{error::ClientError, files::client::Client, retry::BACKOFF};
use dulse_shared::{disk, id::Fid, process::progress_bar::Bar};
use tempfile::NamedTempFile;
use tokio::io::{AsyncSeekExt, AsyncWrite};

use super::Outcome;

/// The mode of a new file, before the umask is applied.
const FILE_MODE: u32 = 0o666;

/// The arguments of `dulse get`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GetRequest {
    /// The fids to download.
    pub fids: Vec<Fid>,
    /// The file to write, or a directory that gets one file per fid. `-` means stdout.
    pub output: PathBuf,
}

/// Downloads needles sequentially, and stops at the first error.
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
        // Write directly to a device or pipe, because a rename would replace it.
        Ok(metadata) if !metadata.is_file() => {
            let file = std::fs::OpenOptions::new().write(true).open(output);
            let mut file = tokio::fs::File::from_std(file.map_err(failed)?);
            fetch(client, fid, &name, &mut file).await
        }
        _ => fetch_to_file(client, fid, output).await,
    }
}

/// Opens stdout as a file, to bypass its buffering: the downloaded chunks are already large.
fn stdout_as_file() -> Result<tokio::fs::File, ClientError> {
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    let file = descriptor.map(std::fs::File::from);
    file.map(tokio::fs::File::from_std)
        .map_err(|source| ClientError::Sink { name: "standard output".to_owned(), source })
}

/// Downloads to a temporary file and renames it. After a transient error, the download restarts from the beginning.
async fn fetch_to_file(client: &Client, fid: Fid, path: &Path) -> Result<(), ClientError> {
    let name = path.display().to_string();
    let failed = |source| ClientError::Sink { name: name.clone(), source };
    // Replace the target of a symlink, not the symlink itself.
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let staged = stage(&path).map_err(failed)?;
    let reopened = staged.reopen().map_err(failed)?;
    if let Ok(replaced) = std::fs::metadata(&path) {
        reopened.set_permissions(replaced.permissions()).map_err(failed)?;
    }
    let mut file = tokio::fs::File::from_std(reopened);
    let mut backoff = BACKOFF;
    while let Err(error) = fetch(client, fid, &name, &mut file).await {
        if !(error.is_passing() && backoff.pause().await) {
            return Err(error);
        }
        file.rewind().await.map_err(failed)?;
        file.set_len(0).await.map_err(failed)?;
    }
    file.sync_all().await.map_err(failed)?;
    let persisted = staged.persist(&path).map_err(|error| error.error);
    persisted.map_err(failed)?;
    disk::fsync_dir(disk::parent(&path)).map_err(failed)
}

/// Creates the temporary file in the directory of `path`, so that the rename is atomic.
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
