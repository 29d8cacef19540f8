//! Copies whole unencrypted needles as they are stored, without decompressing and compressing them.
//!
//! The copy gets needles of its own, because a rebuild and the garbage collector need each to name
//! one object. Its digests are the source's, or are computed before the first needle is written.

use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    checksums::Digests,
    fids::NewNeedle,
    needle_write::{CONCURRENT_PIECES, store_needle},
    needles::{NeedleBody, StoredNeedle},
    read::mismatch,
    record::Record,
    retained::RetainedBody,
    storage::Storage,
};
use crate::{
    error::Result,
    metadata::{
        codec,
        keys::{self, ObjectPath},
        rows::{CompletedUpload, Object, Part, Piece},
    },
};

/// The most needles that a copy takes over from a multipart object. An upload of the largest size
/// has as many, so they fit in a row.
const MAX_PIECES: usize = 640;

/// The needles that hold exactly the bytes of a copy.
pub struct SourceNeedles {
    /// Names the source object.
    owner: Record,
    pieces: Vec<SourcePiece>,
    /// The digests of the bytes, if the source or one of its parts has just those.
    known: Option<Digests>,
}

#[derive(Clone, Copy)]
struct SourcePiece {
    piece: Piece,
    /// Where the needle begins in the source object.
    offset: u64,
}

impl SourceNeedles {
    /// Finds the needles of a `range` of `object`. `None` if the bytes must be copied as a stream.
    pub async fn find(
        storage: &Storage,
        path: ObjectPath<'_>,
        object: &Object,
        range: &Range<u64>,
    ) -> Result<Option<Box<Self>>> {
        // A small copy is faster as an ordinary upload.
        if object.encryption.is_some()
            || range.end - range.start <= storage.sizes.small_bytes
            || !storage.needles.has_stored_reads()
        {
            return Ok(None);
        }
        let pieces = overlapping(storage, object, range).await?;
        let len: u64 = pieces.iter().map(|it| it.piece.size).sum();
        let is_exact = pieces.first().is_some_and(|first| first.offset == range.start)
            && len == range.end - range.start;
        if !is_exact || pieces.len() > MAX_PIECES {
            return Ok(None);
        }
        let known = match &object.upload {
            Some(upload) => digests_of_part(storage, upload, range, &pieces).await?,
            None => (len == object.size).then(|| Digests {
                etag: object.etag.clone(),
                checksums: object.checksums.clone(),
            }),
        };
        // An imported object may have an ETag or a checksum that was made from parts.
        let is_plain = |digests: &Digests| {
            digests.etag.len() == 32 && digests.checksums.values().all(|it| !it.contains('-'))
        };
        let owner = Record::new(path, object.clone());
        Ok(Some(Box::new(Self { owner, pieces, known: known.filter(is_plain) })))
    }

    /// The ETag and the checksums by these `algorithms`, if all are known.
    pub(super) fn digests(&self, algorithms: &[String]) -> Option<Digests> {
        let Digests { etag, checksums } = self.known.as_ref()?;
        let checksum = |name: &String| Some((name.clone(), checksums.get(name)?.clone()));
        let checksums = algorithms.iter().map(checksum).collect::<Option<_>>()?;
        Some(Digests { etag: etag.clone(), checksums })
    }

    /// Stores a copy of each needle under `record`.
    pub(super) async fn copy(
        &self,
        storage: &Storage,
        record: &Record,
    ) -> Result<Vec<(Piece, NewNeedle)>> {
        let start = self.pieces.first().map_or(0, |first| first.offset);
        let copy = |source: SourcePiece| {
            self.copy_piece(
                storage,
                source,
                Record { offset: source.offset - start, ..record.clone() },
            )
        };
        stream::iter(self.pieces.clone()).map(copy).buffered(CONCURRENT_PIECES).try_collect().await
    }

    async fn copy_piece(
        &self,
        storage: &Storage,
        SourcePiece { piece, offset }: SourcePiece,
        record: Record,
    ) -> Result<(Piece, NewNeedle)> {
        let StoredNeedle { record: found, form, len, body } =
            storage.needles.read_as_stored(piece.fid).await?;
        let Record { object, .. } = &self.owner;
        let is_the_sources = match &object.upload {
            Some(upload) => found.part.as_ref().is_some_and(|(id, _)| *id == upload.id),
            None => found.belongs_to(self.owner.path(), object, offset),
        };
        if !is_the_sources || (form.table.is_none() && len != piece.size) {
            return Err(mismatch(self.owner.path()));
        }
        let body = RetainedBody::new(body, len);
        let next_body = || Some(NeedleBody { copied: Some(form.clone()), ..body.next_attempt()? });
        let needle = store_needle(storage, &record, len, next_body, || body.may_leave()).await?;
        Ok((Piece { fid: needle.fid, size: piece.size }, needle))
    }
}

/// The needles with data that overlap `range`. Those of a multipart object are in its manifests.
async fn overlapping(
    storage: &Storage,
    object: &Object,
    range: &Range<u64>,
) -> Result<Vec<SourcePiece>> {
    let overlaps = |it: &SourcePiece| {
        it.piece.size > 0 && it.offset < range.end && range.start < it.offset + it.piece.size
    };
    let mut pieces = Vec::new();
    let mut offset = 0;
    for &piece in &object.data {
        let listed = SourcePiece { piece, offset };
        if object.upload.is_none() {
            pieces.push(listed);
        } else if overlaps(&listed) {
            let chunks = storage.needles.manifest(piece.fid).await?.chunks.unwrap_or_default();
            pieces.extend(chunks.into_iter().map(|chunk| SourcePiece {
                piece: Piece { fid: chunk.fid, size: chunk.size },
                offset: offset + chunk.offset,
            }));
        }
        offset += piece.size;
    }
    pieces.retain(overlaps);
    Ok(pieces)
}

/// The digests of the part that consists of `pieces`. It is looked for where parts of equal size
/// would put it, and at the end.
async fn digests_of_part(
    storage: &Storage,
    upload: &CompletedUpload,
    range: &Range<u64>,
    pieces: &[SourcePiece],
) -> Result<Option<Digests>> {
    let estimate = u32::try_from(range.start / (range.end - range.start) + 1).unwrap_or(u32::MAX);
    for number in [estimate.min(upload.count), upload.count] {
        let row =
            codec::get::<Part>(storage.store.catalog(), keys::part(&upload.id, number)).await?;
        if let Some(Part { data, etag, checksums, .. }) = row.map(|row| row.value)
            && data.iter().eq(pieces.iter().map(|it| &it.piece))
        {
            return Ok(Some(Digests { etag, checksums }));
        }
    }
    Ok(None)
}
