//! Gzip decompression with limits on the input per step, the buffered output, the total output and
//! the number of threads.
//!
//! A kilobyte of gzip can expand to a megabyte, so no declared length is trusted. Output is
//! produced in pieces of a fixed size, and each is checked before the next.

use std::{
    io::{self, BufRead, Read},
    ops::Range,
    sync::LazyLock,
};

use bytes::{Buf, Bytes, BytesMut};
use flate2::{bufread::MultiGzDecoder, read};
use futures_util::{Stream, StreamExt, TryStreamExt, future::ready, stream};
use tokio::sync::Semaphore;

use super::{
    blocking::on_blocking_pool,
    response_memory::{self, ResponseMemory},
};

/// The maximum decompressed size of one needle. It is far above any real needle, and far below what
/// a crafted one could expand to.
pub(crate) const MAX_OUTPUT_BYTES: u64 = 1 << 30;
/// The maximum output that is buffered to learn its length. Longer output is streamed without a
/// length.
pub(crate) const MAX_COLLECTED_BYTES: usize = 8 << 20;
/// The size of the output of one decompression step, which fits in the CPU cache.
const PIECE_BYTES: usize = 64 << 10;

/// Limits long decompressions to one per core. More would finish no sooner, and would take the
/// blocking pool's threads from disk I/O.
pub(crate) type CorePermits = LazyLock<Semaphore>;

pub(crate) fn cores() -> Semaphore {
    Semaphore::new(core_count())
}

pub(crate) fn core_count() -> usize {
    static COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, std::num::NonZero::get));
    *COUNT
}

/// Runs long work on the blocking pool, once one of the `cores` permits is free.
pub(crate) async fn run_with_permit<T: Send + 'static>(
    cores: &'static CorePermits,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let core = cores.acquire().await.map_err(io::Error::other)?;
    on_blocking_pool(move || {
        // The work holds the permit, because it continues even if its caller is cancelled.
        let _core = core;
        work()
    })
    .await
}

/// Whether data begins with the gzip magic number. Other programs flag some data as gzipped that
/// lacks it, and such data is sent as stored.
pub(crate) fn is_gzip(data: &[u8]) -> bool {
    data.starts_with(&[0x1f, 0x8b])
}

/// Decompresses `data` in memory. `None` if the output exceeds `limit` bytes.
pub(crate) fn collect(data: &[u8], limit: usize) -> io::Result<Option<Bytes>> {
    // The trailer's length is only a hint, which spares the copies of a growing buffer.
    let declared = data.last_chunk().map_or(0, |trailer| u32::from_le_bytes(*trailer) as usize);
    let mut output = Vec::with_capacity(declared.min(limit) + 1);
    let beyond = (limit as u64).saturating_add(1);
    MultiGzDecoder::new(data).take(beyond).read_to_end(&mut output)?;
    Ok((output.len() <= limit).then(|| output.into()))
}

/// Decompresses `data`, passes each piece to `see`, and returns the output's length. Fails if that
/// exceeds [`MAX_OUTPUT_BYTES`].
pub(crate) fn measure(data: impl Read, mut see: impl FnMut(&[u8])) -> io::Result<u64> {
    let mut decoder = read::MultiGzDecoder::new(data);
    let mut piece = vec![0; PIECE_BYTES];
    let mut len = 0;
    loop {
        let produced = decoder.read(&mut piece)?;
        if produced == 0 {
            return Ok(len);
        }
        len += produced as u64;
        if len > MAX_OUTPUT_BYTES {
            return Err(too_long());
        }
        see(&piece[..produced]);
    }
}

fn too_long() -> io::Error {
    let text = format!("the gzip data decompresses to more than {MAX_OUTPUT_BYTES} bytes");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Decompresses a gzip stream in pieces of at most 64 KiB. The stream ends with an error if the
/// input fails, is invalid, or expands beyond [`MAX_OUTPUT_BYTES`].
pub(crate) fn decompress<S>(input: S) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static
where
    S: Stream<Item = io::Result<Bytes>> + Send + 'static,
{
    let arrived = PendingInput { pending: Bytes::new(), is_whole: false };
    let walk =
        GunzipStream { input: Box::pin(input), decoder: MultiGzDecoder::new(arrived), sent: 0 };
    stream::try_unfold(walk, GunzipStream::next)
}

/// Like [`decompress`], for a range of the output. All that precedes it is decompressed too.
pub(crate) fn decompress_range<S>(
    input: S,
    range: Range<u64>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static
where
    S: Stream<Item = io::Result<Bytes>> + Send + 'static,
{
    decompress(input).scan(0, move |position: &mut u64, piece| {
        let start = *position;
        let part = piece.map(|piece| {
            *position += piece.len() as u64;
            let within = |offset: u64| (offset.clamp(start, *position) - start) as usize;
            piece.slice(within(range.start)..within(range.end))
        });
        ready((start < range.end).then_some(part))
    })
}

/// Returns the decompressed length of a gzip stream.
pub(crate) async fn measure_stream<S>(input: S) -> io::Result<u64>
where
    S: Stream<Item = io::Result<Bytes>> + Send + 'static,
{
    decompress(input)
        .try_fold(0_u64, |sum, piece| async move { Ok(sum + piece.len() as u64) })
        .await
}

/// The input that has arrived for the gzip decoder. When it runs out, reads return `WouldBlock`
/// unless the input is complete.
struct PendingInput {
    pending: Bytes,
    is_whole: bool,
}

impl Read for PendingInput {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(into)?;
        self.consume(len);
        Ok(len)
    }
}

impl BufRead for PendingInput {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.pending.is_empty() && !self.is_whole {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(&self.pending)
    }

    fn consume(&mut self, len: usize) {
        self.pending.advance(len);
    }
}

struct GunzipStream<S> {
    input: std::pin::Pin<Box<S>>,
    decoder: MultiGzDecoder<PendingInput>,
    sent: u64,
}

impl<S: Stream<Item = io::Result<Bytes>>> GunzipStream<S> {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        // Let other tasks run: there may be a gigabyte of output, and no consumer that makes this
        // task wait.
        tokio::task::yield_now().await;
        let len = response_memory::share(PIECE_BYTES);
        let held = ResponseMemory::piece(len);
        let mut piece = BytesMut::zeroed(len);
        loop {
            match self.decoder.read(&mut piece) {
                Ok(0) => return Ok(None),
                Ok(produced) => {
                    self.sent += produced as u64;
                    if self.sent > MAX_OUTPUT_BYTES {
                        return Err(too_long());
                    }
                    piece.truncate(produced);
                    return Ok(Some((held.with(piece), self)));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let arrived = self.decoder.get_mut();
                    match self.input.try_next().await? {
                        Some(chunk) => arrived.pending = chunk,
                        None => arrived.is_whole = true,
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(data).unwrap();
        encoder.finish().unwrap()
    }

    async fn collect_stream(chunks: Vec<Bytes>) -> io::Result<Vec<u8>> {
        let input = stream::iter(chunks.into_iter().map(Ok));
        let pieces: Vec<Bytes> = decompress(input).try_collect().await?;
        Ok(pieces.concat())
    }

    #[tokio::test]
    async fn what_was_gzipped_comes_out_in_one_piece_or_in_many() {
        let data: Vec<u8> = (0..300_000_u32).flat_map(|i| (i / 7).to_le_bytes()).collect();
        let mut zipped = gzip(&data[..1000]);
        zipped.extend(gzip(&data[1000..]));
        assert!(is_gzip(&zipped));
        assert_eq!(collect(&zipped, data.len()).unwrap().unwrap(), data);
        assert_eq!(collect(&zipped, data.len() - 1).unwrap(), None);
        assert_eq!(measure(&zipped[..], |_| {}).unwrap(), data.len() as u64);
        let chunks = zipped.chunks(777).map(Bytes::copy_from_slice).collect();
        assert_eq!(collect_stream(chunks).await.unwrap(), data);
    }

    #[tokio::test]
    async fn cut_or_foreign_input_is_an_error() {
        let zipped = gzip(&[7; 5000]);
        let cut = &zipped[..zipped.len() - 4];
        assert!(measure(cut, |_| {}).is_err());
        assert!(collect(b"no gzip at all", 100).is_err());
        assert!(collect_stream(vec![Bytes::copy_from_slice(cut)]).await.is_err());
    }

    #[tokio::test]
    async fn output_pieces_are_bounded_at_any_compression_ratio() {
        let zeros = vec![0; 8 << 20];
        let zipped = gzip(&zeros);
        let mut longest = 0;
        let see = |piece: &[u8]| longest = longest.max(piece.len());
        assert_eq!(measure(&zipped[..], see).unwrap(), zeros.len() as u64);
        assert!(longest <= PIECE_BYTES, "{longest}");
        let whole = stream::iter([Ok(Bytes::from(zipped))]);
        let pieces: Vec<Bytes> = decompress(whole).try_collect().await.unwrap();
        assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES));
        assert!(pieces.concat() == zeros);
    }

    #[tokio::test]
    async fn concurrent_decompressions_are_limited_to_the_number_of_cores() {
        use std::sync::atomic::{AtomicUsize, Ordering};
        static RUNNING: AtomicUsize = AtomicUsize::new(0);
        static MOST: AtomicUsize = AtomicUsize::new(0);
        static CORES: CorePermits = CorePermits::new(super::cores);
        let cores = std::thread::available_parallelism().unwrap().get();
        let jobs = (0..4 * cores).map(|_| {
            run_with_permit(&CORES, || {
                MOST.fetch_max(RUNNING.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                std::thread::sleep(std::time::Duration::from_millis(20));
                RUNNING.fetch_sub(1, Ordering::SeqCst);
                Ok(())
            })
        });
        futures_util::future::try_join_all(jobs).await.unwrap();
        assert_eq!(MOST.load(Ordering::SeqCst), cores);
    }

    #[test]
    fn a_decompression_bomb_is_rejected() {
        let mut bomb = Vec::new();
        let member = gzip(&vec![0; 64 << 20]);
        for _ in 0..17 {
            bomb.extend_from_slice(&member);
        }
        assert!(measure(&bomb[..], |_| {}).is_err());
        assert_eq!(collect(&bomb, MAX_COLLECTED_BYTES).unwrap(), None);
    }
}
