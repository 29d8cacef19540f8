//! Compresses an upload that has arrived, before it enters the volume's log.
//!
//! The upload's own data is only read: a write that is repeated in a new epoch, and an S3 gateway
//! that shares the buffer, still need it. Compression is optional. If it saves too little, or lacks
//! a core, memory or disk space, the file is stored plain.

use std::{io, time::Duration};

use bytes::Bytes;
use flate2::Crc;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{
    blocking::on_blocking_pool,
    collector::Collector,
    deflate::Deflater,
    gunzip::{CorePermits, cores},
    randomness::looks_random,
};
use crate::{
    disk::DataDir,
    engine::needle_data::NeedleData,
    format::{DataLen, GZIP_BLOCK_BYTES, GZIP_HEADER, GzipTable, NewNeedle},
};

/// The size below which the table and the gzip framing would take much of the saving.
const MIN_BYTES: u64 = 2 << 10;
/// The size up to which data is compressed on its connection's thread, in about 150 µs.
const INLINE_BYTES: u64 = 16 << 10;
/// The data that is compressed with one permit, so that a large upload shares the cores.
const STEP_BYTES: u64 = 1 << 20;
/// How long an upload waits for its first permit. On a server that is short of CPU, a prompt response
/// matters more than the space.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// How long an upload waits for each further permit. Others may hold theirs while a disk hangs.
const LATER_WAIT: Duration = Duration::from_secs(10);

static CORES: CorePermits = CorePermits::new(cores);
/// The deflaters that are not in use. Each takes half a megabyte, which is too much to give one to
/// every thread of the blocking pool.
static IDLE: Mutex<Vec<Deflater>> = Mutex::new(Vec::new());

/// The compressed form of `plain`, or `None` if the needle is to be stored as it is. Large output
/// may be spooled in `dir`.
pub(super) async fn compress(
    plain: &NewNeedle<NeedleData>,
    dir: &DataDir,
) -> Option<NewNeedle<NeedleData>> {
    let is_candidate = plain.data.data_len() >= MIN_BYTES
        && !plain.meta.is_gzipped
        && !plain.meta.is_chunk_manifest;
    // The check of data in memory comes before the allocation of the future.
    if !is_candidate || (!plain.data.is_spooled() && looks_random(&plain.data).ok()?) {
        return None;
    }
    let compressed = Box::pin(try_compress(plain, dir)).await;
    compressed.inspect_err(|error| tracing::warn!("a file is stored uncompressed: {error}")).ok()?
}

async fn try_compress(
    plain: &NewNeedle<NeedleData>,
    dir: &DataDir,
) -> io::Result<Option<NewNeedle<NeedleData>>> {
    let data = plain.data.clone();
    if data.is_spooled() && on_blocking_pool(move || looks_random(&data)).await? {
        return Ok(None);
    }
    let plain_len = plain.data.data_len();
    let mut encoder = Encoder::new(plain.data.clone());
    let mut output = Collector::for_compression(dir, plain_len);
    while encoder.position < plain_len {
        let Some((advanced, piece)) = run_step(encoder).await? else { return Ok(None) };
        encoder = advanced;
        let saves_enough = 8 * encoder.output_len <= 7 * encoder.position;
        if !saves_enough || output.push(piece).await.is_err() {
            return Ok(None);
        }
    }
    let Ok((data, checksums)) = output.finish().await else { return Ok(None) };
    let plain_len = u32::try_from(plain_len).map_err(io::Error::other)?;
    let table = GzipTable::new(plain_len, plain.checksum, encoder.block_ends);
    let checksum = checksums.whole();
    let meta = table.add_to(&plain.meta, &checksums);
    Ok(meta.map(|meta| NewNeedle { key: plain.key, cookie: plain.cookie, data, checksum, meta }))
}

/// Runs the encoder's next step, and returns its output. `None` if no core is free in time.
async fn run_step(mut encoder: Encoder) -> io::Result<Option<(Encoder, Bytes)>> {
    if encoder.plain.data_len() <= INLINE_BYTES {
        return encoder.step().map(|piece| Some((encoder, piece)));
    }
    let limit = if encoder.position == 0 { FIRST_WAIT } else { LATER_WAIT };
    let Ok(Ok(core)) = timeout(limit, CORES.acquire()).await else { return Ok(None) };
    on_blocking_pool(move || {
        // The work holds the permit, because it continues even if its caller is cancelled.
        let _core = core;
        encoder.step().map(|piece| Some((encoder, piece)))
    })
    .await
}

/// Writes the gzip member of one needle.
struct Encoder {
    plain: NeedleData,
    /// The length of the plain data that has been compressed.
    position: u64,
    /// The CRC-32 of that data, for gzip's trailer.
    crc: Crc,
    output_len: u64,
    block_ends: Vec<u32>,
}

impl Encoder {
    fn new(plain: NeedleData) -> Self {
        Self { plain, position: 0, crc: Crc::new(), output_len: 0, block_ends: Vec::new() }
    }

    /// Compresses the next [`STEP_BYTES`], and returns the output. Blocks.
    fn step(&mut self) -> io::Result<Bytes> {
        let idle = IDLE.lock().pop();
        let mut deflater = idle.unwrap_or_else(Deflater::new);
        let len = self.plain.data_len();
        let end = len.min(self.position + STEP_BYTES);
        let mut output = Vec::with_capacity((end - self.position) as usize / 2);
        if self.position == 0 {
            output.extend(GZIP_HEADER);
        }
        while self.position < end {
            let block_len = GZIP_BLOCK_BYTES.min((end - self.position) as usize);
            let block = self.plain.read_at(self.position, block_len)?;
            self.crc.update(&block);
            self.position += block_len as u64;
            output.extend_from_slice(deflater.deflate(&block, self.position == len)?);
            let block_end = self.output_len + output.len() as u64;
            self.block_ends.push(block_end.try_into().map_err(io::Error::other)?);
        }
        if self.position == len {
            output.extend([self.crc.sum(), self.crc.amount()].map(u32::to_le_bytes).as_flattened());
        }
        IDLE.lock().push(deflater);
        self.output_len += output.len() as u64;
        Ok(output.into())
    }
}
