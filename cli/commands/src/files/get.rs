//! `dulse get`: downloads needles to files or to stdout.
//!
//! A download goes to a temporary file in the same directory, which gets its name only once it is
//! complete, verified and durable. Many downloads share one sync.

use std::{
    fs::{File, Permissions},
    io::{self, Seek, Write},
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, parse_fid};
use dulse_client::{
    error::{ClientError, ErrorKind},
    files::{client::Client, download::Download},
    retry::BACKOFF,
};
use dulse_shared::{
    clock::Clock,
    disk::{self, PendingFile},
    id::Fid,
    platform,
    process::{Exit, Signals, one_line, progress_bar::Bar, raise_open_files},
};
use futures_util::{StreamExt, stream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::safe_stop::run_to_safe_stop;
use crate::{
    output::say::{self, CLOSED_PIPE},
    runtime::succeed_if,
};

/// The maximum number of concurrent downloads into a directory.
const CONCURRENCY: usize = 32;
/// The size above which downloads take turns. Each has several chunks in memory, and a progress bar.
const LARGE_BYTES: u64 = 4 << 20;
/// The number of files, their size, and the age from which downloads are synced and named.
const BATCH_FILES: usize = 1_000;
const BATCH_BYTES: u64 = 256 << 20;
const BATCH_AGE: Duration = Duration::from_secs(1);
/// The most files that are synced one by one, so that they do not wait for other programs' writes.
const MAX_SINGLE_SYNCS: usize = 16;

static LARGE_TURN: Semaphore = Semaphore::const_new(1);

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
    pub(crate) async fn run(&self, signals: Signals) -> Result<(), Exit> {
        let client = self.master.connect_for_files()?;
        if self.fids.len() > 1 && self.output != Path::new("-") && !self.output.is_dir() {
            let reason = "--output must be an existing directory when downloading several files";
            return Err(Exit::Usage(reason.to_owned()));
        }
        let get = async |interrupted: &_| {
            succeed_if(get(&client, self, interrupted).await.map_err(to_exit)?)
        };
        run_to_safe_stop(signals, get, "the last downloads were discarded").await
    }
}

fn to_exit(error: ClientError) -> Exit {
    match error {
        ClientError::Sink { source, .. } if source.kind() == io::ErrorKind::BrokenPipe => {
            CLOSED_PIPE
        }
        error => Exit::Failed(one_line(&error)),
    }
}

/// Downloads needles, and stops at the first error or once `interrupted`. The files before it are kept.
/// A needle that does not exist does not stop the downloads into a directory. Returns whether all
/// needles existed.
async fn get(
    client: &Client,
    args: &GetArgs,
    interrupted: &CancellationToken,
) -> Result<bool, ClientError> {
    let GetArgs { fids, output, .. } = args;
    let is_directory = output != Path::new("-") && output.is_dir();
    let fetch = async |fid: &Fid| {
        let file = if is_directory { output.join(fid.to_string()) } else { output.clone() };
        fetch_one(client, *fid, file).await
    };
    let concurrency = if is_directory { CONCURRENCY } else { 1 };
    let downloads = stream::iter(fids).map(fetch).buffered(concurrency);
    let mut downloads = pin!(downloads.take_until(interrupted.cancelled()));
    let mut is_complete = true;
    let batch_files = max_batch_files();
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    let mut batch_start = Clock::System.boot();
    while let Some(download) = downloads.next().await {
        match download {
            Ok(None) => {}
            Ok(Some(staged)) => {
                batch_bytes += staged.len;
                batch.push(staged);
            }
            Err(error) if is_directory && error.kind() == ErrorKind::NotFound => {
                say::error(&error);
                is_complete = false;
            }
            Err(error) => return commit(batch).and(Err(error)),
        }
        if batch.len() >= batch_files
            || batch_bytes >= BATCH_BYTES
            || Clock::System.since(batch_start) >= BATCH_AGE
        {
            commit(std::mem::take(&mut batch))?;
            batch_bytes = 0;
            batch_start = Clock::System.boot();
        }
    }
    commit(batch).map(|()| is_complete)
}

/// The number of files in a full batch. Each stays open, so they may take a quarter of the limit.
fn max_batch_files() -> usize {
    raise_open_files();
    let share = platform::max_open_files().and_then(|limit| usize::try_from(limit / 4).ok());
    share.map_or(BATCH_FILES, |share| share.min(BATCH_FILES))
}

/// A complete download in its temporary file.
struct Staged {
    temporary: PendingFile,
    path: PathBuf,
    len: u64,
}

/// Makes the downloads durable, and gives them their names.
fn commit(batch: Vec<Staged>) -> Result<(), ClientError> {
    let mut dirs: Vec<_> = batch.iter().map(|it| disk::parent(&it.path).to_owned()).collect();
    dirs.dedup();
    if platform::HAS_FILE_SYSTEM_SYNC && batch.len() > MAX_SINGLE_SYNCS {
        dirs.iter().try_for_each(|dir| platform::sync_file_system(dir).map_err(failed(dir)))?;
    } else {
        let sync = |staged: &Staged| staged.temporary.file.sync_all();
        batch.iter().try_for_each(|staged| sync(staged).map_err(failed(&staged.path)))?;
    }
    for Staged { temporary, path, .. } in batch {
        temporary.publish(&path).map_err(failed(&path))?;
    }
    dirs.iter().try_for_each(|dir| disk::fsync_dir(dir).map_err(failed(dir)))
}

fn failed(path: &Path) -> impl Fn(io::Error) -> ClientError + Copy {
    move |source| ClientError::Sink { name: path.display().to_string(), source }
}

/// Downloads a needle. `None` if it was written directly to stdout, a device or a pipe.
async fn fetch_one(
    client: &Client,
    fid: Fid,
    output: PathBuf,
) -> Result<Option<Staged>, ClientError> {
    if output == Path::new("-") {
        // A file bypasses the buffering of stdout: the downloaded chunks are already large.
        let stdout = say::stdout_file();
        return fetch_directly(client, fid, Path::new("standard output"), stdout)
            .await
            .map(|()| None);
    }
    let Ok(existing) = std::fs::metadata(&output) else {
        return stage(client, fid, output, None).await.map(Some);
    };
    if existing.is_file() {
        // Replace the target of a symlink, not the symlink itself.
        let path = std::fs::canonicalize(&output).unwrap_or(output);
        return stage(client, fid, path, Some(existing.permissions())).await.map(Some);
    }
    // A rename would replace a device or pipe.
    let file = File::options().write(true).open(&output);
    fetch_directly(client, fid, &output, file).await.map(|()| None)
}

async fn fetch_directly(
    client: &Client,
    fid: Fid,
    name: &Path,
    file: io::Result<File>,
) -> Result<(), ClientError> {
    let mut file = tokio::fs::File::from_std(file.map_err(failed(name))?);
    let name = name.display().to_string();
    let mut download = client.read(fid).await?;
    let bar = Bar::new(&name, download.size());
    let written = download.write_to(&name, &mut file, |done| bar.advance(done)).await;
    bar.clear();
    written.map(drop)
}

/// Downloads to a temporary file in the directory of `path`. After a transient error, the download
/// restarts from the beginning.
async fn stage(
    client: &Client,
    fid: Fid,
    path: PathBuf,
    permissions: Option<Permissions>,
) -> Result<Staged, ClientError> {
    let mut temporary = PendingFile::create(disk::parent(&path)).map_err(failed(&path))?;
    let file = &mut temporary.file;
    if let Some(permissions) = permissions {
        file.set_permissions(permissions).map_err(failed(&path))?;
    }
    let mut backoff = BACKOFF;
    loop {
        match fetch_to_file(client, fid, &path, file).await {
            Ok(len) => return Ok(Staged { temporary, path, len }),
            Err(error) if error.is_passing() && backoff.pause().await => {}
            Err(error) => return Err(error),
        }
        file.rewind().and_then(|()| file.set_len(0)).map_err(failed(&path))?;
    }
}

async fn fetch_to_file(
    client: &Client,
    fid: Fid,
    path: &Path,
    file: &mut File,
) -> Result<u64, ClientError> {
    let mut download = client.read(fid).await?;
    if download.size().is_none_or(|size| size <= LARGE_BYTES) {
        return write(download, path, file, |_| {}).await;
    }
    let _turn = match LARGE_TURN.try_acquire() {
        Ok(turn) => Ok(turn),
        Err(_) => {
            // The server would close a response that stalls for long.
            drop(download);
            let turn = LARGE_TURN.acquire().await;
            download = client.read(fid).await?;
            turn
        }
    };
    let bar = Bar::new(&path.display().to_string(), download.size());
    let written = write(download, path, file, |done| bar.advance(done)).await;
    bar.clear();
    written
}

/// Writes on this thread, because handing the data to another costs more than the page cache does.
async fn write(
    mut download: Download,
    path: &Path,
    file: &mut File,
    progress: impl Fn(u64),
) -> Result<u64, ClientError> {
    let mut written = 0;
    while let Some(chunk) = download.chunk().await? {
        file.write_all(&chunk).map_err(failed(path))?;
        written += chunk.len() as u64;
        progress(written);
    }
    Ok(written)
}
