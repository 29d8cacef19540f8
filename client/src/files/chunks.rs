//! Chunked uploads and downloads of large files. Each chunk is a separate needle, and several are
//! transferred concurrently. The manifest is written last, so a partial upload is never visible.

use std::sync::atomic::{AtomicU64, Ordering};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{
    id::Fid,
    wire::{Chunk, ChunkList, chunk_mark::UploadId},
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    client::Client,
    download::Download,
    leftovers::{BRIEF_LIMIT, Written},
    parts::Parts,
    source::Source,
    upload::{MAX_UNCHUNKED_BYTES, Role, Stored, UploadOptions},
};
use crate::{error::ClientError, retry::BACKOFF};

/// The servers' size limit for a chunk manifest.
const MAX_LIST_BYTES: u64 = 1 << 20;
/// The maximum number of concurrent chunk requests.
const CONCURRENCY: usize = 4;

impl Client {
    /// Uploads a file of any size in chunks, and tries to delete what it has stored in vain.
    pub(super) async fn upload_in_chunks(
        &self,
        parts: Parts<'_>,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        let written = Written::new(self);
        let uploaded = self.upload_chunks(parts, options, &written).await;
        written.delete(uploaded.is_ok().then_some(BRIEF_LIMIT)).await;
        uploaded
    }

    async fn upload_chunks(
        &self,
        parts: Parts<'_>,
        options: &UploadOptions,
        written: &Written<'_>,
    ) -> Result<Stored, ClientError> {
        let sent = &AtomicU64::new(0);
        let silent = &UploadOptions::new(&options.assign);
        let role = Role::Chunk(UploadId::random());
        // An error of the source takes its turn behind the chunks in flight. A write that is
        // cancelled could arrive after the delete that is meant to remove it.
        let upload = move |part: Result<Source, ClientError>| async move {
            let part = part?;
            let fid = self.upload_noted(&part, silent, role, written).await?.fid;
            let sent = sent.fetch_add(part.len(), Ordering::Relaxed) + part.len();
            options.progress.iter().for_each(|progress| progress(sent));
            Ok::<_, ClientError>((fid, part.len()))
        };
        let mut uploads = parts.map(upload).buffered(CONCURRENCY).boxed();
        let mut chunks = Vec::new();
        let mut offset = 0;
        while let Some((fid, size)) = uploads.try_next().await? {
            chunks.push(Chunk { fid, offset, size });
            offset += size;
        }
        let fids = Vec::from_iter(chunks.iter().map(|chunk| chunk.fid));
        let list = ChunkList {
            name: Some(options.name.clone().unwrap_or_default()),
            mime: Some(options.mime.clone().unwrap_or_default()),
            size: offset,
            chunks: Some(chunks),
        };
        let list = serde_json::to_vec(&list).map_err(|error| ClientError::Source {
            name: "the list of chunks".to_owned(),
            source: error.into(),
        })?;
        let named = UploadOptions { progress: None, ..options.clone() };
        let uploaded = self.upload_noted(&list.into(), &named, Role::Manifest, written).await?;
        written.keep(fids.into_iter().chain([uploaded.fid]));
        Ok(Stored { size: offset, ..uploaded })
    }

    /// Downloads a chunked file with concurrent, verified and retried chunk requests. Returns
    /// `None` if the server must assemble the file instead, because other programs may write
    /// oversized chunks, or manifests that only the server can parse.
    pub(crate) async fn open_chunks(&self, fid: Fid) -> Result<Option<Download>, ClientError> {
        let list = match self.open(fid, "?cm=false").await?.into_bytes(MAX_LIST_BYTES).await {
            Err(ClientError::OverLimit { .. }) => return Ok(None),
            list => serde_json::from_slice::<ChunkList>(&list?).ok(),
        };
        let Some(mut list) = list.filter(|list| list.chunks.is_some()) else { return Ok(None) };
        let len = list.arrange();
        let chunks = list.chunks.unwrap_or_default();
        let are_short = chunks.iter().all(|chunk| chunk.size <= MAX_UNCHUNKED_BYTES);
        let Some(len) = len.filter(|_| are_short) else { return Ok(None) };
        let client = self.clone();
        let fetch = move |chunk| {
            let client = client.clone();
            async move { client.fetch_chunk(&chunk).await }
        };
        let data = Body::from_stream(stream::iter(chunks).map(fetch).buffered(CONCURRENCY));
        Ok(Some(Download::of_chunks(fid, len, data)))
    }

    async fn fetch_chunk(&self, chunk: &Chunk) -> Result<Bytes, ClientError> {
        let mut backoff = BACKOFF;
        loop {
            let fetched = async { self.open(chunk.fid, "").await?.into_bytes(chunk.size).await };
            match fetched.await {
                Ok(data) if data.len() as u64 == chunk.size => return Ok(data),
                Ok(_) => {
                    let reason =
                        "the chunk is shorter than its size in the chunk manifest".to_owned();
                    return Err(ClientError::unreadable(&chunk.fid.to_string(), reason));
                }
                Err(error) if error.is_passing() && backoff.pause().await => {}
                Err(error) => return Err(error),
            }
        }
    }
}
