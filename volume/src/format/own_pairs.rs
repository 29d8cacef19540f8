//! The pairs that dulse puts before an uploader's own, in a needle's JSON metadata.
//!
//! Their names are not valid header names, so an upload cannot set them, and other programs do not
//! send them.

use bytes::Bytes;

use super::MAX_PAIRS_LEN;

/// One of dulse's pairs, as the text that begins a JSON object with that pair first.
#[derive(Clone, Copy)]
pub(super) struct OwnPair(&'static [u8]);

impl OwnPair {
    pub(super) const BLOCKS: Self = Self(br#"{"dulse:blocks":""#);
    pub(super) const GZIP: Self = Self(br#"{"dulse:gzip":""#);

    /// Inserts the pair as the first member of `pairs`, which is empty or a non-empty JSON object.
    /// Returns `false`, and changes nothing, if the pairs would exceed their limit.
    pub(super) fn add_to(self, pairs: &mut Bytes, value: &str) -> bool {
        let joined = match pairs.strip_prefix(b"{") {
            Some(others) => [self.0, value.as_bytes(), b"\",", others].concat(),
            None => [self.0, value.as_bytes(), b"\"}"].concat(),
        };
        let fits = joined.len() <= MAX_PAIRS_LEN;
        if fits {
            *pairs = joined.into();
        }
        fits
    }

    /// Undoes [`Self::add_to`], and returns the value. `None` unless the pair is the first.
    pub(super) fn remove_from(self, pairs: &mut Bytes) -> Option<Bytes> {
        let rest = pairs.strip_prefix(self.0)?;
        let (value, rest) = rest.split_at(memchr::memchr(b'"', rest)?);
        let others = match rest {
            b"\"}" => Bytes::new(),
            _ => [b"{", rest.strip_prefix(b"\",")?].concat().into(),
        };
        let value = pairs.slice_ref(value);
        *pairs = others;
        Some(value)
    }
}
