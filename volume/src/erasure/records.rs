//! Verifies consecutive records as their bytes pass, so that what is encoded is exactly what was verified.

use bytes::Bytes;
use dulse_shared::id::Ts;

use super::BaseRow;
use crate::format::{CURRENT_VERSION, DecodeError, HEAD_LEN, Head, Offset, append_crc};

/// Verifies a stream of records that arrives in pieces of any length. It keeps only a record's head
/// and tail in memory.
#[derive(Debug)]
pub(crate) struct RecordStream {
    /// The offset from which records have checksums in their padding.
    pub(crate) own_from: u64,
    pub(crate) newest_stamp: Ts,
    /// The offset of the current record. `taken` is the number of its bytes consumed so far.
    offset: u64,
    taken: u64,
    head: Option<Head>,
    /// The buffered bytes of the current record: its head until that is complete, and then its
    /// tail.
    kept: Vec<u8>,
    data_crc: u32,
}

impl RecordStream {
    pub(crate) fn new(offset: u64, own_from: u64) -> Self {
        Self {
            own_from,
            newest_stamp: Ts::default(),
            offset,
            taken: 0,
            head: None,
            kept: Vec::new(),
            data_crc: 0,
        }
    }

    /// The offset at which the last complete record ends.
    pub(crate) fn end(&self) -> u64 {
        self.offset
    }

    /// Consumes `bytes`, and appends to `rows` the row of each record that they complete. Fails if
    /// a record is corrupt.
    pub(crate) fn push(
        &mut self,
        mut bytes: &[u8],
        rows: &mut Vec<BaseRow>,
    ) -> Result<(), DecodeError> {
        while !bytes.is_empty() {
            let Some(head) = self.head else {
                self.take_head(&mut bytes)?;
                continue;
            };
            let is_data = self.taken < head.tail_start();
            let piece =
                self.take(&mut bytes, if is_data { head.tail_start() } else { head.record_len() });
            if is_data {
                self.data_crc = append_crc(self.data_crc, piece);
            } else {
                self.kept.extend_from_slice(piece);
            }
            if self.taken == head.record_len() {
                rows.push(self.finish(&head)?);
            }
        }
        Ok(())
    }

    fn take_head(&mut self, bytes: &mut &[u8]) -> Result<(), DecodeError> {
        let piece = self.take(bytes, HEAD_LEN as u64);
        self.kept.extend_from_slice(piece);
        if let Some(head) = self.kept.first_chunk() {
            let head = Head::parse(head, CURRENT_VERSION)?;
            // Without a body, the tail begins within these bytes.
            self.kept.drain(..head.data_start() as usize);
            self.head = Some(head);
        }
        Ok(())
    }

    /// Splits the next bytes off `bytes`, up to position `until` in the current record.
    fn take<'a>(&mut self, bytes: &mut &'a [u8], until: u64) -> &'a [u8] {
        let wanted = usize::try_from(until - self.taken).unwrap_or(usize::MAX);
        let (piece, rest) = bytes.split_at(wanted.min(bytes.len()));
        (*bytes, self.taken) = (rest, self.taken + piece.len() as u64);
        piece
    }

    fn finish(&mut self, head: &Head) -> Result<BaseRow, DecodeError> {
        let tail = Bytes::from(std::mem::take(&mut self.kept));
        let tail = head.parse_tail(tail, self.offset >= self.own_from)?;
        if !tail.checksum_matches(self.data_crc) {
            return Err(DecodeError::CHECKSUM);
        }
        let offset =
            Offset::from_bytes(self.offset).ok_or(DecodeError("the record is not aligned"))?;
        let newest_stamp = self.newest_stamp.max(tail.ts);
        *self = Self { newest_stamp, ..Self::new(self.offset + head.record_len(), self.own_from) };
        let header = head.header();
        Ok(BaseRow { key: header.key, cookie: header.cookie, size: header.size, offset })
    }
}
