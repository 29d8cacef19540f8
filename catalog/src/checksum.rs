//! Checksums of one row and of a whole catalog. Both are part of the file and stream formats.

use serde::{Deserialize, Serialize};

/// CRC-32C of the key's length and the revision (little-endian `u64`), the key and the value.
pub fn row_checksum(key: &[u8], revision: u64, value: &[u8]) -> u32 {
    let numbers = [(key.len() as u64).to_le_bytes(), revision.to_le_bytes()];
    [numbers.as_flattened(), key, value].into_iter().fold(0, crc32c::crc32c_append)
}

/// An order-independent digest of a set of rows, which can be updated row by row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Digest {
    /// The number of rows.
    pub rows: u64,
    /// The wrapping sum of the rows' checksums.
    pub sum: u64,
}

impl Digest {
    /// Adds a row with this checksum to the digest.
    pub fn add(&mut self, checksum: u32) {
        self.rows = self.rows.wrapping_add(1);
        self.sum = self.sum.wrapping_add(checksum.into());
    }

    /// Undoes [`Digest::add`].
    pub fn remove(&mut self, checksum: u32) {
        self.rows = self.rows.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(checksum.into());
    }
}
