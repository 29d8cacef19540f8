//! Encodes needles and tombstones as records, always in the current version.
//!
//! The data is never copied: a record is a head, the caller's data and a tail, for one vectored
//! write. All limits are checked before anything is built.

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};

use super::{
    CURRENT_VERSION, EncodeError, HEAD_LEN, HEADER_LEN, MAX_BODY_LEN, NeedleHeader, NeedleMeta,
    TOMBSTONE_LEN, checksum, error::check_len, layout, record_len,
};

/// The data of a record. Encoding needs only its length, so it may be stored anywhere.
pub trait DataLen {
    /// The length of the data in bytes.
    fn data_len(&self) -> u64;
}

impl DataLen for Bytes {
    fn data_len(&self) -> u64 {
        self.len() as u64
    }
}

/// A needle to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewNeedle<D = Bytes> {
    pub key: NeedleKey,
    pub cookie: Cookie,
    /// The data, as it is to be stored.
    pub data: D,
    /// CRC-32C of `data`.
    pub checksum: u32,
    pub meta: NeedleMeta,
}

/// A record in three pieces that are written one after the other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record<D = Bytes> {
    /// The record's header, followed by the length of its data.
    pub head: [u8; HEAD_LEN],
    pub data: D,
    /// Metadata, checksum, timestamp and padding.
    pub tail: Vec<u8>,
}

impl<D: DataLen> Record<D> {
    /// The length of the whole record in bytes, a multiple of 8.
    #[expect(clippy::len_without_is_empty, reason = "a record is never empty")]
    pub fn len(&self) -> u64 {
        let around = self.head.len().saturating_add(self.tail.len());
        (around as u64).saturating_add(self.data.data_len())
    }
}

impl<D: DataLen + Clone> NewNeedle<D> {
    /// The record's size field: the bytes of data and metadata. It is never 0, because even an
    /// empty needle has flags.
    pub fn body_size(&self) -> Result<u32, EncodeError> {
        self.meta.check()?;
        let size = self.meta.body_len(self.data.data_len());
        check_len("the length of data and metadata", size, u64::from(MAX_BODY_LEN))?;
        Ok(size as u32)
    }

    /// The record's length in bytes, which does not depend on the timestamp.
    pub fn record_len(&self) -> Result<u64, EncodeError> {
        Ok(record_len(self.body_size()?, CURRENT_VERSION))
    }

    /// Encodes the record with the timestamp `ts`.
    pub fn encode(&self, ts: Ts) -> Result<Record<D>, EncodeError> {
        let header = NeedleHeader { cookie: self.cookie, key: self.key, size: self.body_size()? };
        let mut head = [0; HEAD_LEN];
        let (header_bytes, data_len) = head.split_at_mut(HEADER_LEN);
        header_bytes.copy_from_slice(&header.encode());
        data_len.copy_from_slice(&(self.data.data_len() as u32).to_be_bytes());

        let total = record_len(header.size, CURRENT_VERSION);
        let padding_len = total.saturating_sub(layout::unpadded_len(header.size, CURRENT_VERSION));
        let capacity = self.meta.encoded_len().saturating_add(20);
        let mut tail = Vec::with_capacity(capacity);
        self.meta.write_to(&mut tail);
        tail.extend_from_slice(&self.checksum.to_be_bytes());
        tail.extend_from_slice(&ts.0.to_be_bytes());
        let padding = checksum::padding(&head, &tail);
        tail.extend(padding.into_iter().take(padding_len as usize));
        Ok(Record { head, data: self.data.clone(), tail })
    }
}

/// The record that deletes a needle.
pub fn encode_tombstone(key: NeedleKey, cookie: Cookie, ts: Ts) -> [u8; TOMBSTONE_LEN] {
    encode_without_body(key, cookie, 0, ts)
}

/// Encodes a record without a body. `checksum` covers nothing: other programs store that of the
/// deleted needle.
pub(in crate::format) fn encode_without_body(
    key: NeedleKey,
    cookie: Cookie,
    checksum: u32,
    ts: Ts,
) -> [u8; TOMBSTONE_LEN] {
    let size = 0;
    let header = NeedleHeader { cookie, key, size }.encode();
    let mut record = [0; TOMBSTONE_LEN];
    let (head, rest) = record.split_at_mut(HEADER_LEN);
    head.copy_from_slice(&header);
    let (trailer, padding) = rest.split_at_mut(12);
    let (sum, stamp) = trailer.split_at_mut(4);
    sum.copy_from_slice(&checksum.to_be_bytes());
    stamp.copy_from_slice(&ts.0.to_be_bytes());
    let sums = checksum::padding(head, trailer);
    for (byte, sum) in padding.iter_mut().zip(sums) {
        *byte = sum;
    }
    record
}
