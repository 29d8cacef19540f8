//! Reads of less than a whole file: its metadata, or a range of its bytes.

use std::ops::{Bound, RangeBounds};

use axum::{
    body::Body,
    http::{Method, StatusCode, header::CONTENT_LENGTH},
};
use dulse_shared::{id::Fid, net::peer::PeerError, wire::Code};

use super::{
    client::{Client, missing},
    download::{Download, data_checksum},
    needle_info::NeedleInfo,
};
use crate::error::ClientError;

impl Client {
    /// Returns a file's name, content type, size and checksum without its data. Fails like
    /// [`Client::read`].
    pub async fn head(&self, fid: Fid) -> Result<NeedleInfo, ClientError> {
        let described = self.at_each_location(fid.volume, |server| async move {
            let request = |method| self.ask_for(method, &server, fid, "", None);
            let response = match request(Method::HEAD).await {
                // The response to HEAD has no body, and so no error code. That to GET tells a
                // missing file from a volume that has moved.
                Err(ClientError::Peer(PeerError::Refused { .. })) => {
                    request(Method::GET).await?;
                    request(Method::HEAD).await?
                }
                response => response?,
            };
            let headers = response.headers();
            let size = headers.get(CONTENT_LENGTH).and_then(|len| len.to_str().ok()?.parse().ok());
            Ok(NeedleInfo::new(headers, size, data_checksum(headers)))
        });
        described.await.map_err(|error| missing(fid, error))
    }

    /// Opens a range of a file's bytes for reading, such as `100..200` or `100..`. A range is cut
    /// off at the end of the file. One that begins there or later is invalid input, unless it is
    /// empty.
    ///
    /// The server verifies a range. The client cannot, because the checksum covers the whole file.
    pub async fn read_range(
        &self,
        fid: Fid,
        range: impl RangeBounds<u64>,
    ) -> Result<Download, ClientError> {
        let Some(header) = range_header(&range) else {
            self.head(fid).await?;
            return Ok(Download::of_chunks(fid, 0, Body::empty()));
        };
        let header = header.as_str();
        let opened = self.at_each_location(fid.volume, |server| async move {
            let response = self.ask_for(Method::GET, &server, fid, "", Some(header)).await?;
            let url = self.url_of(&server, fid);
            if response.status() != StatusCode::PARTIAL_CONTENT {
                return Err(no_ranges(url));
            }
            Ok(Download::new(fid, url, response, self.timeouts.read))
        });
        opened.await.map_err(|error| missing(fid, error))
    }
}

/// The value of the `Range` header, or `None` for an empty range, which HTTP cannot express.
fn range_header(range: &impl RangeBounds<u64>) -> Option<String> {
    let first = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.checked_add(1)?,
        Bound::Unbounded => 0,
    };
    let last = match range.end_bound() {
        Bound::Included(end) => *end,
        Bound::Excluded(end) => end.checked_sub(1)?,
        Bound::Unbounded => return Some(format!("bytes={first}-")),
    };
    (first <= last).then(|| format!("bytes={first}-{last}"))
}

/// The error for a server that sends the whole file, as it does for a large file that was uploaded
/// with `Content-Encoding: gzip`.
fn no_ranges(url: String) -> ClientError {
    let code = Code::RangeNotSatisfiable;
    let message = "this file has no ranges: read it whole".to_owned();
    PeerError::Refused { url, status: code.status(), code: Some(code), message }.into()
}
