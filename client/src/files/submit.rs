//! Sends a large file to a master's `/submit`, for a client that may not store a manifest itself.
//!
//! The master cuts the file into chunks, and retries each. The request itself is not repeated.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::http::{Request, header};
use bytes::Bytes;
use dulse_shared::{
    form::{OCTET_STREAM, type_of_extension},
    net::{
        incoming::piped,
        peer::{CallError, PeerError},
    },
    wire::SubmitResponse,
};
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use super::{
    client::Client,
    parts::Parts,
    source::AttemptState,
    upload::{Stored, UploadOptions},
};
use crate::error::ClientError;

impl Client {
    pub(super) async fn submit(
        &self,
        parts: Parts<'_>,
        length: Option<u64>,
        options: &UploadOptions,
    ) -> Result<Stored, ClientError> {
        // The master that has responded last comes first.
        let master = self.masters().addresses().into_iter().next().ok_or(ClientError::NoMasters)?;
        // A POST without a type would be taken for a form.
        let guessed = || options.name.as_deref().and_then(type_of_extension);
        let mime = options.mime.clone().or_else(guessed).unwrap_or(OCTET_STREAM.to_owned());
        let path = format!("/submit?{}", options.assign.query_with(""));
        let mut request =
            UploadOptions { mime: Some(mime), ..options.clone() }.describe(Request::post(&path));
        if let Some(length) = length {
            request = request.header(header::CONTENT_LENGTH, length);
        }
        let (sender, receiver) = mpsc::channel(1);
        let state = Arc::new(AttemptState::new(options.progress.clone()));
        let call = self.http().call(&master, request.body(piped(receiver)), Duration::MAX);
        let limit = self.timeouts.upload;
        let response: SubmitResponse = tokio::select! {
            biased;
            Err(error) = feed(parts, sender, &state) => return Err(error),
            response = call => response?,
            () = state.stalled(limit) => {
                let source = CallError::Slow(limit);
                return Err(PeerError::Unreachable { url: master, source }.into());
            }
        };

        let SubmitResponse { fid, file_url, size, etag, .. } = response;
        let unreadable =
            |why: String| ClientError::unreadable(&self.http().url(&master, &path), why);
        let fid = fid.parse().map_err(|error| unreadable(format!("{error}")))?;
        let (server, _) = file_url.rsplit_once('/').unwrap_or_default();
        let name = options.name.clone().unwrap_or_default();
        Ok(Stored { fid, url: self.url_of(server, fid), name, size, etag })
    }
}

/// Passes the parts' bytes to [`piped`]. If the request has ended, its response says why.
async fn feed(
    mut parts: Parts<'_>,
    sender: mpsc::Sender<Option<Bytes>>,
    state: &Arc<AttemptState>,
) -> Result<(), ClientError> {
    while let Some(part) = parts.try_next().await? {
        let mut pieces = pin!(part.stream(state.clone()));
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| part.failed(error.to_string()))?;
            if sender.send(Some(piece)).await.is_err() {
                return Ok(());
            }
        }
    }
    drop(sender.send(None).await);
    Ok(())
}
