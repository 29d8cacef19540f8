//! A gateway's copy of a needle, whose body has the source's stored bytes.
//!
//! The body must have the source's checksum. If it is compressed, it comes with its table, and is
//! stored without being decompressed.

use axum::http::HeaderMap;
use dulse_shared::{
    net::stored_gzip::{GZIP_TABLE, SOURCE_ETAG},
    wire::{Code, Problem},
};

use super::{content_headers::etag, upload::Upload};
use crate::format::{DataLen, GzipTable, NeedleMeta};

/// Verifies a gateway's upload if it is a copy, and adds its table to `meta` if it has one.
pub(super) fn accept(
    request: &HeaderMap,
    upload: &Upload,
    meta: NeedleMeta,
) -> Result<NeedleMeta, Problem> {
    let Some(expected) = request.get(SOURCE_ETAG) else { return Ok(meta) };
    if *expected != etag(upload.checksums.whole()) {
        let text = "the copied data does not have its source's checksum; nothing was stored";
        return Err(Problem::new(Code::Corrupt, text));
    }
    let Some(table) = request.get(GZIP_TABLE) else { return Ok(meta) };
    let table = GzipTable::decode(table.as_bytes(), upload.data.data_len());
    table.and_then(|table| table.add_to(&meta, &upload.checksums)).ok_or_else(|| {
        Problem::new(
            Code::BadRequest,
            "the table of the copied data is invalid; nothing was stored",
        )
    })
}
