//! The pages of a shard. A page's checksum also covers its shard and page number, so a misplaced
//! page is as invalid as a corrupt one.

use dulse_shared::wire::ShardId;

use crate::format::append_crc;

pub(crate) const PAGE_BYTES: usize = 4096;
/// The number of data bytes in a shard's page, before its 4-byte checksum.
pub(crate) const PAYLOAD_BYTES: usize = PAGE_BYTES - 4;

fn checksum(shard: ShardId, page: u64, payload: &[u8]) -> [u8; 4] {
    let mut place = [0; 17];
    place[..8].copy_from_slice(&shard.generation.as_u64().to_be_bytes());
    place[8] = shard.number;
    place[9..].copy_from_slice(&page.to_be_bytes());
    append_crc(append_crc(0, &place), payload).to_be_bytes()
}

/// Writes the checksums of consecutive pages, of which the first has the number `first`.
pub(crate) fn seal(shard: ShardId, first: u64, pages: &mut [u8]) {
    for (page, bytes) in (first..).zip(pages.as_chunks_mut::<PAGE_BYTES>().0) {
        let (payload, stored) = bytes.split_at_mut(PAYLOAD_BYTES);
        stored.copy_from_slice(&checksum(shard, page, payload));
    }
}

/// Fills one page with zeros and a checksum that is certain to be invalid.
pub(crate) fn mark_lost(shard: ShardId, page: u64, bytes: &mut [u8]) {
    bytes.fill(0);
    seal(shard, page, bytes);
    bytes[PAYLOAD_BYTES] ^= 0xff;
}

/// The numbers of the pages that do not verify, in ascending order.
pub(crate) fn corrupt_pages(shard: ShardId, first: u64, pages: &[u8]) -> Vec<u64> {
    let is_corrupt = |(page, bytes): &(u64, &[u8; PAGE_BYTES])| {
        let (payload, stored) = bytes.split_at(PAYLOAD_BYTES);
        stored != checksum(shard, *page, payload)
    };
    let pages = (first..).zip(pages.as_chunks::<PAGE_BYTES>().0);
    pages.filter(is_corrupt).map(|(page, _)| page).collect()
}

/// A shard's checksum: the CRC-32C of the checksums of all its pages. It detects a reconstruction
/// that produced valid but wrong pages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShardChecksum(pub(crate) u32);

impl ShardChecksum {
    pub(crate) fn append(&mut self, pages: &[u8]) {
        for page in pages.as_chunks::<PAGE_BYTES>().0 {
            self.0 = append_crc(self.0, &page[PAYLOAD_BYTES..]);
        }
    }
}
