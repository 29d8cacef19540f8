//! Reading a range of an encrypted object. Only the segments that it touches are fetched, and no byte is
//! returned before its segment is authenticated.

use std::{collections::VecDeque, ops::Range};

use axum::body::{Body, BodyDataStream};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use ring::aead::LessSafeKey;

use super::{
    part_table::PartTable,
    segments::{self, BodyId, FRAME_SEGMENTS, SEGMENT_BYTES},
};
use crate::{
    data::{read, storage::Storage},
    error::{Error, Result},
    metadata::{encryption::envelope::DataKey, keys::ObjectPath, rows::Object},
};

/// Reads a range of an object's plaintext. `key` is `None` if the object is not encrypted.
pub async fn read_plaintext(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    key: Option<&DataKey>,
    range: Range<u64>,
) -> Result<Body> {
    match key {
        // Boxed to keep the future of an unencrypted read small.
        Some(key) => Box::pin(decrypt(storage, path, object, key, range)).await,
        None => read::read(storage, path, object, range).await,
    }
}

/// Streams a decrypted range of an object. The first frame is decrypted before this returns, so
/// that its failure can still become an error response.
async fn decrypt(
    storage: &Storage,
    path: ObjectPath<'_>,
    object: &Object,
    key: &DataKey,
    range: Range<u64>,
) -> Result<Body> {
    let bodies = bodies_of(storage, object, key).await?;
    let bodies = bodies.ok_or_else(|| damaged(path, "its part table fails authentication"))?;
    let stored_size: u64 = bodies.iter().map(|body| segments::stored_size(body.size)).sum();
    if object.data.iter().map(|piece| piece.size).sum::<u64>() != stored_size {
        return Err(damaged(path, "its needles do not have the size of its ciphertext"));
    }
    let (spans, stored) = plan(&bodies, &range);
    let mut reader = Reader {
        ciphertext: read::read_stored(storage, path, object, stored).await?.into_data_stream(),
        received: Bytes::new(),
        key: key.clone(),
        cipher: None,
        spans,
        name: path.to_string(),
    };
    let first = reader.next_frame().await?.unwrap_or_default();
    if reader.spans.is_empty() {
        return Ok(first.into());
    }
    let rest = stream::try_unfold(reader, |mut reader| async move {
        let frame = reader.next_frame().await;
        // The response has begun, so the client sees only a broken connection.
        let frame =
            frame.inspect_err(|error| tracing::error!("S3: a read was aborted: {error}"))?;
        Ok::<_, Error>(frame.map(|frame| (frame, reader)))
    });
    Ok(Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
}

/// Returns the separately encrypted bodies of an object: its parts, or a single one. Returns `None`
/// if the part table fails authentication.
async fn bodies_of(
    storage: &Storage,
    object: &Object,
    key: &DataKey,
) -> Result<Option<Vec<BodyId>>> {
    if object.upload.is_none() {
        return Ok(Some(vec![BodyId::single_part(object.size)]));
    }
    let tag = object.encryption.as_ref().and_then(|envelope| envelope.part_table_tag.as_ref());
    let Some((tag, first)) = tag.zip(object.data.first()) else { return Ok(None) };
    let parts = PartTable::verified(&storage.needles.manifest_json(first.fid).await?, key, tag);
    Ok(parts.filter(|parts| parts.iter().map(|part| part.size).sum::<u64>() == object.size))
}

/// The segments that remain to be read from one part, or from a single-part object.
struct Span {
    body: BodyId,
    segments: Range<u64>,
    /// The requested bytes, as offsets into this body's plaintext.
    wanted: Range<u64>,
}

/// Maps a plaintext range to the segments to read from each body. Also returns where those segments
/// lie in the object's ciphertext.
fn plan(bodies: &[BodyId], range: &Range<u64>) -> (VecDeque<Span>, Range<u64>) {
    let mut spans = VecDeque::new();
    let mut stored = 0..0;
    let mut offset = 0;
    let mut stored_offset = 0;
    for &body in bodies {
        let within = |position: u64| position.saturating_sub(offset).min(body.size);
        let wanted = within(range.start)..within(range.end);
        // The one segment of an empty object is read too, because it proves that nothing is
        // missing.
        if !wanted.is_empty() || (body.size == 0 && range.end == offset) {
            let segments = wanted.start / SEGMENT_BYTES..segments::segment_count(wanted.end);
            let Range { start, end } = segments::stored_range(body.size, &segments);
            if spans.is_empty() {
                stored.start = stored_offset + start;
            }
            stored.end = stored_offset + end;
            spans.push_back(Span { body, segments, wanted });
        }
        offset += body.size;
        stored_offset += segments::stored_size(body.size);
    }
    (spans, stored)
}

struct Reader {
    ciphertext: BodyDataStream,
    /// Ciphertext that has been received but not yet added to a frame.
    received: Bytes,
    key: DataKey,
    /// The cipher for the first remaining span, once it has been derived.
    cipher: Option<LessSafeKey>,
    spans: VecDeque<Span>,
    name: String,
}

impl Reader {
    async fn next_frame(&mut self) -> Result<Option<Bytes>> {
        let Some(Span { body, segments, wanted }) = self.spans.pop_front() else { return Ok(None) };
        let batch = segments.start..segments.end.min(segments.start + FRAME_SEGMENTS);
        let stored = segments::stored_range(body.size, &batch);
        let frame = self.receive((stored.end - stored.start) as usize).await?;
        let cipher = self.cipher.take().map_or_else(|| body.cipher(&self.key), Ok)?;
        let plaintext = segments::decrypt(&cipher, batch.start, frame);
        let plaintext = plaintext.map_err(|cause| damaged(&self.name, cause))?;
        let within = |position: u64| {
            let position = position.saturating_sub(batch.start * SEGMENT_BYTES);
            position.min(plaintext.len() as u64) as usize
        };
        let selected = plaintext.slice(within(wanted.start)..within(wanted.end));
        if batch.end < segments.end {
            self.cipher = Some(cipher);
            self.spans.push_front(Span { body, segments: batch.end..segments.end, wanted });
        }
        Ok(Some(selected))
    }

    async fn receive(&mut self, len: usize) -> Result<Vec<u8>> {
        let mut frame = Vec::with_capacity(len);
        while frame.len() < len {
            if self.received.is_empty() {
                let next = self.ciphertext.try_next().await.map_err(Error::internal)?;
                self.received = next.ok_or_else(|| damaged(&self.name, "it is truncated"))?;
            }
            let taken = self.received.len().min(len - frame.len());
            frame.extend_from_slice(&self.received[..taken]);
            self.received.advance(taken);
        }
        Ok(frame)
    }
}

fn damaged(name: impl std::fmt::Display, cause: impl std::fmt::Display) -> Error {
    Error::Corrupt(format!("cannot decrypt {name}: {cause}; restore it from a backup"))
}
