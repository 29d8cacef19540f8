//! Collects the chunks of a body into one needle's data, and checksums them as they arrive.
//!
//! Up to a megabyte stays in memory, and a body of one chunk, as small ones are, is not copied. A
//! longer body stays in memory if its length is known and [`large_buffer`] has space for it. Any
//! other goes into a spool file.

use bytes::{Bytes, BytesMut};
use dulse_shared::{net::body_budget::BodyBudget, wire::Problem};
use tokio::sync::Semaphore;

use super::{
    large_buffer::{self, BufferPermit},
    spooler::{SpoolSource, Spooler},
};
use crate::{
    disk::DataDir,
    engine::needle_data::NeedleData,
    format::{BlockChecksums, BlockHasher},
};

/// The size up to which an upload always stays in memory, since a spool's buffers may take as much.
/// A larger upload is budgeted as spooled, even if `large_buffer` finds memory for it.
pub(crate) const SPOOLED_ABOVE_BYTES: u64 = 1 << 20;
/// How many bytes a body with a large declared length must send before it gets a buffer or disk
/// space for that whole length.
const ANNOUNCED_LARGE_ABOVE_BYTES: u64 = 128 << 10;

/// How much of a body of the `expected` length is received before it counts as large.
pub(crate) fn large_above_bytes(expected: Option<u64>) -> u64 {
    match expected {
        Some(len) if len > SPOOLED_ABOVE_BYTES => ANNOUNCED_LARGE_ABOVE_BYTES,
        _ => SPOOLED_ABOVE_BYTES,
    }
}

/// Collects a body's chunks in memory or in a spool file, and checksums them.
#[derive(Debug)]
pub(crate) struct Collector<'a> {
    /// The directory for a spool file.
    dir: &'a DataDir,
    sender: SpoolSource<'a>,
    /// The body's total length, if it is known.
    expected: Option<u64>,
    first: Bytes,
    joined: BytesMut,
    hasher: BlockHasher,
    budget: &'static Semaphore,
    lease: Option<BufferPermit>,
    spooler: Option<Spooler>,
}

impl<'a> Collector<'a> {
    /// Creates a collector for records that another replica sends.
    pub(crate) fn new(dir: &'a DataDir, expected: Option<u64>) -> Self {
        let first = Bytes::new();
        let joined = BytesMut::new();
        let budget = &*large_buffer::BUDGET;
        let hasher = BlockHasher::default();
        let sender = SpoolSource::Replica;
        Self { dir, sender, expected, first, joined, hasher, budget, lease: None, spooler: None }
    }

    /// Creates a collector for a client's upload. `large_uploads` is the budget of the uploads with
    /// which it competes for disk space.
    pub(crate) fn for_upload(
        dir: &'a DataDir,
        expected: Option<u64>,
        large_uploads: &'a BodyBudget,
    ) -> Self {
        Self { sender: SpoolSource::Client(large_uploads), ..Self::new(dir, expected) }
    }

    pub(crate) async fn push(&mut self, chunk: Bytes) -> Result<(), Problem> {
        let len = self.len() + chunk.len() as u64;
        self.hasher.update(&chunk);
        if let Some(spooler) = &mut self.spooler {
            return spooler.push(chunk).await;
        }
        // Take the buffer only now, so that a sender that declares much and sends little holds none
        // of the budget.
        if len > large_above_bytes(self.expected) && self.lease.is_none() {
            self.lease =
                self.expected.and_then(|expected| BufferPermit::take(self.budget, expected));
            if let Some(lease) = &self.lease {
                let received = std::mem::replace(&mut self.joined, lease.buffer());
                self.joined.extend_from_slice(&received);
            }
        }
        if len > self.memory_limit() {
            let mut spooler =
                Spooler::create(self.dir, self.sender, self.expected.unwrap_or(0)).await?;
            spooler.push(std::mem::take(&mut self.first)).await?;
            spooler.push(std::mem::take(&mut self.joined).freeze()).await?;
            spooler.push(chunk).await?;
            (self.spooler, self.lease) = (Some(spooler), None);
            return Ok(());
        }
        self.join(chunk);
        Ok(())
    }

    fn memory_limit(&self) -> u64 {
        self.lease.as_ref().map_or(large_above_bytes(self.expected), BufferPermit::bytes)
    }

    fn join(&mut self, chunk: Bytes) {
        if self.len() == 0 && self.lease.is_none() {
            self.first = chunk;
            return;
        }
        let held = self.len() as usize;
        let expected = self.expected.unwrap_or(0).min(self.memory_limit()) as usize;
        self.joined.reserve(expected.max(held + chunk.len()) - self.joined.len());
        self.joined.extend_from_slice(&std::mem::take(&mut self.first));
        self.joined.extend_from_slice(&chunk);
    }

    /// The number of bytes collected so far.
    pub(crate) fn len(&self) -> u64 {
        let in_memory = (self.first.len() + self.joined.len()) as u64;
        in_memory + self.spooler.as_ref().map_or(0, Spooler::len)
    }

    /// Returns the collected data and its checksums.
    pub(crate) async fn finish(self) -> Result<(NeedleData, BlockChecksums), Problem> {
        if let Some(spooler) = self.spooler {
            return Ok((spooler.finish().await?, self.hasher.finish()));
        }
        let data = if self.joined.is_empty() { self.first } else { self.joined.freeze() };
        let data = match self.lease {
            Some(lease) => lease.attach(data),
            None => data,
        };
        Ok((data.into(), self.hasher.finish()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::disk::test_dir;

    #[tokio::test]
    async fn one_chunk_is_not_copied_and_several_are_joined() {
        let (disk, dir) = test_dir();
        let chunk = Bytes::from(b"hello ".to_vec());
        let mut collector = Collector::new(&dir, None);
        collector.push(Bytes::new()).await.unwrap();
        collector.push(chunk.clone()).await.unwrap();
        assert_eq!(collector.len(), 6);
        let (data, checksum) = collector.finish().await.unwrap();
        let NeedleData::Memory(data) = data else { panic!("it is small") };
        assert_eq!((data.as_ptr(), checksum.whole()), (chunk.as_ptr(), crc32c::crc32c(b"hello ")));

        let mut collector = Collector::new(&dir, Some(16));
        for part in ["hello ", "wide", " world"] {
            collector.push(Bytes::from_static(part.as_bytes())).await.unwrap();
        }
        let (data, checksum) = collector.finish().await.unwrap();
        assert!(matches!(data, NeedleData::Memory(data) if data == "hello wide world"));
        assert_eq!(checksum.whole(), crc32c::crc32c(b"hello wide world"));
        let (data, checksum) = Collector::new(&dir, None).finish().await.unwrap();
        assert!(
            matches!(data, NeedleData::Memory(data) if data.is_empty()) && checksum.whole() == 0
        );
        assert_eq!(disk.paths().len(), 1, "the directory's identity");
    }

    /// Collects `len` bytes, and checks that they come back intact.
    async fn collect(budget: &'static Semaphore, len: u64, expected: Option<u64>) -> NeedleData {
        let (_, dir) = test_dir();
        let whole: Vec<u8> = (0..len).map(|at| (at / 7 % 251) as u8).collect();
        let mut collector = Collector { budget, ..Collector::new(&dir, expected) };
        for chunk in whole.chunks(70_000) {
            collector.push(Bytes::copy_from_slice(chunk)).await.unwrap();
        }
        assert_eq!(collector.len(), len);
        let (data, checksum) = collector.finish().await.unwrap();
        assert_eq!(checksum.whole(), crc32c::crc32c(&whole));
        let mut read = Vec::new();
        data.reader().read_to_end(&mut read).unwrap();
        assert!(read == whole);
        data
    }

    #[tokio::test]
    async fn without_a_budget_what_is_longer_than_a_megabyte_is_spooled() {
        static NONE: Semaphore = Semaphore::const_new(0);
        for (len, is_spooled) in [(SPOOLED_ABOVE_BYTES, false), (SPOOLED_ABOVE_BYTES + 1, true)] {
            for expected in [None, Some(len)] {
                assert_eq!(collect(&NONE, len, expected).await.is_spooled(), is_spooled);
            }
        }
    }

    #[tokio::test]
    async fn a_large_body_of_known_length_holds_the_budget_until_its_data_is_dropped() {
        const LEN: u64 = 2 << 20;
        static BUDGET: Semaphore = Semaphore::const_new(3 << 20);
        assert!(collect(&BUDGET, LEN, None).await.is_spooled());
        assert!(collect(&BUDGET, LEN, Some(LEN - 1)).await.is_spooled(), "longer than announced");
        let held = collect(&BUDGET, LEN, Some(LEN)).await;
        assert!(!held.is_spooled());
        assert!(collect(&BUDGET, LEN, Some(LEN)).await.is_spooled());
        drop(held);
        assert_eq!(BUDGET.available_permits(), 3 << 20);
    }
}
