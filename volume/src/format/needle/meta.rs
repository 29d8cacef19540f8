//! A needle's metadata: the flags, and the fields that they announce, in the order name, MIME type,
//! last modified, TTL, pairs.
//!
//! Encoding and decoding round-trip exactly, even for a field that is present but empty, and the
//! decoded fields must fill the body exactly. `http` decides what they mean to a client.

use bytes::{Buf, Bytes};
use dulse_shared::id::{Ts, Ttl};

use super::{
    DecodeError, EncodeError, MAX_MIME_LEN, MAX_NAME_LEN, MAX_PAIRS_LEN, error::check_len,
};

const IS_GZIPPED: u8 = 0x01;
const HAS_NAME: u8 = 0x02;
const HAS_MIME: u8 = 0x04;
const HAS_LAST_MODIFIED: u8 = 0x08;
const HAS_TTL: u8 = 0x10;
const HAS_PAIRS: u8 = 0x20;
const IS_CHUNK_MANIFEST: u8 = 0x80;

/// The length of the last-modified field in bytes.
const LAST_MODIFIED_LEN: usize = 5;
const TTL_LEN: usize = 2;
const MAX_LAST_MODIFIED: u64 = (1 << (8 * LAST_MODIFIED_LEN)) - 1;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NeedleMeta {
    /// Whether the data is gzipped. Clients that do not accept gzip get it decompressed.
    pub is_gzipped: bool,
    /// Whether the data is the JSON manifest of a file that is stored in chunks.
    pub is_chunk_manifest: bool,
    /// The file name: at most 255 bytes, usually but not necessarily UTF-8. It may be present and
    /// empty.
    pub name: Option<Bytes>,
    /// The MIME type: at most 255 bytes. It may be present and empty.
    pub mime: Option<Bytes>,
    /// The modification time in seconds since 1970, below 2⁴⁰.
    pub last_modified_secs: Option<u64>,
    /// How long after it was written the needle expires.
    pub ttl: Ttl,
    /// The custom headers as a JSON object of at most 65,535 bytes; empty if there are none.
    pub pairs: Bytes,
}

impl NeedleMeta {
    /// When a needle with the timestamp `ts` expires, in seconds since 1970. A TTL runs from the
    /// write, and not from the modification time, which uploaders choose. Only older formats, which
    /// have no timestamp, use that.
    pub fn expires_at_secs(&self, ts: Ts) -> Option<u64> {
        let ttl = self.ttl.duration()?;
        let written_secs = match ts {
            Ts(0) => self.last_modified_secs,
            Ts(written_ns) => written_ns.checked_div(1_000_000_000),
        };
        written_secs.map(|written| written.saturating_add(ttl.as_secs()))
    }

    /// Raises the modification time to `secs`, or as far as the format allows.
    pub(crate) fn advance_modified(&mut self, secs: u64) {
        self.last_modified_secs = self.last_modified_secs.max(Some(secs.min(MAX_LAST_MODIFIED)));
    }

    /// The length of the body of a record with this metadata and `data_len` bytes of data.
    pub(crate) fn body_len(&self, data_len: u64) -> u64 {
        4_u64.saturating_add(self.encoded_len() as u64).saturating_add(data_len)
    }

    /// The encoded length of the flags and fields, in bytes.
    pub(super) fn encoded_len(&self) -> usize {
        let short = |field: &Option<Bytes>| match field {
            Some(field) => field.len().saturating_add(1),
            None => 0,
        };
        let lens = [
            1,
            short(&self.name),
            short(&self.mime),
            self.last_modified_secs.map_or(0, |_| LAST_MODIFIED_LEN),
            if self.ttl.is_none() { 0 } else { TTL_LEN },
            match self.pairs.len() {
                0 => 0,
                len => len.saturating_add(2),
            },
        ];
        lens.iter().sum()
    }

    /// Fails if a field exceeds its limit in the format.
    pub(super) fn check(&self) -> Result<(), EncodeError> {
        let len = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len) as u64;
        check_len("the file name length", len(&self.name), MAX_NAME_LEN as u64)?;
        check_len("the MIME type length", len(&self.mime), MAX_MIME_LEN as u64)?;
        check_len(
            "the size of the Seaweed-* metadata headers",
            self.pairs.len() as u64,
            MAX_PAIRS_LEN as u64,
        )?;
        let last_modified = self.last_modified_secs.unwrap_or(0);
        check_len("the modification time", last_modified, MAX_LAST_MODIFIED)
    }

    fn flags(&self) -> u8 {
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        flag(self.is_gzipped, IS_GZIPPED)
            | flag(self.name.is_some(), HAS_NAME)
            | flag(self.mime.is_some(), HAS_MIME)
            | flag(self.last_modified_secs.is_some(), HAS_LAST_MODIFIED)
            | flag(!self.ttl.is_none(), HAS_TTL)
            | flag(!self.pairs.is_empty(), HAS_PAIRS)
            | flag(self.is_chunk_manifest, IS_CHUNK_MANIFEST)
    }

    /// Appends the encoded flags and fields to `out`. Call `check` first, because a value over its
    /// limit would be encoded wrongly.
    pub(super) fn write_to(&self, out: &mut Vec<u8>) {
        out.push(self.flags());
        for field in [&self.name, &self.mime].into_iter().flatten() {
            out.push(field.len() as u8);
            out.extend_from_slice(field);
        }
        if let Some(seconds) = self.last_modified_secs {
            let [_, _, _, low @ ..] = seconds.to_be_bytes();
            out.extend_from_slice(&low);
        }
        if !self.ttl.is_none() {
            out.extend_from_slice(&self.ttl.as_bytes());
        }
        if !self.pairs.is_empty() {
            out.extend_from_slice(&(self.pairs.len() as u16).to_be_bytes());
            out.extend_from_slice(&self.pairs);
        }
    }

    /// Reads flags and fields that fill `rest` exactly. The fields share its memory.
    pub(super) fn parse(mut rest: Bytes) -> Result<Self, DecodeError> {
        let rest = &mut rest;
        let flags = take_u8(rest)?;
        let has = |bit: u8| flags & bit != 0;
        let meta = Self {
            is_gzipped: has(IS_GZIPPED),
            is_chunk_manifest: has(IS_CHUNK_MANIFEST),
            name: has(HAS_NAME).then(|| take_short(rest)).transpose()?,
            mime: has(HAS_MIME).then(|| take_short(rest)).transpose()?,
            last_modified_secs: has(HAS_LAST_MODIFIED)
                .then(|| take_last_modified(rest))
                .transpose()?,
            ttl: if has(HAS_TTL) { take_ttl(rest)? } else { Ttl::NONE },
            pairs: if has(HAS_PAIRS) { take_pairs(rest)? } else { Bytes::new() },
        };
        if rest.is_empty() {
            return Ok(meta);
        }
        Err(DecodeError("the record has unexpected bytes after its metadata"))
    }
}

fn take_array<const N: usize>(rest: &mut Bytes) -> Result<[u8; N], DecodeError> {
    let bytes = *rest.first_chunk::<N>().ok_or(DecodeError::TOO_SHORT)?;
    rest.advance(N);
    Ok(bytes)
}

fn take_u8(rest: &mut Bytes) -> Result<u8, DecodeError> {
    let [byte] = take_array(rest)?;
    Ok(byte)
}

fn take(rest: &mut Bytes, len: usize) -> Result<Bytes, DecodeError> {
    if len > rest.len() {
        return Err(DecodeError::TOO_SHORT);
    }
    Ok(rest.split_to(len))
}

fn take_short(rest: &mut Bytes) -> Result<Bytes, DecodeError> {
    let len = take_u8(rest)?;
    take(rest, usize::from(len))
}

fn take_last_modified(rest: &mut Bytes) -> Result<u64, DecodeError> {
    let [b0, b1, b2, b3, b4] = take_array(rest)?;
    Ok(u64::from_be_bytes([0, 0, 0, b0, b1, b2, b3, b4]))
}

fn take_ttl(rest: &mut Bytes) -> Result<Ttl, DecodeError> {
    Ttl::from_bytes(take_array(rest)?).ok_or(DecodeError("the record's TTL has an unknown unit"))
}

fn take_pairs(rest: &mut Bytes) -> Result<Bytes, DecodeError> {
    let len = u16::from_be_bytes(take_array(rest)?);
    take(rest, usize::from(len))
}
