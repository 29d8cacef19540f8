//! Downloads one volume, or its new records, from one server.
//!
//! A volume file only grows, or is replaced by a compacted one, so clients may write meanwhile.

use std::{io, path::Path, time::Duration};

use axum::{
    body::Body,
    http::{Request, header::CONTENT_TYPE},
};
use dulse_client_core::{files::client::Client, progress_bar::Bar};
use dulse_shared::{
    disk::replace_file,
    id::VolumeId,
    net::peer::PeerError,
    wire::{
        Code, FileDigest,
        mirror::{TailHeader, TailRequest},
        route,
    },
};
use futures_util::TryStreamExt;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::io::StreamReader;

use super::{
    FileEntry, VolumeEntry,
    digest::{self, BUFFER_BYTES},
    files::at,
    snapshot_header::SnapshotHeader,
};

/// How long the server may send nothing before a download fails.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// The number of bytes after which a download is synced. A single sync of a whole volume on a slow
/// disk would look like a hang.
const SYNC_INTERVAL_BYTES: u64 = 256 << 20;
/// The maximum size of a response's JSON header. A header with the longest history of epochs is 40
/// KB.
const MAX_HEADER_BYTES: u32 = 1 << 20;

/// The rest of a download's response body, after its header has been read.
pub(crate) struct Download(Box<dyn AsyncRead + Send + Unpin>);

impl Download {
    /// Requests a volume's new records or its whole file, and reads the response's header. Returns
    /// `None` if the server's version lacks the route.
    pub(crate) async fn tail(
        client: &Client,
        cluster_url: &str,
        request: &TailRequest,
    ) -> io::Result<Option<(TailHeader, Self)>> {
        let post = Request::post(route::REPLICA_TAIL).header(CONTENT_TYPE, "application/json");
        let post = post.body(serde_json::to_vec(request)?.into());
        let body = match client.peers().send(cluster_url, post, IDLE_LIMIT).await {
            Err(PeerError::Refused { status: 404, code, .. })
                if code != Some(Code::VolumeNotFound) =>
            {
                return Ok(None);
            }
            response => response.map_err(io::Error::other)?.into_body(),
        };
        let (header, download) = Self::begin(body).await?;
        Ok(Some((serde_json::from_str(&header)?, download)))
    }

    /// Requests a whole volume, by a route that servers of all versions have. Returns the snapshot
    /// header and the rest of the download.
    pub(crate) async fn snapshot(
        client: &Client,
        cluster_url: &str,
        id: VolumeId,
    ) -> io::Result<(String, Self)> {
        let body =
            client.peers().download(cluster_url, &format!("/replica/file?volume={id}")).await;
        Self::begin(body.map_err(io::Error::other)?).await
    }

    async fn begin(body: Body) -> io::Result<(String, Self)> {
        let mut body = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
        let len = timeout(IDLE_LIMIT, body.read_u32()).await??.min(MAX_HEADER_BYTES);
        let mut header = String::new();
        timeout(IDLE_LIMIT, (&mut body).take(len.into()).read_to_string(&mut header)).await??;
        Ok((header, Self(Box::new(body))))
    }

    /// Writes and syncs a whole volume's files in an empty directory.
    pub(crate) async fn save(
        mut self,
        header: &SnapshotHeader,
        volume: &VolumeEntry,
        dir: &Path,
    ) -> io::Result<[FileEntry; 3]> {
        let SnapshotHeader { dat_len, idx_len, is_large, .. } = *header;
        let [dat_path, idx_path, vif_path] = volume.paths(dir);
        let empty = FileDigest::default();
        let bar = Bar::new(&format!("volume {}", volume.id), Some(dat_len));
        let dat = self.append_to(&dat_path, empty, dat_len, |bytes| bar.advance(bytes)).await;
        bar.clear();
        let dat = dat?;
        let idx = self.append_to(&idx_path, empty, idx_len, drop).await?;
        // The `.vif` file records the offset width, which the index alone does not reveal while
        // records are being written.
        let width = if is_large { 5 } else { 4 };
        replace_file(&vif_path, format!("{{\"bytesOffset\": {width}}}\n").as_bytes())?;
        Ok([dat, idx, digest::of_file(&vif_path)?].map(FileEntry::from))
    }

    /// Appends the next `len` bytes to a file with the digest `written`, and syncs it.
    pub(crate) async fn append_to(
        &mut self,
        path: &Path,
        mut written: FileDigest,
        len: u64,
        progress: impl Fn(u64),
    ) -> io::Result<FileDigest> {
        let mut file = tokio::fs::File::options().append(true).create(true).open(path).await?;
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut body = (&mut self.0).take(len);
        let mut synced_bytes = written.bytes;
        let received = async {
            while body.limit() > 0 {
                let read = timeout(IDLE_LIMIT, body.read(&mut buffer)).await??;
                if read == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                file.write_all(&buffer[..read]).await.map_err(at(path))?;
                digest::append(&mut written, &buffer[..read]);
                progress(written.bytes);
                if written.bytes - synced_bytes >= SYNC_INTERVAL_BYTES {
                    file.flush().await.map_err(at(path))?;
                    file.sync_data().await.map_err(at(path))?;
                    synced_bytes = written.bytes;
                }
            }
            Ok(())
        };
        let received: io::Result<()> = received.await;
        // Flush even after a failure, because the last write must finish before the file is
        // truncated.
        file.flush().await.map_err(at(path))?;
        received?;
        file.sync_all().await.map_err(at(path))?;
        Ok(written)
    }
}
