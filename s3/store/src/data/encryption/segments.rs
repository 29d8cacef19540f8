//! The ciphertext format of one part or single-part object: AES-256-GCM in segments of 64 KiB, each
//! followed by its tag.
//!
//! The key depends on the body's part number, salt and size, and the nonce is the segment's index.
//! A segment therefore decrypts only at its own position, in a body of the right length. This file
//! does no I/O.

use std::{
    io, mem,
    ops::Range,
    task::{Poll, ready},
};

use bytes::Bytes;
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};

use crate::{
    error::{Error, Result},
    metadata::encryption::{
        envelope::DataKey,
        secret::{Purpose, Salt},
    },
};

pub const SEGMENT_BYTES: u64 = 64 << 10;
const TAG_BYTES: u64 = 16;
pub const STORED_SEGMENT_BYTES: u64 = SEGMENT_BYTES + TAG_BYTES;
/// The number of segments that are encrypted or decrypted as one buffer: few enough to fit the
/// processor's cache, and enough to save system calls.
pub(crate) const FRAME_SEGMENTS: u64 = 4;

/// Identifies a body that is encrypted with its own key: one upload of a part, or a single-part
/// object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BodyId {
    pub(crate) part_number: u32,
    /// The size of the plaintext, in bytes.
    pub(crate) size: u64,
    pub(crate) salt: Salt,
}

impl BodyId {
    /// Identifies the body of a single-part object. It needs no salt, because its data key encrypts
    /// no other body.
    pub(crate) fn single_part(size: u64) -> Self {
        Self { part_number: 0, size, salt: Salt::default() }
    }

    pub(crate) fn cipher(&self, key: &DataKey) -> Result<LessSafeKey> {
        let context = [&self.part_number.to_be_bytes()[..], &self.size.to_be_bytes()].concat();
        key.secret.cipher(Purpose::Segments, &self.salt, &context)
    }
}

/// Returns the number of segments for a plaintext of `size` bytes. Even an empty body has one,
/// which proves that it is empty.
pub(crate) fn segment_count(size: u64) -> u64 {
    size.div_ceil(SEGMENT_BYTES).max(1)
}

pub fn stored_size(size: u64) -> u64 {
    size.saturating_add(segment_count(size) * TAG_BYTES)
}

pub fn plaintext_size(stored_size: u64) -> u64 {
    stored_size.saturating_sub(stored_size.div_ceil(STORED_SEGMENT_BYTES) * TAG_BYTES)
}

/// Returns the byte range of these segments in the ciphertext of a body with `size` bytes of
/// plaintext.
pub(crate) fn stored_range(size: u64, segments: &Range<u64>) -> Range<u64> {
    let offset = |index: u64| index.saturating_mul(STORED_SEGMENT_BYTES).min(stored_size(size));
    offset(segments.start)..offset(segments.end)
}

pub(crate) fn nonce(index: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - size_of::<u64>()..].copy_from_slice(&index.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// Encrypts a body as it arrives, copying each byte only once.
pub(crate) struct Encryptor {
    cipher: LessSafeKey,
    size: u64,
    /// The index of the segment that is being filled.
    segment: u64,
    /// The current frame: its encrypted segments, followed by the plaintext of the segment that is
    /// being filled.
    frame: Vec<u8>,
    /// Finished ciphertext that the caller has not taken yet.
    finished: Bytes,
}

impl Encryptor {
    pub(crate) fn new(key: &DataKey, body: BodyId) -> Result<Box<Self>> {
        let cipher = body.cipher(key)?;
        let size = body.size;
        Ok(Box::new(Self { cipher, size, segment: 0, frame: Vec::new(), finished: Bytes::new() }))
    }

    /// Polls for up to `at_most` bytes of ciphertext. `plaintext` must return at most as many bytes
    /// as it is asked for. Yields `None` at the end of the body, and also if the plaintext ends
    /// early.
    pub(crate) fn poll_bytes(
        &mut self,
        at_most: u64,
        mut plaintext: impl FnMut(u64) -> Poll<io::Result<Option<Bytes>>>,
    ) -> Poll<io::Result<Option<Bytes>>> {
        while self.finished.is_empty() {
            if self.segment == segment_count(self.size) {
                return Poll::Ready(Ok(None));
            }
            if self.frame.capacity() == 0 {
                let frame = stored_range(self.size, &(self.segment..self.segment + FRAME_SEGMENTS));
                self.frame.reserve_exact((frame.end - frame.start) as usize);
            }
            let start = (self.segment % FRAME_SEGMENTS * STORED_SEGMENT_BYTES) as usize;
            let len = SEGMENT_BYTES.min(self.size - self.segment * SEGMENT_BYTES);
            match len - (self.frame.len() - start) as u64 {
                0 => self.seal_segment(start)?,
                missing => match ready!(plaintext(missing))? {
                    Some(bytes) => self.frame.extend_from_slice(&bytes),
                    None => return Poll::Ready(Ok(None)),
                },
            }
        }
        let len = usize::try_from(at_most).unwrap_or(usize::MAX).min(self.finished.len());
        Poll::Ready(Ok(Some(self.finished.split_to(len))))
    }

    fn seal_segment(&mut self, start: usize) -> io::Result<()> {
        let segment = &mut self.frame[start..];
        let tag =
            self.cipher.seal_in_place_separate_tag(nonce(self.segment), Aad::empty(), segment);
        let tag = tag.map_err(|_| io::Error::other("cannot encrypt a segment"))?;
        self.frame.extend_from_slice(tag.as_ref());
        self.segment += 1;
        if self.segment.is_multiple_of(FRAME_SEGMENTS) || self.segment == segment_count(self.size) {
            self.finished = mem::take(&mut self.frame).into();
        }
        Ok(())
    }
}

/// Decrypts consecutive segments in place. No byte is returned unless all of them are authentic.
pub(crate) fn decrypt(cipher: &LessSafeKey, first: u64, mut frame: Vec<u8>) -> Result<Bytes> {
    let stride = STORED_SEGMENT_BYTES as usize;
    let mut len = 0;
    for (index, start) in (first..).zip((0..frame.len()).step_by(stride)) {
        let end = frame.len().min(start + stride);
        // Each segment's plaintext is moved toward the start, over the earlier tags, as it is
        // decrypted.
        let opened =
            cipher.open_within(nonce(index), Aad::empty(), &mut frame[len..end], start - len..);
        let failed = |_| Error::Corrupt(format!("segment {index} fails authentication"));
        len += opened.map_err(failed)?.len();
    }
    frame.truncate(len);
    Ok(frame.into())
}
