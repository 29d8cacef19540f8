//! Decodes and verifies records.
//!
//! [`Head`] and [`Tail`] are the two ends of a record, for needles too large for memory. A
//! [`Needle`] is a whole one: its structure is valid, its data matches the checksum, and in dulse's
//! own records so does everything else.

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};

use super::{
    DecodeError, HEAD_LEN, HEADER_LEN, MAX_TAIL_BYTES, NeedleHeader, NeedleMeta, Version, checksum,
    layout,
};

/// The start of a record: enough to know where its data and its end are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Head {
    header: NeedleHeader,
    version: Version,
    data_len: u32,
    bytes: [u8; HEAD_LEN],
}

impl Head {
    /// Parses the first 20 bytes of a record. Fails if the tail would exceed [`MAX_TAIL_BYTES`], so
    /// that a tail can always be read whole.
    pub fn parse(bytes: &[u8; HEAD_LEN], version: Version) -> Result<Self, DecodeError> {
        let [header @ .., d0, d1, d2, d3] = bytes;
        let header = NeedleHeader::parse(header)?;
        let data_len = match (header.size, version) {
            (0, _) | (_, Version::V1) => header.size,
            (size, Version::V2 | Version::V3) => {
                let data_len = u32::from_be_bytes([*d0, *d1, *d2, *d3]);
                // Besides the data, the body has this 4-byte length and a byte of flags.
                if u64::from(data_len).saturating_add(5) > u64::from(size) {
                    return Err(DecodeError("the record's data length exceeds its body size"));
                }
                data_len
            }
        };
        let head = Self { header, version, data_len, bytes: *bytes };
        if head.tail_len() > MAX_TAIL_BYTES {
            return Err(DecodeError("the record's metadata exceeds the maximum size"));
        }
        Ok(head)
    }

    /// The raw bytes that this head was parsed from.
    pub fn as_bytes(&self) -> &[u8; HEAD_LEN] {
        &self.bytes
    }

    /// The record's cookie, key and body size.
    pub fn header(&self) -> &NeedleHeader {
        &self.header
    }

    /// Length of the data in bytes.
    pub fn data_len(&self) -> u32 {
        self.data_len
    }

    /// Whether the record has no body: it is a tombstone, or another program's empty needle.
    pub fn is_without_body(&self) -> bool {
        self.header.size == 0
    }

    /// Length of the whole record in bytes.
    pub fn record_len(&self) -> u64 {
        self.header.record_len(self.version)
    }

    /// Where the data starts, in bytes from the start of the record.
    pub fn data_start(&self) -> u64 {
        self.before_data().len() as u64
    }

    /// Where the tail starts, in bytes from the start of the record.
    pub fn tail_start(&self) -> u64 {
        self.data_start().saturating_add(u64::from(self.data_len))
    }

    /// Length of the tail in bytes: all that follows the data, padding included.
    pub fn tail_len(&self) -> u64 {
        self.record_len().saturating_sub(self.tail_start())
    }

    fn before_data(&self) -> &[u8] {
        let [header @ .., _, _, _, _] = &self.bytes;
        let _: &[u8; HEADER_LEN] = header;
        if self.has_meta() { &self.bytes } else { header }
    }

    fn has_meta(&self) -> bool {
        self.header.size > 0 && self.version > Version::V1
    }

    /// Parses what follows the data: [`Head::tail_len`] bytes. `own` says that dulse wrote the
    /// record, so the checksums in its padding are verified. The fields share the memory of `tail`.
    pub fn parse_tail(&self, mut tail: Bytes, own: bool) -> Result<Tail, DecodeError> {
        if tail.len() as u64 != self.tail_len() {
            return Err(DecodeError("the record's length does not match its header"));
        }
        let unpadded = layout::unpadded_len(self.header.size, self.version);
        // At most the tail's length, because the record's length is more than `unpadded`.
        let padding = tail.split_off(unpadded.saturating_sub(self.tail_start()) as usize);
        if own {
            self.check_padding(&tail, &padding)?;
        }
        let trailer_at = tail.len().saturating_sub(self.version.trailer_len() as usize);
        let trailer = tail.split_off(trailer_at);
        let (stored_checksum, ts) = parse_trailer(&trailer)?;
        let meta = if self.has_meta() { NeedleMeta::parse(tail)? } else { NeedleMeta::default() };
        Ok(Tail { meta, stored_checksum, ts, own, is_without_body: self.is_without_body() })
    }

    fn check_padding(&self, after_data: &[u8], padding: &[u8]) -> Result<(), DecodeError> {
        let checksums = checksum::padding(self.before_data(), after_data);
        if checksums.starts_with(padding) {
            return Ok(());
        }
        Err(DecodeError("checksum mismatch in the record's header or metadata"))
    }
}

fn parse_trailer(trailer: &[u8]) -> Result<(u32, Ts), DecodeError> {
    let (checksum, stamp) = trailer.split_first_chunk::<4>().ok_or(DecodeError::TOO_SHORT)?;
    let stamp = stamp.first_chunk::<8>().copied().unwrap_or_default();
    Ok((u32::from_be_bytes(*checksum), Ts(u64::from_be_bytes(stamp))))
}

/// The part of a record after its data: metadata, checksum and timestamp.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Tail {
    /// The needle's metadata; empty if the record has none.
    pub meta: NeedleMeta,
    /// The stored checksum of the data: a plain CRC-32C, or its legacy form in old files.
    pub stored_checksum: u32,
    /// The write time in Unix nanoseconds; 0 before format version 3.
    pub ts: Ts,
    own: bool,
    is_without_body: bool,
}

impl Tail {
    /// Whether `crc_of_data` matches the stored checksum. A record without a body always matches,
    /// because foreign tombstones repeat the checksum of the needle that they delete.
    pub fn checksum_matches(&self, crc_of_data: u32) -> bool {
        self.is_without_body
            || self.stored_checksum == crc_of_data
            || (!self.own && self.stored_checksum == checksum::legacy(crc_of_data))
    }
}

/// A needle as read from its record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Needle {
    pub cookie: Cookie,
    pub key: NeedleKey,
    /// The record's size field: the length of the body in bytes. 0 is a tombstone, or an empty
    /// needle in foreign files; the index knows which.
    pub size: u32,
    /// The data as stored, perhaps gzipped; shares the record's memory.
    pub data: Bytes,
    /// CRC-32C of `data`.
    pub checksum: u32,
    pub meta: NeedleMeta,
    /// The write time in Unix nanoseconds; 0 before format version 3.
    pub ts: Ts,
}

impl Needle {
    /// Parses and verifies a whole record. `own` says that dulse wrote it: header and metadata are
    /// then verified too, and a legacy checksum is rejected.
    pub fn decode(record: Bytes, version: Version, own: bool) -> Result<Self, DecodeError> {
        let bytes = record.first_chunk::<HEAD_LEN>().ok_or(DecodeError::TOO_SHORT)?;
        let head = Head::parse(bytes, version)?;
        if record.len() as u64 != head.record_len() {
            return Err(DecodeError("the record's length does not match its header"));
        }
        let mut data = record;
        // Both positions lie inside the record, whose length was compared just now.
        let tail = data.split_off(head.tail_start() as usize);
        let data = data.split_off(head.data_start() as usize);
        let tail = head.parse_tail(tail, own)?;
        let computed = crate::format::append_crc(0, &data);
        if !tail.checksum_matches(computed) {
            return Err(DecodeError::CHECKSUM);
        }
        let NeedleHeader { cookie, key, size } = *head.header();
        Ok(Self { cookie, key, size, data, checksum: computed, meta: tail.meta, ts: tail.ts })
    }
}
