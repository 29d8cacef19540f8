//! Compresses an upload that has arrived, before it enters the volume's log.
//!
//! The upload's own data is only read: a write that is repeated in a new epoch, and an S3 gateway
//! that shares the buffer, still need it. Compression is optional. If it saves too little, or lacks
//! a core, memory or disk space, the file is stored plain.

use std::{io, pin::pin, time::Duration};

use bytes::Bytes;
use flate2::Crc;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{
    blocking::on_blocking_pool,
    collector::Collector,
    deflate::Deflater,
    gunzip::{CorePermits, core_count, cores, run_with_permit},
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
/// How long an upload of several steps waits for its turn. The wait slows the senders of an import
/// to the speed of compression.
const TURN_WAIT: Duration = Duration::from_secs(10);
/// How long a step may take, with its wait for a core. Others may hold theirs while a disk hangs.
const STEP_LIMIT: Duration = Duration::from_secs(3);

static CORES: CorePermits = CorePermits::new(cores);
/// Limits the uploads of several steps that compete for the cores. An upload that has begun then
/// finishes soon, and a small one waits behind few steps.
static TURNS: CorePermits = CorePermits::new(cores);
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
    let turn = if plain_len > STEP_BYTES {
        let Ok(turn) = timeout(TURN_WAIT, TURNS.acquire()).await else { return Ok(None) };
        Some(turn)
    } else {
        None
    };
    let step = |start| run_step(plain.data.clone(), start);
    let mut steps = pin!(run_steps(plain_len, core_count(), step));
    let mut member = GzipMember::default();
    let mut output = Collector::for_compression(dir, plain_len);
    while u64::from(member.crc.amount()) < plain_len {
        let Ok(Some(step)) = timeout(STEP_LIMIT, steps.next()).await else { return Ok(None) };
        let piece = member.append(step?, plain_len)?;
        let saves_enough = 8 * member.len <= 7 * u64::from(member.crc.amount());
        if !saves_enough || !matches!(timeout(STEP_LIMIT, output.push(piece)).await, Ok(Ok(()))) {
            return Ok(None);
        }
    }
    drop(turn);
    let Ok((data, checksums)) = output.finish().await else { return Ok(None) };
    let table = GzipTable::new(member.crc.amount(), plain.checksum, member.block_ends);
    let checksum = checksums.whole();
    let meta = table.add_to(&plain.meta, &checksums);
    Ok(meta.map(|meta| NewNeedle { key: plain.key, cookie: plain.cookie, data, checksum, meta }))
}

/// Runs the `step` for each start in `plain_len` bytes, `parallelism` at a time, and yields the results in
/// order. The first runs alone, because it usually shows whether the data compresses.
fn run_steps<F: Future>(
    plain_len: u64,
    parallelism: usize,
    step: impl Fn(u64) -> F,
) -> impl Stream<Item = F::Output> {
    let first = stream::once(step(0));
    let later = stream::iter((STEP_BYTES..plain_len).step_by(STEP_BYTES as usize)).map(step);
    first.chain(later.buffered(parallelism))
}

async fn run_step(plain: NeedleData, start: u64) -> io::Result<Step> {
    if plain.data_len() <= INLINE_BYTES {
        return Step::compress(&plain, start);
    }
    run_with_permit(&CORES, move || Step::compress(&plain, start)).await
}

/// The compressed form of up to [`STEP_BYTES`]. The first step begins with the gzip header.
struct Step {
    output: Vec<u8>,
    /// The offset in `output` at which each block ends.
    block_ends: Vec<usize>,
    /// The CRC-32 and the length of the plain data.
    crc: Crc,
}

impl Step {
    /// Compresses the part of `plain` that begins at `start`. Blocks.
    fn compress(plain: &NeedleData, start: u64) -> io::Result<Self> {
        let idle = IDLE.lock().pop();
        let mut deflater = idle.unwrap_or_else(Deflater::new);
        let len = plain.data_len();
        let end = len.min(start + STEP_BYTES);
        let output = Vec::with_capacity((end - start) as usize / 2);
        let mut step = Self { output, block_ends: Vec::new(), crc: Crc::new() };
        if start == 0 {
            step.output.extend(GZIP_HEADER);
        }
        for position in (start..end).step_by(GZIP_BLOCK_BYTES) {
            let block = plain.read_at(position, GZIP_BLOCK_BYTES.min((end - position) as usize))?;
            let is_last = position + block.len() as u64 == len;
            step.crc.update(&block);
            step.output.extend_from_slice(deflater.deflate(&block, is_last)?);
            step.block_ends.push(step.output.len());
        }
        IDLE.lock().push(deflater);
        Ok(step)
    }
}

/// Joins the steps of one needle into a gzip member.
#[derive(Default)]
struct GzipMember {
    /// The CRC-32 and the length of the plain data so far, for gzip's trailer.
    crc: Crc,
    len: u64,
    block_ends: Vec<u32>,
}

impl GzipMember {
    /// Returns the bytes that the next `step` adds, with the trailer if it completes `plain_len`.
    fn append(&mut self, step: Step, plain_len: u64) -> io::Result<Bytes> {
        let Step { mut output, block_ends, crc } = step;
        for end in block_ends {
            self.block_ends.push((self.len + end as u64).try_into().map_err(io::Error::other)?);
        }
        if self.len == 0 {
            self.crc = crc;
        } else {
            self.crc.combine(&crc);
        }
        if u64::from(self.crc.amount()) == plain_len {
            output.extend([self.crc.sum(), self.crc.amount()].map(u32::to_le_bytes).as_flattened());
        }
        self.len += output.len() as u64;
        Ok(output.into())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_steps_after_the_first_run_in_parallel() {
        let begun = RefCell::new(Vec::new());
        let step = async |start| {
            begun.borrow_mut().push(start / STEP_BYTES);
            if start > 0 {
                std::future::pending::<()>().await;
            }
        };
        let mut steps = pin!(run_steps(8 * STEP_BYTES, 3, &step));
        assert_eq!(steps.next().now_or_never(), Some(Some(())));
        assert_eq!(*begun.borrow(), [0]);
        assert_eq!(steps.next().now_or_never(), None);
        assert_eq!(*begun.borrow(), [0, 1, 2, 3]);
    }
}
