//! Writing a needle: assign, PUT, and another fid when that one cannot be written.
//!
//! A fresh fid for each attempt is what makes repeating safe: whatever became of the attempt
//! before, nobody was told its fid. What the server says it stored is compared with what was read.

use std::{fmt, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{Request, header},
};
use dulse_shared::{
    id::Fid,
    net::{
        peer::{CallError, PeerError},
        token::bearer,
    },
    wire::AssignResponse,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use super::{
    client::{AssignOptions, Client},
    download::checksum,
    source::{Source, Tally},
};
use crate::{error::ClientError, retry::Backoff};

/// A server may keep an upload waiting for a minute before it says that it is overloaded.
const UPLOAD_BASE_LIMIT: Duration = Duration::from_secs(90);
/// The bytes a second at which a proxy that has buffered an upload passes it on, at least.
const SLOWEST_LINK: u64 = 128 << 10;

/// A longer file is stored in chunks: they go several at a time, and a part of it is read without the rest.
pub(crate) const WHOLE_BYTES: u64 = 32 << 20;

/// Called with the bytes sent so far; starts again from 0 when an upload is repeated.
pub type Progress = Arc<dyn Fn(u64) + Send + Sync>;

/// What to store with the bytes.
#[derive(Clone, Default)]
pub struct UploadOptions {
    /// Where it may go.
    pub assign: AssignOptions,
    /// A file name; decides the content type on reading, unless `mime` does.
    pub name: Option<String>,
    /// A content type.
    pub mime: Option<String>,
    /// Who wants to know how far it got.
    pub progress: Option<Progress>,
}

impl UploadOptions {
    /// Bytes without a name.
    pub(crate) fn new(assign: &AssignOptions) -> Self {
        Self { assign: assign.clone(), ..Self::default() }
    }
}

impl fmt::Debug for UploadOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UploadOptions")
            .field("assign", &self.assign)
            .field("name", &self.name)
            .field("mime", &self.mime)
            .finish_non_exhaustive()
    }
}

/// A needle that is stored, durably.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Stored {
    /// What to ask for.
    pub fid: Fid,
    /// Where it can be fetched now.
    pub url: String,
    /// The name stored with it; empty if it has none.
    pub name: String,
    /// Its length in bytes.
    pub size: u64,
    /// CRC-32C of its bytes, 8 hex digits.
    #[serde(rename = "eTag")]
    pub etag: String,
}

impl Client {
    /// Stores bytes under a new fid. Servers that fail or refuse for the moment are passed over
    /// with another fid, a few times. A long file is stored in chunks, and read and deleted as one.
    ///
    /// Errors: [`ClientError::Source`], what the servers refuse for good, and the last failure when
    /// attempts are used up.
    pub async fn upload(
        &self,
        source: &Source,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        if source.len() > WHOLE_BYTES {
            return self.upload_in_chunks(source, options).await;
        }
        self.upload_whole(source, options, "", |_| {}).await
    }

    /// Stores one needle with this query; `note` hears each fid that is tried.
    pub(crate) async fn upload_whole(
        &self,
        source: &Source,
        options: &UploadOptions,
        query: &str,
        note: impl Fn(Fid),
    ) -> Result<Stored, ClientError> {
        let assign = AssignOptions { data_bytes: Some(source.len()), ..options.assign.clone() };
        let mut backoff = Backoff::default();
        loop {
            let assigned = self.assign_for(&assign, query).await?;
            note(assigned.fid);
            let error = match self.put(&assigned, query, source, options).await {
                Ok(stored) => return Ok(stored),
                Err(error) => error,
            };
            let pause = backoff.next_pause(rand::random());
            let Some(pause) = pause.filter(|_| error.calls_for_another_fid()) else {
                return Err(error);
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// One PUT of a fid that was assigned.
    async fn put(
        &self,
        assigned: &AssignResponse,
        query: &str,
        source: &Source,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        let AssignResponse { fid, public_url: server, auth, .. } = assigned;
        let tally = Arc::new(Tally::new(options.progress.clone()));
        let limit = UPLOAD_BASE_LIMIT + Duration::from_secs(source.len() / SLOWEST_LINK);
        let mut request =
            Request::put(format!("/{fid}?{query}")).header(header::CONTENT_LENGTH, source.len());
        if let Some((name, value)) = bearer(auth) {
            request = request.header(name, value);
        }
        if let Some(mime) = &options.mime {
            request = request.header(header::CONTENT_TYPE, mime);
        }
        if let Some(name) = &options.name {
            request = request.header(header::CONTENT_DISPOSITION, disposition(name));
        }
        let request = request.body(Body::from_stream(source.stream(tally.clone())));
        let response = tokio::select! {
            response = self.http().send(server, request, Duration::MAX) => response,
            () = tally.stalled(limit) => {
                Err(PeerError::Unreachable { url: server.clone(), source: CallError::Slow(limit) })
            }
        };
        if let Some(reason) = tally.failure() {
            return Err(source.failed(reason));
        }
        let url = self.url_of(server, *fid);
        let Some((etag, arrived)) = checksum(response?.headers()) else {
            return Err(ClientError::unreadable(&url, "no checksum in the ETag header".to_owned()));
        };
        // Of what was stored: equal to ours, or something changed on the way.
        if arrived != tally.crc() {
            return Err(ClientError::Damaged { fid: *fid, stored: tally.crc(), arrived });
        }
        let name = options.name.clone().unwrap_or_default();
        Ok(Stored { fid: *fid, url, name, size: source.len(), etag })
    }
}

/// What RFC 8187 lets stand unescaped.
const ATTRIBUTE: AsciiSet = NON_ALPHANUMERIC
    .remove(b'.')
    .remove(b'-')
    .remove(b'_')
    .remove(b'~')
    .remove(b'!')
    .remove(b'+')
    .remove(b'$')
    .remove(b'&')
    .remove(b'#');

/// The `Content-Disposition` that carries a file name: quoted where that is exact, else in the
/// extended form.
fn disposition(name: &str) -> String {
    let is_plain =
        name.bytes().all(|byte| (b' '..0x7f).contains(&byte) && byte != b'"' && byte != b'\\');
    if is_plain {
        return format!("attachment; filename=\"{name}\"");
    }
    let escaped = utf8_percent_encode(name, &ATTRIBUTE);
    format!("attachment; filename*=UTF-8''{escaped}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_quoted_or_escaped() {
        assert_eq!(disposition("a b.txt"), "attachment; filename=\"a b.txt\"");
        assert_eq!(disposition("ü\"\n.txt"), "attachment; filename*=UTF-8''%C3%BC%22%0A.txt");
    }
}
