//! Encodes bases into shards that are held in memory, by holders that may be dead or hang.

use std::{io, ops::Range, sync::Arc};

use bytes::Bytes;
use dulse_shared::{
    id::{ClusterId, Collection, ServerId, Ts, VolumeId},
    wire::{Epoch, ErasureCode, GenerationId, ShardId},
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::erasure::*;

pub(super) const FIRST: fn() -> ShardId = || ShardId {
    volume: VolumeId::new(7).unwrap(),
    generation: GenerationId::from(0x0123_4567_89ab_cdef),
    number: 0,
};

#[derive(Clone, Debug)]
pub(super) enum Holder {
    Serves(Vec<u8>),
    Dead,
    Hangs,
}

#[derive(Debug)]
pub(super) struct Memory {
    pub(super) holders: Mutex<Vec<Holder>>,
    pub(super) fetches: Mutex<usize>,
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

    fn distance(&self, _: ServerId, _: ShardId) -> ShardProximity {
        ShardProximity::Remote
    }

    fn note_slow(&self, _: ServerId) {}

    fn runtime(&self) -> &Handle {
        &self.runtime
    }
}

/// A base of `len` arbitrary bytes without rows, and its shards.
pub(super) fn encode(code: &str, len: usize) -> (Vec<u8>, Descriptor, Vec<Vec<u8>>) {
    let base: Vec<u8> =
        (0..len as u32).map(|n| (n.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
    let (descriptor, shards) = encode_bytes(code, &base);
    (base, descriptor, shards)
}

pub(super) fn encode_bytes(code: &str, base: &[u8]) -> (Descriptor, Vec<Vec<u8>>) {
    let code: ErasureCode = code.parse().unwrap();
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
        records_end: base.len() as u64,
        own_from: 8,
        rows: 0,
        rows_crc32c: 0,
        shard_checksums: encoder.finish().unwrap(),
    };
    (descriptor, shards)
}

pub(super) fn reader(descriptor: &Descriptor, holders: Vec<Holder>) -> (BaseReader, Arc<Memory>) {
    let memory =
        Arc::new(Memory { holders: holders.into(), fetches: 0.into(), runtime: Handle::current() });
    let descriptor = Arc::new(descriptor.clone());
    (BaseReader { descriptor, holders: Arc::default(), access: memory.clone() }, memory)
}

pub(super) fn serving(shards: &[Vec<u8>]) -> Vec<Holder> {
    shards.iter().cloned().map(Holder::Serves).collect()
}

pub(super) async fn read(base: &BaseReader, range: Range<usize>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; range.len()];
    base.read(&mut bytes, range.start as u64).await.map(|()| bytes)
}
