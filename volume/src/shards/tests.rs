//! Bases in memory: every loss pattern, corrupt and misplaced pages, hanging holders, and the shard store.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use dulse_shared::{
    id::{ClusterId, Collection, Cookie, NeedleKey, ServerId, Ts, VolumeId},
    wire::{Epoch, ErasureCode, GenerationId, ShardId},
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::*;
use crate::format::{Offset, encode_tombstone};

const FIRST: fn() -> ShardId = || ShardId {
    volume: VolumeId::new(7).unwrap(),
    generation: GenerationId::from(0x0123_4567_89ab_cdef),
    number: 0,
};

#[derive(Clone, Debug)]
enum Holder {
    Serves(Vec<u8>),
    Dead,
    Hangs,
}

#[derive(Debug)]
struct Memory {
    holders: Mutex<Vec<Holder>>,
    fetches: Mutex<usize>,
    runtime: Handle,
}

impl ShardAccess for Memory {
    fn fetch(
        &self,
        _: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Bytes>> {
        *self.fetches.lock() += 1;
        let range = pages.start as usize * PAGE_BYTES..pages.end as usize * PAGE_BYTES;
        match &self.holders.lock()[usize::from(shard.number)] {
            Holder::Serves(bytes) => std::future::ready(Ok(bytes[range].to_vec().into())).boxed(),
            Holder::Dead => std::future::ready(Err(io::Error::other("dead"))).boxed(),
            Holder::Hangs => std::future::pending().boxed(),
        }
    }

    fn describe(&self, _: ServerId, _: ShardId) -> BoxFuture<'_, io::Result<Trailer>> {
        unreachable!("reads need no trailer")
    }

    fn scrub(&self, _: ServerId, _: ShardId, _: Range<u64>) -> BoxFuture<'_, io::Result<Vec<u64>>> {
        unreachable!("reads do not scrub")
    }

    fn distance(&self, _: ServerId, _: ShardId) -> Distance {
        Distance::Remote
    }

    fn note_slow(&self, _: ServerId) {}

    fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

/// A base of `len` arbitrary bytes without rows, and its shards.
pub(super) fn encode(code: &str, len: usize) -> (Vec<u8>, Descriptor, Vec<Vec<u8>>) {
    let code: ErasureCode = code.parse().unwrap();
    let base: Vec<u8> =
        (0..len as u32).map(|n| (n.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
    let mut shards = vec![Vec::new(); code.total_shards()];
    let sink = |blocks: Vec<Bytes>| {
        shards.iter_mut().zip(blocks).for_each(|(shard, block)| shard.extend_from_slice(&block));
        Ok(())
    };
    let mut encoder = StripeEncoder::new(FIRST(), code, sink).unwrap();
    base.chunks(70_001).for_each(|piece| encoder.push(piece).unwrap());
    let descriptor = Descriptor {
        version: Descriptor::VERSION,
        cluster: ClusterId::from(1),
        volume: FIRST().volume,
        collection: Collection::default(),
        generation: FIRST().generation,
        code,
        encoded_in: Epoch(1),
        newest_stamp: Ts(0),
        records_start: 8,
        records_end: len as u64,
        own_from: 8,
        rows: 0,
        rows_crc32c: 0,
        shard_checksums: encoder.finish().unwrap(),
    };
    (base, descriptor, shards)
}

fn reader(descriptor: &Descriptor, holders: Vec<Holder>) -> (BaseReader, Arc<Memory>) {
    let memory =
        Arc::new(Memory { holders: holders.into(), fetches: 0.into(), runtime: Handle::current() });
    let descriptor = Arc::new(descriptor.clone());
    (BaseReader { descriptor, holders: Arc::default(), access: memory.clone() }, memory)
}

fn serving(shards: &[Vec<u8>]) -> Vec<Holder> {
    shards.iter().cloned().map(Holder::Serves).collect()
}

async fn read(base: &BaseReader, range: Range<usize>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; range.len()];
    base.read(&mut bytes, range.start as u64).await.map(|()| bytes)
}

#[tokio::test]
async fn any_m_losses_are_survived_and_one_more_is_an_error() {
    for code in ["2+1", "2+2", "3+2", "4+2", "6+3"] {
        let (bytes, descriptor, shards) = encode(code, 100_003);
        for lost in 0..1_u32 << shards.len() {
            let mut holders = serving(&shards);
            (0..shards.len())
                .filter(|n| lost >> n & 1 == 1)
                .for_each(|n| holders[n] = Holder::Dead);
            let found = read(&reader(&descriptor, holders).0, 0..bytes.len()).await;
            match lost.count_ones() as usize <= descriptor.code.parity_shards() {
                true => assert!(found.unwrap() == bytes, "{code} without {lost:b}"),
                false => assert_eq!(found.unwrap_err().kind(), UNAVAILABLE),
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
    assert_eq!(read(&base, 0..100).await.unwrap_err().kind(), UNAVAILABLE);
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
        let (mut stream, mut rows) = (RecordStream::new(8, 8), Vec::new());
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
