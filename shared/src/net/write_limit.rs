//! A write timeout for connections whose peer has stopped reading.
//!
//! Such a client would otherwise hold a connection slot, and the file and memory of its response, indefinitely. Only a
//! blocked write counts, so idle connections and slow handlers are unaffected. Read timeouts are separate.
//!
//! Kernel buffers and proxies make a steady reader's progress visible only in bursts. So the kernel's unsent data is
//! kept small, and the bytes written extend the timeout by the time that a slow reader needs to consume them.

use std::{
    future::Future,
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

use super::socket_memory::BudgetedStream;

/// The limit on unsent data in the kernel, which makes a slow reader's progress visible: the kernel
/// wakes a writer once half of this is sent. By default it waits for a third of its buffer, 1.3 MB.
const MAX_UNSENT_BYTES: u32 = 256 << 10;
/// The limit on unsent data for a peer that has earned the maximum time credit, which covers the
/// longer wait between wakeups. Frequent wakeups cost a fast download a third of its CPU time.
const FAST_PEER_UNSENT_BYTES: u32 = 3 << 20;
/// The number of written bytes that earn a peer one more timeout period of credit: 8.5 KiB/s for a
/// timeout of a minute.
const BYTES_PER_LIMIT: f64 = (512 << 10) as f64;
/// The cap on a peer's time credit, in timeout periods.
const MAX_EARNED_LIMITS: u32 = 5;

/// A connection whose writes fail with [`io::ErrorKind::TimedOut`] after blocking for `limit` or
/// for the peer's credit, whichever is longer.
#[derive(Debug)]
pub(super) struct WriteLimited<I> {
    io: I,
    limit: Duration,
    /// The peer's time credit: how long a slow reader may still need for the bytes written so far.
    earned: Duration,
    /// When the pending write began to block, and its timeout.
    waiting: Option<(Instant, Pin<Box<Sleep>>)>,
    /// A callback that runs once, when the peer's time credit reaches its cap.
    on_fast_peer: Option<fn(&mut I)>,
}

impl WriteLimited<BudgetedStream> {
    pub(super) fn tcp(stream: TcpStream, limit: Duration) -> Self {
        let mut stream = BudgetedStream::new(stream);
        stream.limit_unsent(MAX_UNSENT_BYTES);
        let raise = |stream: &mut BudgetedStream| stream.limit_unsent(FAST_PEER_UNSENT_BYTES);
        Self { on_fast_peer: Some(raise), ..Self::new(stream, limit) }
    }
}

impl<I> WriteLimited<I> {
    fn new(io: I, limit: Duration) -> Self {
        Self { io, limit, earned: Duration::ZERO, waiting: None, on_fast_peer: None }
    }

    /// Passes a write's result through, or fails a write that has been blocked for too long.
    fn limited(
        &mut self,
        context: &mut Context<'_>,
        outcome: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = &outcome {
            self.earn(*written.as_ref().unwrap_or(&0));
            return outcome;
        }
        let limit = self.limit.max(self.earned);
        let (_, timeout) =
            self.waiting.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(limit))));
        timeout.as_mut().poll(context).map(|()| {
            let reason = format!("write timed out: the peer read no data for {limit:.0?}");
            Err(io::Error::new(io::ErrorKind::TimedOut, reason))
        })
    }

    fn earn(&mut self, bytes: usize) {
        let waited = self.waiting.take().map_or(Duration::ZERO, |(since, _)| since.elapsed());
        let more = self.limit.mul_f64(bytes as f64 / BYTES_PER_LIMIT);
        let most = self.limit * MAX_EARNED_LIMITS;
        self.earned = (self.earned.saturating_sub(waited) + more).min(most);
        if let Some(on_fast_peer) = self.on_fast_peer.take_if(|_| self.earned == most) {
            on_fast_peer(&mut self.io);
        }
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for WriteLimited<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for WriteLimited<I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.io).poll_write(context, bytes);
        self.limited(context, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.io).poll_write_vectored(context, slices);
        self.limited(context, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_millis(400);

    #[tokio::test]
    async fn a_write_times_out_if_the_peer_reads_nothing() {
        let (ours, peer) = duplex(64);
        let mut ours = WriteLimited::new(ours, LIMIT);
        let written = tokio::time::timeout(LIMIT * 50, ours.write_all(&[7; 65])).await;
        let error = written.expect("it has an end").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(peer);
    }

    #[tokio::test]
    async fn a_slow_reader_receives_everything() {
        let (ours, mut peer) = duplex(1);
        let reading = async {
            let mut taken = Vec::new();
            while taken.len() < 12 {
                sleep(LIMIT / 8).await;
                taken.push(peer.read_u8().await.unwrap());
            }
            taken
        };
        // The whole write exceeds the timeout, but no single byte does.
        let mut ours = WriteLimited::new(ours, LIMIT);
        let (written, taken) = tokio::join!(ours.write_all(&[7; 12]), reading);
        written.unwrap();
        assert_eq!(taken, [7; 12]);
    }

    /// [`LIMIT`] stands for a minute, in which this reader takes 1,200 KiB.
    #[tokio::test]
    async fn a_steady_reader_of_20_kib_a_second_behind_a_large_buffer_gets_everything() {
        const BURST_BYTES: usize = 1500 << 10;
        let (ours, mut peer) = duplex(BURST_BYTES);
        let reading = async {
            for _ in 0..3 {
                sleep(LIMIT * 5 / 4).await;
                peer.read_exact(&mut vec![0; BURST_BYTES]).await?;
            }
            Ok(())
        };
        let mut ours = WriteLimited::new(ours, LIMIT);
        let object = vec![7; 3 * BURST_BYTES];
        tokio::try_join!(biased; reading, ours.write_all(&object)).unwrap();
    }

    #[tokio::test]
    async fn a_peer_cannot_earn_more_than_a_few_limits() {
        let mut ours = WriteLimited::new(tokio::io::sink(), LIMIT);
        ours.write_all(&vec![7; 16 << 20]).await.unwrap();
        assert_eq!(ours.earned, LIMIT * MAX_EARNED_LIMITS);
    }

    #[tokio::test]
    #[cfg(all(target_os = "linux", not(feature = "portable-io")))]
    async fn the_kernel_queues_more_only_for_a_peer_that_has_earned_the_time_to_read_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut ours = WriteLimited::tcp(stream, LIMIT);
        for expected in [MAX_UNSENT_BYTES, MAX_UNSENT_BYTES, FAST_PEER_UNSENT_BYTES] {
            ours.earn(1 << 20);
            assert_eq!(ours.io.socket().tcp_notsent_lowat().unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn a_read_may_wait_for_longer_than_the_limit() {
        let (ours, mut peer) = duplex(64);
        let mut ours = WriteLimited::new(ours, LIMIT / 8);
        let sending = async {
            sleep(LIMIT).await;
            peer.write_u8(7).await.unwrap();
        };
        let (read, ()) = tokio::join!(ours.read_u8(), sending);
        assert_eq!(read.unwrap(), 7);
        ours.write_u8(8).await.unwrap();
        assert_eq!(peer.read_u8().await.unwrap(), 8);
    }
}
