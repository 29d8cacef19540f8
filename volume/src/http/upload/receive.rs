//! A received upload, and the choice between the form and the raw parser.
//!
//! A refused body is left unread: the caller discards the rest.

use axum::http::{HeaderMap, request::Parts};
use dulse_shared::{
    form::{FileInfo, is_form},
    net::incoming::Incoming,
    wire::Problem,
};

use super::{
    budget::{Reservation, UploadBudget},
    multipart, raw,
};
use crate::{
    disk::DataDir, engine::needle_data::NeedleData, format::BlockChecksums, replication::SendAhead,
};

/// A completely received upload.
#[derive(Debug)]
pub(in crate::http) struct Upload {
    /// The bytes to store.
    pub(in crate::http) data: NeedleData,
    pub(in crate::http) checksums: BlockChecksums,
    pub(in crate::http) info: FileInfo,
    /// The headers of the file's part, if the upload is a form.
    pub(in crate::http) part: Option<Box<HeaderMap>>,
}

/// Receives a request's body, spooling a large one to a file in `dir` if necessary. `base` is the
/// name for a raw body that has none. A restored file is raw, even if its own type is that of a form.
pub(in crate::http) async fn receive<'a>(
    budget: &'a UploadBudget,
    parts: &Parts,
    body: &mut Incoming,
    base: &str,
    dir: &'a DataDir,
    ahead: &mut SendAhead,
    is_restore: bool,
) -> Result<(Upload, Reservation<'a>), Problem> {
    if !is_restore && is_form(parts)? {
        // Boxed, or the future of every raw upload would be as large.
        Box::pin(multipart::receive(budget, parts, body, dir, ahead)).await
    } else {
        raw::receive(budget, parts, body, base, dir, ahead).await
    }
}
