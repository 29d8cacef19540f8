//! Reading an object's bytes. A needle is served only if its own record confirms that it holds
//! those bytes of that object.

use std::{ops::Range, sync::Arc};

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::BodyExt;

use super::{
    needles::{NeedleStore, StoredNeedle},
    record::Record,
    storage::Storage,
};
use crate::{
    error::{Error, Result},
    metadata::{
        keys::ObjectPath,
        rows::{Object, Piece},
    },
};

/// The largest needle for the small-read path, in which a volume server reads it whole, together
/// with its record.
const SMALL_BYTES: u64 = 960 << 10;
/// How much of a needle the small-read path may decompress in vain, for a range.
const MAX_UNWANTED_BYTES: u64 = 64 << 10;

/// The requested bytes of one needle.
struct Slice {
    piece: Piece,
    /// Where the needle begins in the object.
    offset: u64,
    range: Range<u64>,
}

/// Reads a range of an unencrypted object.
pub async fn read(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    range: Range<u64>,
) -> Result<Body> {
    if object.data.iter().map(|piece| piece.size).sum::<u64>() != object.size {
        return Err(mismatch(path));
    }
    read_stored(storage, path, object, range).await
}

/// A whole object as its needle stores it.
pub struct StoredBody {
    /// The length of the body, if dulse has compressed it.
    pub gzip_len: Option<u64>,
    pub body: Body,
}

/// Reads a whole unencrypted object without decompressing it. `None` unless it is one needle.
pub async fn read_as_stored(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
) -> Result<Option<StoredBody>> {
    let [piece] = object.data[..] else { return Ok(None) };
    if object.upload.is_some() || object.encryption.is_some() || !storage.needles.has_stored_reads()
    {
        return Ok(None);
    }
    let download = storage.downloads.begin(piece.fid, storage.store.clock.boot());
    let StoredNeedle { record, form, len, body } =
        storage.needles.read_as_stored(piece.fid).await?;
    let gzip_len = form.table.is_some().then_some(len);
    if !record.belongs_to(path, object, 0) || (gzip_len.is_none() && len != object.size) {
        return Err(mismatch(path));
    }
    Ok(Some(StoredBody { gzip_len, body: keeping(download, body) }))
}

/// Reads a range of an object's stored bytes, which are ciphertext if it is encrypted. The first
/// needle is opened before this returns, so that its failure can still become an error response.
pub(super) async fn read_stored(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    range: Range<u64>,
) -> Result<Body> {
    if let Some(data) = read_small(&*storage.needles, path, object, &range).await {
        return Ok(data.into());
    }
    // Boxed to keep the future of a small read small.
    Box::pin(stream(storage, path, object, range)).await
}

/// Reads a range of an object that consists of one small needle. Returns `None` for other objects
/// and on any failure, which [`stream`] then reports.
async fn read_small(
    needles: &dyn NeedleStore,
    path: ObjectPath<'_>,
    object: &Object,
    range: &Range<u64>,
) -> Option<Bytes> {
    let [piece] = object.data[..] else { return None };
    if range.is_empty() || piece.size > SMALL_BYTES || object.upload.is_some() {
        return None;
    }
    if piece.size - (range.end - range.start).min(piece.size) > MAX_UNWANTED_BYTES {
        return None;
    }
    let (record, data) = needles.read_small(piece.fid, piece.size).await?;
    let is_intact = record.belongs_to(path, object, 0) && data.len() as u64 == piece.size;
    (is_intact && range.end <= piece.size)
        .then(|| data.slice(range.start as usize..range.end as usize))
}

async fn stream(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    range: Range<u64>,
) -> Result<Body> {
    let mut slices = slices(object, &range).into_iter();
    let Some(first) = slices.next() else { return Ok(Body::empty()) };
    let download = storage.downloads.begin(object.data[0].fid, storage.store.clock.boot());
    let mut body = open(&*storage.needles, path, object, first).await?;
    if slices.len() > 0 {
        let shared = Arc::new((storage.needles.clone(), Record::new(path, object.clone())));
        let rest = stream::iter(slices).then(move |slice| {
            let shared = shared.clone();
            async move {
                let (needles, owner) = &*shared;
                open(&**needles, owner.path(), &owner.object, slice).await
            }
        });
        let rest = rest.map_err(axum::Error::new).map_ok(Body::into_data_stream).try_flatten();
        body = Body::from_stream(body.into_data_stream().chain(rest));
    }
    Ok(keeping(download, body))
}

/// Keeps a download registered for as long as its body lives.
fn keeping(download: impl Send + 'static, body: Body) -> Body {
    Body::new(body.map_err(move |error| {
        let _registered = &download;
        error
    }))
}

fn slices(object: &Object, wanted: &Range<u64>) -> Vec<Slice> {
    let mut slices = Vec::new();
    let mut offset = 0;
    for piece in &object.data {
        let within = |position: u64| position.saturating_sub(offset).min(piece.size);
        let range = within(wanted.start)..within(wanted.end);
        if !range.is_empty() {
            slices.push(Slice { piece: *piece, offset, range });
        }
        offset += piece.size;
    }
    slices
}

async fn open(
    needles: &dyn NeedleStore,
    path: ObjectPath<'_>,
    object: &Object,
    slice: Slice,
) -> Result<Body> {
    let range = Some(slice.range).filter(|range| *range != (0..slice.piece.size));
    let (record, body) = needles.read(slice.piece.fid, range).await?;
    if record.belongs_to(path, object, slice.offset) { Ok(body) } else { Err(mismatch(path)) }
}

pub(super) fn mismatch(path: ObjectPath<'_>) -> Error {
    Error::Corrupt(format!(
        "the catalog row of {path} does not match its needles: run `dulse s3 check`"
    ))
}
