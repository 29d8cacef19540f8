//! Collects the chunks of a body into one needle's data, and checksums them as they arrive.
//!
//! Up to a megabyte stays in memory, and a body of one chunk is not copied. A
//! longer body stays in memory if its length is known and [`large_buffer`] has space for it. Any
//! other goes into a spool file.

use bytes::{Bytes, BytesMut};
use dulse_shared::{
    net::{body_budget::BodyBudget, body_custody::BodyCustody},
    wire::Problem,
};
use tokio::sync::Semaphore;

use super::{
    large_buffer::{self, LargeBuffer},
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
    custody: Option<&'a BodyCustody>,
    large: Option<LargeBuffer>,
    spooler: Option<Spooler>,
}

impl<'a> Collector<'a> {
    /// Creates a collector for records that another replica sends.
    pub(crate) fn new(dir: &'a DataDir, expected: Option<u64>) -> Self {
        Self {
            dir,
            sender: SpoolSource::Replica,
            expected,
            first: Bytes::new(),
            joined: BytesMut::new(),
            hasher: BlockHasher::default(),
            budget: &large_buffer::BUDGET,
            custody: None,
            large: None,
            spooler: None,
        }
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

    /// Creates a collector for the compressed form of an upload of `plain_len` bytes. It fails
    /// instead of waiting for disk space.
    pub(super) fn for_compression(dir: &'a DataDir, plain_len: u64) -> Self {
        Self { sender: SpoolSource::Compression, ..Self::new(dir, Some(plain_len)) }
    }

    /// Takes custody of the body for its sender, if it gets a large buffer. The chunks that are
    /// pushed must then be the whole body, unchanged.
    pub(crate) fn with_custody(self, custody: Option<&'a BodyCustody>) -> Self {
        Self { custody, ..self }
    }

    pub(crate) async fn push(&mut self, chunk: Bytes) -> Result<(), Problem> {
        let len = self.len() + chunk.len() as u64;
        self.hasher.update(&chunk);
        if let Some(spooler) = &mut self.spooler {
            return spooler.push(chunk).await;
        }
        // Only a master in this process sends such a chunk, and its own budget holds the memory.
        let is_buffered_by_sender = self.len() == 0
            && len > SPOOLED_ABOVE_BYTES
            && matches!(self.sender, SpoolSource::Client(_));
        if is_buffered_by_sender || len <= large_above_bytes(self.expected) {
            self.join(chunk);
            return Ok(());
        }
        if let Some(large) = self.large_buffer_for(len) {
            large.extend(&chunk);
            return Ok(());
        }
        let mut spooler =
            Spooler::create(self.dir, self.sender, self.expected.unwrap_or(0)).await?;
        spooler.push(self.take_from_memory()).await?;
        spooler.push(chunk).await?;
        self.spooler = Some(spooler);
        Ok(())
    }

    /// Returns a large buffer that has all bytes so far, and space for `len` in total. The buffer is
    /// taken only now, so that a sender that declares much and sends little holds none of the budget.
    fn large_buffer_for(&mut self, len: u64) -> Option<&mut LargeBuffer> {
        let expected = self.expected.filter(|expected| len <= *expected)?;
        if self.large.is_none() {
            let mut large = LargeBuffer::take(self.budget, expected, self.custody)?;
            large.extend(&self.take_from_memory());
            self.large = Some(large);
        }
        self.large.as_mut()
    }

    fn join(&mut self, chunk: Bytes) {
        if self.len() == 0 {
            self.first = chunk;
            return;
        }
        let held = self.len() as usize;
        let expected = self.expected.unwrap_or(0).min(large_above_bytes(self.expected)) as usize;
        self.joined.reserve(expected.max(held + chunk.len()) - self.joined.len());
        self.joined.extend_from_slice(&std::mem::take(&mut self.first));
        self.joined.extend_from_slice(&chunk);
    }

    /// Takes the collected bytes out of whichever field has them.
    fn take_from_memory(&mut self) -> Bytes {
        match self.large.take() {
            Some(large) => large.freeze(),
            None if self.joined.is_empty() => std::mem::take(&mut self.first),
            None => std::mem::take(&mut self.joined).freeze(),
        }
    }

    /// The number of bytes collected so far.
    pub(crate) fn len(&self) -> u64 {
        let large = self.large.as_ref().map_or(0, LargeBuffer::len);
        let in_memory = (self.first.len() + self.joined.len() + large) as u64;
        in_memory + self.spooler.as_ref().map_or(0, Spooler::len)
    }

    /// Returns the collected data and its checksums.
    pub(crate) async fn finish(mut self) -> Result<(NeedleData, BlockChecksums), Problem> {
        let data = match self.spooler.take() {
            Some(spooler) => spooler.finish().await?,
            None => self.take_from_memory().into(),
        };
        Ok((data, self.hasher.finish()))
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

    #[tokio::test]
    async fn a_body_in_custody_is_returned_with_its_budget_however_its_collection_ends() {
        const LEN: usize = 2 << 20;
        static BUDGET: Semaphore = Semaphore::const_new(LEN);
        let (_, dir) = test_dir();
        let whole: Vec<u8> = (0..LEN).map(|at| (at / 7 % 251) as u8).collect();
        let collect_first = async |len: usize, custody: &BodyCustody| {
            let collector = Collector { budget: &BUDGET, ..Collector::new(&dir, Some(LEN as u64)) };
            let mut collector = collector.with_custody(Some(custody));
            for chunk in whole[..len].chunks(70_000) {
                collector.push(Bytes::copy_from_slice(chunk)).await.unwrap();
            }
            if len == LEN {
                collector.finish().await.unwrap();
            }
        };
        for len in [LEN / 3, LEN] {
            let custody = BodyCustody::default();
            collect_first(len, &custody).await;
            let returned = custody.take_back().unwrap();
            assert!(custody.held_bytes() == len && returned == whole[..len]);
            let of_spooled = BodyCustody::default();
            collect_first(LEN, &of_spooled).await;
            assert_eq!((of_spooled.held_bytes(), of_spooled.take_back()), (0, None));
            drop(returned);
            assert_eq!(BUDGET.available_permits(), LEN);
        }
    }
}
