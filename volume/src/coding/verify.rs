//! Verifies a new shard generation before any replica is given up for it: every page of every
//! shard, the parity, every record and the index rows.

use std::{io, ops::Range};

use dulse_shared::wire::CodingOrder;
use dulse_shared_codec::Coder;
use futures_util::future::try_join_all;
use tokio_util::task::AbortOnDropHandle;

use super::{CodingService, jobs::Progress};
use crate::{
    erasure::{
        BaseReader, Descriptor, PAGE_BYTES, PAYLOAD_BYTES, Pages, RecordStream, ShardChecksum,
        codec_of, confirm_shards,
    },
    format::append_crc,
};

pub(super) fn verify(
    service: &CodingService,
    order: &CodingOrder,
    progress: &Progress,
) -> io::Result<()> {
    let access = service.access();
    let runtime = access.runtime().clone();
    let descriptor = runtime.block_on(confirm_shards(&*access, order.volume, &order.generation))?;
    let holders = order.generation.holders.as_slice().into();
    let base = BaseReader { descriptor: descriptor.clone(), holders, access };
    let fetch = |pages: Range<u64>| {
        let base = base.clone();
        AbortOnDropHandle::new(runtime.spawn(async move {
            let numbers = 0..base.descriptor.code.total_shards();
            try_join_all(numbers.map(|number| base.fetch(number, pages.clone()))).await
        }))
    };
    let mut verifier = Verifier::new(&descriptor)?;
    // Peeking fetches the next stripe while this one is verified.
    let mut stripes = descriptor.stripes().map(fetch).peekable();
    while let Some(stripe) = stripes.next() {
        let blocks = runtime.block_on(stripe)??;
        stripes.peek();
        verifier.take_stripe(&blocks)?;
        progress.note(verifier.position, descriptor.base_bytes())?;
        service.check_pending(order)?;
    }
    verifier.finish()
}

/// Verifies the stripes of a coded volume's base, which must be passed in order.
pub(crate) struct Verifier<'a> {
    descriptor: &'a Descriptor,
    encoder: Coder,
    parity: Vec<Vec<u8>>,
    checksums: Vec<ShardChecksum>,
    records: RecordStream,
    /// The number of bytes of the base that have been verified.
    position: u64,
    /// The checksum of the index rows that are derived from the records. It must equal
    /// `stored_rows_crc`.
    derived_rows_crc: u32,
    stored_rows_crc: u32,
}

impl<'a> Verifier<'a> {
    pub(crate) fn new(descriptor: &'a Descriptor) -> io::Result<Self> {
        Ok(Self {
            descriptor,
            encoder: codec_of(descriptor.code)?.encoder(),
            parity: vec![vec![0; PAYLOAD_BYTES]; descriptor.code.parity_shards()],
            checksums: vec![ShardChecksum::default(); descriptor.code.total_shards()],
            records: RecordStream::new(descriptor.records_start, descriptor.own_from),
            position: 0,
            derived_rows_crc: 0,
            stored_rows_crc: 0,
        })
    }

    pub(crate) fn take_stripe(&mut self, blocks: &[Pages]) -> io::Result<()> {
        for (number, (block, checksum)) in blocks.iter().zip(&mut self.checksums).enumerate() {
            if let Some(page) = block.corrupt.first() {
                return Err(io::Error::other(format!("page {page} of shard {number} is corrupt")));
            }
            checksum.append(&block.bytes);
        }
        let (data, parity) = blocks.split_at(self.descriptor.code.data_shards());
        let pages = blocks.first().map_or(0, |block| block.bytes.len() / PAGE_BYTES);
        for page in 0..pages {
            let inputs: Vec<&[u8]> = data.iter().map(|block| payload(block, page)).collect();
            self.encoder.apply(&inputs, &mut self.parity).map_err(io::Error::other)?;
            if !parity.iter().map(|block| payload(block, page)).eq(&self.parity) {
                return Err(io::Error::other("the parity does not match the data"));
            }
        }
        for block in data {
            (0..pages).try_for_each(|page| self.take_bytes(payload(block, page)))?;
        }
        Ok(())
    }

    fn take_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Descriptor { records_start, records_end, .. } = *self.descriptor;
        let index =
            |offset: u64| offset.saturating_sub(self.position).min(bytes.len() as u64) as usize;
        let records = &bytes[index(records_start)..index(records_end)];
        let stored_rows = &bytes[index(records_end)..index(self.descriptor.base_bytes())];
        let mut rows = Vec::new();
        self.records.push(records, &mut rows).map_err(|error| {
            io::Error::other(format!(
                "the record at offset {} is corrupt: {error}",
                self.records.end()
            ))
        })?;
        for row in rows {
            self.derived_rows_crc = append_crc(self.derived_rows_crc, &row.encode());
        }
        self.stored_rows_crc = append_crc(self.stored_rows_crc, stored_rows);
        self.position += bytes.len() as u64;
        Ok(())
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        let Descriptor { records_end, rows_crc32c, ref shard_checksums, .. } = *self.descriptor;
        if !self.checksums.iter().map(|checksum| &checksum.0).eq(shard_checksums) {
            return Err(io::Error::other("a shard's checksum does not match the descriptor"));
        }
        let rows_match = [self.derived_rows_crc, self.stored_rows_crc] == [rows_crc32c; 2];
        if self.records.end() != records_end || !rows_match {
            return Err(io::Error::other("the records do not match their rows"));
        }
        Ok(())
    }
}

fn payload(block: &Pages, page: usize) -> &[u8] {
    &block.bytes[page * PAGE_BYTES..][..PAYLOAD_BYTES]
}
