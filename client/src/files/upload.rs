//! Uploads a needle: assigns a fid, sends a PUT, and retries with a new fid after a transient error.
//!
//! A new fid for each attempt makes retries safe: a failed attempt may have been stored, but its
//! fid is never returned as the result. The server's checksum is compared with that of the source.

use std::{collections::BTreeMap, error::Error, fmt, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{Request, header, request::Builder},
};
use bytes::Bytes;
use dulse_shared::{
    form::disposition,
    id::Fid,
    net::{
        gateway::TRUSTED_PREFIX,
        peer::{CallError, PeerClient, PeerError},
        public_url::direct_address,
        token::bearer,
    },
    wire::{AssignResponse, Code, chunk_mark::UploadId},
};
use futures_util::{Stream, StreamExt, stream};
use serde::Serialize;

use super::{
    client::{AssignOptions, Client},
    download::checksum,
    leftovers::{BRIEF_LIMIT, Written},
    needle_info::METADATA_PREFIX,
    parts::{PartReader, split},
    source::{AttemptState, Progress, Source},
};
use crate::{error::ClientError, retry::BACKOFF};

/// The lowest assumed rate, in bytes per second, at which a buffering proxy forwards an upload.
const SLOWEST_LINK: u64 = 128 << 10;

/// The largest file that is uploaded as a single needle. Larger files are chunked, which allows
/// concurrent transfers and cheaper range reads.
pub(crate) const MAX_UNCHUNKED_BYTES: u64 = 32 << 20;

/// The servers' size limit for a needle.
const MAX_NEEDLE_BYTES: u64 = 256 << 20;

/// The placement, metadata and progress callback of an upload.
#[derive(Clone, Default)]
pub struct UploadOptions {
    /// The collection, replication and TTL.
    pub assign: AssignOptions,
    /// The file name. It determines the content type of reads, unless `mime` is set.
    pub name: Option<String>,
    /// The content type to store with the file.
    pub mime: Option<String>,
    /// Custom metadata. Names are those of HTTP headers, and their case is not kept.
    pub metadata: BTreeMap<String, String>,
    /// The progress callback.
    pub progress: Option<Progress>,
}

impl UploadOptions {
    /// Creates options without metadata or a progress callback, as used for a chunk.
    pub(crate) fn new(assign: &AssignOptions) -> Self {
        Self { assign: assign.clone(), ..Self::default() }
    }

    /// Adds the headers that give the file's name, type and metadata.
    pub(super) fn describe(&self, mut request: Builder) -> Builder {
        if let Some(mime) = &self.mime {
            request = request.header(header::CONTENT_TYPE, mime.as_bytes());
        }
        if let Some(name) = &self.name {
            request = request
                .header(header::CONTENT_DISPOSITION, disposition("attachment", name.as_bytes()));
        }
        for (name, value) in &self.metadata {
            request = request.header(format!("{METADATA_PREFIX}{name}"), value.as_bytes());
        }
        request
    }
}

impl fmt::Debug for UploadOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UploadOptions")
            .field("assign", &self.assign)
            .field("name", &self.name)
            .field("mime", &self.mime)
            .field("metadata", &self.metadata)
            .finish_non_exhaustive()
    }
}

/// The result of an upload that is durably stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Stored {
    /// The fid for later reads and deletes.
    pub fid: Fid,
    /// The file's current URL, which changes if the volume moves.
    pub url: String,
    /// The stored file name; empty if there is none.
    pub name: String,
    /// The file's length in bytes.
    pub size: u64,
    /// The CRC-32C of the stored bytes, as 8 hex digits.
    #[serde(rename = "eTag")]
    pub etag: String,
}

/// What a needle is to its file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Whole,
    Chunk(UploadId),
    Manifest,
}

/// What one attempt sends.
#[derive(Clone, Copy)]
struct NeedleUpload<'a> {
    fid: Fid,
    /// The write token, or an empty text.
    token: &'a str,
    source: &'a Source,
    options: &'a UploadOptions,
}

impl Client {
    /// Uploads data under a new fid, and retries transient errors with another. A large file is
    /// stored in chunks, but is read and deleted through its one fid.
    ///
    /// Fails with [`ClientError::Source`], a non-retryable server error, or the last error once retries are exhausted.
    pub async fn upload(
        &self,
        source: &Source,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        if source.len() > MAX_UNCHUNKED_BYTES {
            if self.may_store_manifest(options).await? {
                return self.upload_in_chunks(split(source), options).await;
            }
            if source.len() > MAX_NEEDLE_BYTES {
                return self.submit(split(source), Some(source.len()), options).await;
            }
        }
        let written = Written::new(self);
        let uploaded = self.upload_noted(source, options, Role::Whole, &written).await;
        uploaded.iter().for_each(|stored| written.forget(stored.fid));
        written.delete(Some(BRIEF_LIMIT)).await;
        uploaded
    }

    /// Uploads a stream of unknown length, of up to 40,000 MiB, and retries like [`Client::upload`].
    /// About 20 MiB of it are in memory at a time. A TTL counts from the start of the upload.
    ///
    /// If the stream yields an error, the upload fails with [`ClientError::Source`], and what was
    /// stored is deleted.
    pub async fn upload_stream<B, E>(
        &self,
        data: impl Stream<Item = Result<B, E>> + Send,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError>
    where
        B: Into<Bytes>,
        E: Into<Box<dyn Error + Send + Sync>>,
    {
        let mut reader = PartReader::new(data);
        let first = reader.next_part().await?.unwrap_or_else(|| Source::from(""));
        if reader.has_ended() {
            return self.upload(&first, options).await;
        }
        let parts = stream::iter([Ok(first)]).chain(reader.into_parts());
        if self.may_store_manifest(options).await? {
            self.upload_in_chunks(parts.boxed(), options).await
        } else {
            self.submit(parts.boxed(), None, options).await
        }
    }

    /// An untrusted client could store chunks, but neither list nor delete them.
    async fn may_store_manifest(&self, options: &UploadOptions) -> Result<bool, ClientError> {
        match self.assign_for(&options.assign, "cm=true").await {
            Err(error) if error.code() == Some(Code::Untrusted) => Ok(false),
            assigned => assigned.map(|_| true),
        }
    }

    /// Stores the source as one needle, never in chunks, and retries like [`Client::upload`].
    ///
    /// `on_assign` gets each fid before it is written. An attempt that fails or is dropped may still have
    /// stored its needle.
    pub async fn upload_tracked(
        &self,
        source: &Source,
        options: &UploadOptions,
        on_assign: impl Fn(Fid),
    ) -> Result<Stored, ClientError> {
        self.upload_needle(source, options, Role::Whole, on_assign, |_| {}).await
    }

    /// Uploads one needle. `written` gets the fid of every attempt that may have stored it, including the
    /// last.
    pub(super) async fn upload_noted(
        &self,
        source: &Source,
        options: &UploadOptions,
        role: Role,
        written: &Written<'_>,
    ) -> Result<Stored, ClientError> {
        let note = |fid| written.note(fid, role == Role::Manifest);
        self.upload_needle(source, options, role, note, |fid| written.forget(fid)).await
    }

    /// `note` is called with each fid before it is written, and `forget` if that has certainly stored
    /// nothing.
    async fn upload_needle(
        &self,
        source: &Source,
        options: &UploadOptions,
        role: Role,
        note: impl Fn(Fid),
        forget: impl Fn(Fid),
    ) -> Result<Stored, ClientError> {
        let assign = AssignOptions { data_bytes: Some(source.len()), ..options.assign.clone() };
        let (of_assign, of_put) = match role {
            Role::Whole => ("", String::new()),
            Role::Chunk(upload) => ("", upload.parameter()),
            Role::Manifest => ("cm=true", "cm=true".to_owned()),
        };
        let mut backoff = BACKOFF;
        loop {
            let assigned = self.assign_for(&assign, of_assign).await?;
            note(assigned.fid);
            let stored = self.put(&assigned, &of_put, source, options).await;
            if stored.as_ref().is_err_and(|error| !error.may_have_written()) {
                forget(assigned.fid);
            }
            match stored {
                Err(error) if error.needs_new_fid() && backoff.pause().await => {}
                stored => return stored,
            }
        }
    }

    /// Makes one attempt to upload `source` under the assigned fid.
    async fn put(
        &self,
        assigned: &AssignResponse,
        query: &str,
        source: &Source,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        let AssignResponse { fid, url, public_url, auth, .. } = assigned;
        let path = &format!("/{fid}?{query}");
        let upload = NeedleUpload { fid: *fid, token: auth, source, options };
        let server = direct_address(url, public_url);
        let sent = self.send_needle(self.http(), server, path, upload).await;
        let through_master = |master: String| async move {
            self.send_needle(self.peers(), &master, &format!("{TRUSTED_PREFIX}{path}"), upload)
                .await
        };
        let etag = self.or_on_cluster_port(sent, through_master).await?;
        let name = options.name.clone().unwrap_or_default();
        Ok(Stored { fid: *fid, url: self.url_of(public_url, *fid), name, size: source.len(), etag })
    }

    /// Sends a needle to `path` at `server`, and returns its verified ETag.
    async fn send_needle(
        &self,
        http: &PeerClient,
        server: &str,
        path: &str,
        NeedleUpload { fid, token, source, options }: NeedleUpload<'_>,
    ) -> Result<String, ClientError> {
        let attempt_state = Arc::new(AttemptState::new(options.progress.clone()));
        let limit =
            self.timeouts.upload.saturating_add(Duration::from_secs(source.len() / SLOWEST_LINK));
        let mut request = Request::put(path).header(header::CONTENT_LENGTH, source.len());
        if let Some((name, value)) = bearer(token) {
            request = request.header(name, value);
        }
        let request = options.describe(request);
        let request = request.body(Body::from_stream(source.stream(attempt_state.clone())));
        let response = tokio::select! {
            response = http.send(server, request, Duration::MAX) => response,
            () = attempt_state.stalled(limit) => {
                Err(PeerError::Unreachable { url: server.to_owned(), source: CallError::Slow(limit) })
            }
        };
        if let Some(reason) = attempt_state.failure() {
            return Err(source.failed(reason));
        }
        let Some((etag, arrived)) = checksum(response?.headers()) else {
            return Err(ClientError::unreadable(
                &http.url(server, path),
                "no checksum in the ETag header".to_owned(),
            ));
        };
        // The ETag is the checksum of what the server stored, so a mismatch means corruption in transit.
        if arrived != attempt_state.crc() {
            return Err(ClientError::Damaged { fid, stored: attempt_state.crc(), arrived });
        }
        Ok(etag)
    }
}
