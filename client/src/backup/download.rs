//! Downloads a snapshot of one volume from one server.
//!
//! A volume file only grows, or is replaced by a compacted one, so clients may write meanwhile.

use std::{io, path::Path, time::Duration};

use dulse_shared::{id::VolumeId, wire::FileDigest};
use futures_util::TryStreamExt;
use serde::Deserialize;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::io::StreamReader;

use super::{
    FileEntry, VolumeEntry,
    digest::{self, BUFFER_BYTES},
    directory::write_atomically,
};
use crate::{client::Client, command::Bar};

/// A server that sends nothing for this long is given up.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// A header with the longest history of epochs has 40 KB.
const MAX_HEADER_BYTES: u32 = 1 << 20;

#[derive(Deserialize)]
pub(super) struct SnapshotHeader {
    pub(super) dat_len: u64,
    pub(super) idx_len: u64,
    is_large: bool,
}

/// A snapshot of which only the header was read.
pub(super) struct SnapshotDownload {
    pub(super) header: String,
    body: Box<dyn AsyncRead + Send + Unpin>,
}

impl SnapshotDownload {
    pub(super) async fn open(client: &Client, cluster_url: &str, id: VolumeId) -> io::Result<Self> {
        let body =
            client.peers().download(cluster_url, &format!("/replica/file?volume={id}")).await;
        let chunks = body.map_err(io::Error::other)?.into_data_stream();
        let mut body = StreamReader::new(chunks.map_err(io::Error::other));
        let len = timeout(IDLE_LIMIT, body.read_u32()).await??.min(MAX_HEADER_BYTES);
        let mut header = String::new();
        timeout(IDLE_LIMIT, (&mut body).take(len.into()).read_to_string(&mut header)).await??;
        Ok(Self { header, body: Box::new(body) })
    }

    /// Writes and syncs the volume's files in a directory.
    pub(super) async fn save(
        mut self,
        volume: &VolumeEntry,
        dir: &Path,
    ) -> io::Result<VolumeEntry> {
        let SnapshotHeader { dat_len, idx_len, is_large } = serde_json::from_str(&self.header)?;
        let [dat_path, idx_path, vif_path] = volume.paths(dir);
        let bar = Bar::new(&format!("volume {}", volume.id), Some(dat_len));
        let dat = self.receive(&dat_path, dat_len, |bytes| bar.advance(bytes)).await;
        bar.clear();
        let (dat, idx) = (dat?, self.receive(&idx_path, idx_len, drop).await?);
        // The index alone does not tell the width of its offsets while records are being written.
        let width = if is_large { 5 } else { 4 };
        write_atomically(&vif_path, format!("{{\"bytesOffset\": {width}}}\n").as_bytes())?;
        let files = [dat, idx, digest::of_file(&vif_path)?].map(FileEntry::from);
        Ok(VolumeEntry { snapshot: Some(self.header), files, ..volume.clone() })
    }

    async fn receive(
        &mut self,
        path: &Path,
        len: u64,
        progress: impl Fn(u64),
    ) -> io::Result<FileDigest> {
        let mut file = tokio::fs::File::create(path).await?;
        let (mut buffer, mut written) = (vec![0; BUFFER_BYTES], FileDigest::default());
        let mut body = (&mut self.body).take(len);
        while written.bytes < len {
            let read = timeout(IDLE_LIMIT, body.read(&mut buffer)).await??;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            file.write_all(&buffer[..read]).await?;
            digest::append(&mut written, &buffer[..read]);
            progress(written.bytes);
        }
        // Only a flush reports that the last write failed.
        file.flush().await?;
        file.sync_all().await?;
        Ok(written)
    }
}
