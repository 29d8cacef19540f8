//! Downloads one volume, or its new records, from one server.
//!
//! A volume file only grows, or is replaced by a compacted one, so clients may write meanwhile.

use std::{
    io::{
        SeekFrom, {self},
    },
    path::Path,
    time::Duration,
};

use axum::body::Body;
use dulse_client::files::client::Client;
use dulse_shared::{
    disk::replace_file,
    id::VolumeId,
    net::{peer::PeerError, routes},
    process::progress_bar::Bar,
    wire::{
        Epoch, FileDigest,
        mirror::{RowsHeader, TailHeader, TailRequest, Tolerance},
        queries::{EpochQuery, RecordQuery},
    },
};
use dulse_volume::format::{OffsetWidth, vif};
use futures_util::TryStreamExt;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncSeekExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::io::StreamReader;

use super::{
    FileEntry, VolumeEntry,
    corrupt_records::{CorruptRecord, ServerRows},
    digest::{
        BUFFER_BYTES, {self},
    },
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
pub(crate) struct Download {
    body: Box<dyn AsyncRead + Send + Unpin>,
    /// The index rows that follow the records, if the server sends any.
    rows: Option<RowsHeader>,
}

/// The newest epoch that a server's replica has accepted.
pub(crate) async fn replica_epoch(
    client: &Client,
    cluster_url: &str,
    id: VolumeId,
) -> Result<Epoch, PeerError> {
    let route = routes::REPLICA_EPOCH.with(&EpochQuery { volume: id, to: None });
    client.peers().fetch(cluster_url, route, IDLE_LIMIT).await
}

impl Download {
    /// Requests a volume's new records or its whole file, and reads the response's header.
    pub(crate) async fn tail(
        client: &Client,
        cluster_url: &str,
        request: &TailRequest,
        tolerance: Tolerance,
    ) -> io::Result<(TailHeader, Self)> {
        let route = routes::REPLICA_TAIL.with(&tolerance);
        let body = client.peers().post_for_stream(cluster_url, route, request, IDLE_LIMIT).await;
        let body = body.map_err(io::Error::other)?;
        let (header, download) = Self::begin(body).await?;
        let header = serde_json::from_str(&header)?;
        let rows = if let TailHeader::Records { rows, .. } = header { rows } else { None };
        Ok((header, Self { rows, ..download }))
    }

    /// Requests an intact copy of a record from a replica that is in `epoch`. Without a timestamp,
    /// that is the needle's current version. Returns `None` if the replica has none.
    pub(crate) async fn record(
        client: &Client,
        cluster_url: &str,
        volume: VolumeId,
        epoch: Epoch,
        record: &CorruptRecord,
    ) -> Result<Option<Self>, PeerError> {
        let query = RecordQuery {
            ts: record.ts,
            ..RecordQuery::new(volume, epoch, record.key, record.len)
        };
        match client.peers().download(cluster_url, routes::REPLICA_RECORD.with(&query)).await {
            Err(PeerError::Refused { .. }) => Ok(None),
            body => body.map(|body| Some(Self::of(body))),
        }
    }

    fn of(body: Body) -> Self {
        let body = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
        Self { body: Box::new(body), rows: None }
    }

    async fn begin(body: Body) -> io::Result<(String, Self)> {
        let mut download = Self::of(body);
        let body = &mut download.body;
        let len = timeout(IDLE_LIMIT, body.read_u32()).await??.min(MAX_HEADER_BYTES);
        let mut header = String::new();
        timeout(IDLE_LIMIT, body.take(len.into()).read_to_string(&mut header)).await??;
        Ok((header, download))
    }

    pub(crate) fn has_rows(&self) -> bool {
        self.rows.is_some()
    }

    /// Reads the index rows that follow `record_bytes` of records, if the server sends any.
    pub(crate) async fn rows(&mut self, record_bytes: u64) -> io::Result<Option<ServerRows>> {
        let Some(RowsHeader { bytes: len, is_large }) = self.rows else { return Ok(None) };
        // A row is shorter than any record.
        let mut body = (&mut self.body).take(len.min(record_bytes));
        let mut bytes = Vec::new();
        while timeout(IDLE_LIMIT, body.read_buf(&mut bytes)).await?? > 0 {}
        if bytes.len() as u64 != len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(ServerRows { bytes, is_large }))
    }

    /// Writes the next `len` bytes at `offset` of a file, and syncs it.
    pub(crate) async fn write_at(&mut self, path: &Path, offset: u64, len: u64) -> io::Result<()> {
        let mut file = tokio::fs::File::options().write(true).open(path).await?;
        file.seek(SeekFrom::Start(offset)).await?;
        self.write_to(file, path, FileDigest::default(), len, drop).await.map(drop)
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
        let width = if is_large { OffsetWidth::Five } else { OffsetWidth::Four };
        let text = vif::encode_for_backup(width, header.file.deleted.floor);
        replace_file(&vif_path, text.as_bytes())?;
        Ok([dat, idx, digest::of_file(&vif_path)?].map(FileEntry::from))
    }

    /// Appends the next `len` bytes to a file with the digest `written`, and syncs it.
    pub(crate) async fn append_to(
        &mut self,
        path: &Path,
        written: FileDigest,
        len: u64,
        progress: impl Fn(u64),
    ) -> io::Result<FileDigest> {
        let file = tokio::fs::File::options().append(true).create(true).open(path).await?;
        self.write_to(file, path, written, len, progress).await
    }

    async fn write_to(
        &mut self,
        mut file: tokio::fs::File,
        path: &Path,
        mut written: FileDigest,
        len: u64,
        progress: impl Fn(u64),
    ) -> io::Result<FileDigest> {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut body = (&mut self.body).take(len);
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
