//! The rows that list an erasure-coded volume's records, one for each in file order. A row includes
//! the cookie, so a delete reads no shard while it holds the log's lock.

use dulse_shared::id::{Cookie, NeedleKey};

use crate::format::{CURRENT_VERSION, IndexRow, Offset, RowSize, record_len};

pub(crate) const ROW_BYTES: usize = 24;
/// The length of a row's fields, which its 3-byte checksum covers.
const FIELDS_BYTES: usize = 21;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BaseRow {
    pub(crate) key: NeedleKey,
    pub(crate) cookie: Cookie,
    /// The length of the record's body.
    pub(crate) size: u32,
    pub(crate) offset: Offset,
}

impl BaseRow {
    pub(crate) fn encode(&self) -> [u8; ROW_BYTES] {
        let mut bytes = [0; ROW_BYTES];
        bytes[..8].copy_from_slice(&self.key.as_u64().to_be_bytes());
        bytes[8..12].copy_from_slice(&self.cookie.0.to_be_bytes());
        bytes[12..16].copy_from_slice(&self.size.to_be_bytes());
        bytes[16..FIELDS_BYTES].copy_from_slice(&self.offset.as_units().to_be_bytes()[3..]);
        let crc = crc32c::crc32c(&bytes[..FIELDS_BYTES]);
        bytes[FIELDS_BYTES..].copy_from_slice(&crc.to_be_bytes()[1..]);
        bytes
    }

    /// Parses a row. `None` if it is corrupt.
    pub(crate) fn parse(bytes: &[u8; ROW_BYTES]) -> Option<Self> {
        let number = |field: &[u8]| field.iter().fold(0, |high, low| high << 8 | u64::from(*low));
        let row = Self {
            key: NeedleKey::new(number(&bytes[..8]))?,
            cookie: Cookie(number(&bytes[8..12]) as u32),
            size: number(&bytes[12..16]) as u32,
            offset: Offset::from_units(number(&bytes[16..FIELDS_BYTES])),
        };
        (row.encode() == *bytes).then_some(row)
    }

    /// The offset at which this row's record ends.
    pub(crate) fn end(&self) -> u64 {
        self.offset.as_bytes() + record_len(self.size, CURRENT_VERSION)
    }

    pub(crate) fn index_row(&self) -> IndexRow {
        IndexRow { key: self.key, offset: self.offset, size: RowSize::Live(self.size) }
    }
}
