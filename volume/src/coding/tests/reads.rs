//! Every loss pattern, corrupt and misplaced pages, and hanging holders.

use std::ops::Range;

use dulse_shared::id::{Cookie, NeedleKey, Ts};

use super::memory::{FIRST, Holder, encode, read, reader, serving};
use crate::{
    erasure::*,
    format::{Offset, encode_tombstone},
};

#[tokio::test]
async fn any_m_losses_are_survived_and_one_more_is_an_error() {
    for code in ["2+1", "2+2", "3+2", "4+2", "6+3"] {
        let (bytes, descriptor, shards) = encode(code, 97_003);
        for lost in 0..1_u32 << shards.len() {
            let mut holders = serving(&shards);
            (0..shards.len())
                .filter(|n| lost >> n & 1 == 1)
                .for_each(|n| holders[n] = Holder::Dead);
            let found = read(&reader(&descriptor, holders).0, 0..bytes.len()).await;
            if lost.count_ones() as usize <= descriptor.code.parity_shards() {
                assert!(found.unwrap() == bytes, "{code} without {lost:b}")
            } else {
                assert_eq!(found.unwrap_err().kind(), UNAVAILABLE)
            }
        }
    }
}

#[tokio::test]
async fn ranges_cross_pages_blocks_and_the_short_last_stripe() {
    let block = BLOCK_PAGES as usize * PAYLOAD_BYTES;
    for len in [8, 2 * block - 1, 2 * block, 2 * block + 1, 4 * block + 20_000] {
        let (bytes, descriptor, shards) = encode("2+1", len);
        assert_eq!(shards[2].len() as u64, descriptor.shard_pages() * PAGE_BYTES as u64);
        assert!(
            shards[0].len() / PAGE_BYTES * PAYLOAD_BYTES * 2 < len + 2 * PAYLOAD_BYTES,
            "padding"
        );
        let (base, _) = reader(&descriptor, serving(&shards));
        for edge in [0, PAYLOAD_BYTES, block, 2 * block, 4 * block + 3 * PAYLOAD_BYTES, len] {
            let range = edge.saturating_sub(5).min(len)..(edge + 5).min(len);
            assert_eq!(read(&base, range.clone()).await.unwrap(), bytes[range]);
        }
        assert!(read(&base, len - 1..len + 1).await.is_err());
        for (shard, page) in [(0, 0), (1, descriptor.shard_pages() - 1)] {
            let Range { start, end } = descriptor.range_in_page(shard, page);
            let stored = &shards[shard][page as usize * PAGE_BYTES..][..(end - start) as usize];
            assert_eq!(stored, &bytes[start as usize..end as usize]);
        }
    }
}

#[tokio::test]
async fn a_small_read_asks_one_holder_and_a_hanging_one_is_bypassed() {
    let (bytes, descriptor, shards) = encode("4+2", 400_000);
    let (base, memory) = reader(&descriptor, serving(&shards));
    assert_eq!(read(&base, 5_000..9_200).await.unwrap(), bytes[5_000..9_200]);
    assert_eq!(*memory.fetches.lock(), 1);
    memory.holders.lock()[..2].fill(Holder::Hangs);
    assert_eq!(read(&base, 5_000..9_200).await.unwrap(), bytes[5_000..9_200]);
}

#[tokio::test]
async fn corrupt_and_misplaced_pages_are_never_used_and_count_page_by_page() {
    let (bytes, descriptor, mut shards) = encode("2+1", 100_000);
    let intact = shards.clone();
    shards[0][10] ^= 1;
    shards[1].copy_within(2 * PAGE_BYTES..3 * PAGE_BYTES, PAGE_BYTES);
    shards[2][2 * PAGE_BYTES..3 * PAGE_BYTES]
        .copy_from_slice(&intact[0][2 * PAGE_BYTES..3 * PAGE_BYTES]);
    let (base, _) = reader(&descriptor, serving(&shards));
    assert!(read(&base, 0..bytes.len()).await.unwrap() == bytes);
    let all = 0..descriptor.shard_pages();
    assert!(base.pages(2, all.clone()).await.unwrap().bytes == intact[2]);

    shards[2][20] ^= 1;
    let (base, _) = reader(&descriptor, serving(&shards));
    assert_eq!(read(&base, 0..100).await.unwrap_err().kind(), LOST);
    let rebuilt = base.pages(0, all).await.unwrap();
    assert_eq!(corrupt_pages(FIRST(), 0, &rebuilt.bytes), [0]);
    assert!(rebuilt.corrupt == [0] && rebuilt.bytes[PAGE_BYTES..] == intact[0][PAGE_BYTES..]);
}

#[test]
fn records_are_verified_in_pieces_of_any_length() {
    let key = |n| NeedleKey::new(n).unwrap();
    let records: Vec<u8> =
        (1..=3).flat_map(|n| encode_tombstone(key(n), Cookie(9), Ts(n))).collect();
    for piece in [1, 19, 21, 96] {
        let mut stream = RecordStream::new(8, 8);
        let mut rows = Vec::new();
        records.chunks(piece).for_each(|bytes| stream.push(bytes, &mut rows).unwrap());
        let last =
            BaseRow { key: key(3), cookie: Cookie(9), size: 0, offset: Offset::from_units(9) };
        assert_eq!((rows.len(), rows[2], stream.end(), stream.newest_stamp), (3, last, 104, Ts(3)));
    }
    let mut corrupt = records;
    corrupt[33] ^= 1;
    assert!(RecordStream::new(8, 8).push(&corrupt, &mut Vec::new()).is_err());
}

#[test]
fn a_row_detects_every_flipped_bit() {
    let offset = Offset::from_units((1 << 40) - 1);
    let row =
        BaseRow { key: NeedleKey::new(u64::MAX).unwrap(), cookie: Cookie(5), size: 77, offset };
    assert_eq!(BaseRow::parse(&row.encode()), Some(row));
    for bit in 0..8 * ROW_BYTES {
        let mut bytes = row.encode();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(BaseRow::parse(&bytes), None, "bit {bit}");
    }
}
