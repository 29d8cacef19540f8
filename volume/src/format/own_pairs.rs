//! The pairs that dulse puts before an uploader's own, in a needle's JSON metadata.
//!
//! Their names are not valid header names, so an upload cannot set them, and other programs do not
//! send them.

use std::collections::BTreeMap;

use bytes::Bytes;
use dulse_shared::wire::chunk_mark::UploadId;

use super::{MAX_PAIRS_LEN, NeedleMeta};

/// One of dulse's pairs, as the text that begins a JSON object with that pair first.
#[derive(Clone, Copy)]
pub(super) struct OwnPair(&'static [u8]);

impl OwnPair {
    pub(super) const BLOCKS: Self = Self(br#"{"dulse:blocks":""#);
    pub(super) const GZIP: Self = Self(br#"{"dulse:gzip":""#);
    const CHUNK: Self = Self(br#"{"dulse:chunk":""#);
    const DRAFT: Self = Self(br#"{"dulse:draft":""#);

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

/// Marks a needle as a chunk of `upload`, before any other of dulse's pairs is added. Returns `false` if
/// the pairs would exceed their limit.
pub(crate) fn mark_chunk(pairs: &mut Bytes, upload: UploadId) -> bool {
    OwnPair::CHUNK.add_to(pairs, &upload.to_string())
}

/// The mark of a *draft*: the manifest of an upload that has not finished. A draft is no file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DraftMark {
    /// The length that the file will have.
    pub(crate) length: u64,
    /// The id that the upload's chunks carry.
    pub(crate) upload: UploadId,
}

impl DraftMark {
    /// Adds the mark, after which no pair may be added. Returns `false` if the pairs would exceed
    /// their limit.
    pub(crate) fn add_to(self, pairs: &mut Bytes) -> bool {
        OwnPair::DRAFT.add_to(pairs, &format!("{}/{}", self.length, self.upload))
    }

    pub(crate) fn remove_from(pairs: &mut Bytes) -> Option<Self> {
        let value = OwnPair::DRAFT.remove_from(pairs)?;
        let (length, upload) = str::from_utf8(&value).ok()?.split_once('/')?;
        Some(Self { length: length.parse().ok()?, upload: upload.parse().ok()? })
    }
}

impl NeedleMeta {
    pub(crate) fn is_draft(&self) -> bool {
        self.is_chunk_manifest && self.pairs.starts_with(OwnPair::DRAFT.0)
    }
}

/// Splits stored pairs into the uploader's own and the mark of a chunk. Anything but an object of strings
/// has neither.
pub(crate) fn split_pairs(pairs: &[u8]) -> (BTreeMap<String, String>, Option<UploadId>) {
    // Most needles have no pairs, and the parser's error would cost an allocation.
    if pairs.is_empty() {
        return (BTreeMap::new(), None);
    }
    let mut pairs: BTreeMap<String, String> = serde_json::from_slice(pairs).unwrap_or_default();
    let upload = pairs.remove("dulse:chunk").and_then(|id| id.parse().ok());
    (pairs, upload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_of_a_draft_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/draft-1.json").trim_end();
        let mark = DraftMark { length: 5_000_000_000, upload: "00c0ffee12345678".parse().unwrap() };
        let mut pairs = Bytes::from_static(br#"{"Color":"red"}"#);
        assert!(mark.add_to(&mut pairs));
        assert_eq!(pairs, stored);
        assert_eq!(DraftMark::remove_from(&mut pairs), Some(mark));
        assert_eq!(pairs, r#"{"Color":"red"}"#);
    }

    #[test]
    fn the_mark_of_a_chunk_keeps_its_format() {
        let stored = include_str!("../../../tests/fixtures/chunk-mark-1.json").trim_end();
        let upload = "00c0ffee12345678".parse().unwrap();
        let mut pairs = Bytes::from_static(br#"{"Color":"red"}"#);
        assert!(mark_chunk(&mut pairs, upload));
        assert_eq!(pairs, stored);
        let custom = BTreeMap::from([("Color".to_owned(), "red".to_owned())]);
        assert_eq!(split_pairs(stored.as_bytes()), (custom, Some(upload)));
    }
}
