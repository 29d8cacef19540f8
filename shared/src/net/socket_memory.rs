//! Keeps the kernel's socket buffers within [`Pool::Sockets`].
//!
//! The kernel grows the buffers of a busy connection to megabytes, and they count against a
//! cgroup's limit. So each connection that transfers data gets an equal share of the pool, and
//! rechecks that share as it goes. With enough memory the share exceeds the kernel's own limits,
//! and nothing changes.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::atomic::{AtomicU64, Ordering},
    task::{Context, Poll, ready},
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    runtime::{self, Handle},
};

use crate::{memory::Pool, platform};

/// The number of transferred bytes after which a connection counts as busy, and between two checks
/// of its share of the socket memory.
const STEP_BYTES: usize = 64 << 10;
const MIN_UNSENT_BYTES: u32 = 16 << 10;
/// The smallest receive buffer to set. A TCP window of less than two loopback segments stalls.
const MIN_RECEIVE_BUFFER_BYTES: u32 = 256 << 10;
/// A buffer size that stands for no limit, because it is more than the kernel gives a socket.
const UNLIMITED_BYTES: u32 = 32 << 20;

static BUSY_CONNECTIONS: AtomicU64 = AtomicU64::new(0);

/// A TCP connection whose kernel buffers stay within its share of the socket memory pool.
#[derive(Debug)]
pub(super) struct BudgetedStream {
    stream: TcpStream,
    /// The runtime with which the socket is registered.
    runtime: runtime::Id,
    is_busy: bool,
    unchecked_bytes: usize,
    /// The limit on unsent data that the stream's owner asked for. `unsent_bytes` is the limit that
    /// the socket actually has.
    wanted_unsent_bytes: u32,
    unsent_bytes: u32,
}

impl BudgetedStream {
    pub(super) fn new(stream: TcpStream) -> Self {
        let wanted_unsent_bytes = UNLIMITED_BYTES;
        let unsent_bytes = UNLIMITED_BYTES;
        let runtime = Handle::current().id();
        Self {
            stream,
            runtime,
            is_busy: false,
            unchecked_bytes: 0,
            wanted_unsent_bytes,
            unsent_bytes,
        }
    }

    /// Lets the kernel queue at most `bytes` that it has not sent. Data in flight is not limited.
    pub(super) fn limit_unsent(&mut self, bytes: u32) {
        self.wanted_unsent_bytes = bytes;
        self.fit_unsent(part_bytes());
    }

    /// Registers the socket with the current runtime, if that has changed. An upgraded connection
    /// may be served by a different runtime than the one that accepted it, and each message would
    /// otherwise wake a thread of both.
    fn move_to_current_runtime(&mut self) -> io::Result<()> {
        let current = Handle::current().id();
        if current != self.runtime {
            let socket = SockRef::from(&self.stream).try_clone()?;
            (self.stream, self.runtime) = (TcpStream::from_std(socket.into())?, current);
        }
        Ok(())
    }

    /// Counts transferred bytes. When a check is due, returns the connection's share of the socket
    /// memory.
    fn count(&mut self, bytes: usize) -> Option<u32> {
        self.unchecked_bytes += bytes;
        if self.unchecked_bytes < STEP_BYTES {
            return None;
        }
        self.unchecked_bytes = 0;
        if !std::mem::replace(&mut self.is_busy, true) {
            BUSY_CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        }
        Some(part_bytes())
    }

    fn written(&mut self, bytes: usize) -> usize {
        if let Some(part_bytes) = self.count(bytes) {
            self.fit_unsent(part_bytes);
        }
        bytes
    }

    fn fit_unsent(&mut self, part_bytes: u32) {
        let bytes = self.wanted_unsent_bytes.min(part_bytes.max(MIN_UNSENT_BYTES));
        if std::mem::replace(&mut self.unsent_bytes, bytes) != bytes
            && let Err(error) = platform::limit_unsent(&SockRef::from(&self.stream), bytes)
        {
            tracing::debug!("cannot set TCP_NOTSENT_LOWAT: {error}");
        }
    }

    /// Shrinks the receive buffer if it has outgrown `part_bytes`. Other buffers are left alone,
    /// because setting a size permanently disables the kernel's autotuning.
    fn fit_receive_buffer(&self, part_bytes: u32) {
        let socket = SockRef::from(&self.stream);
        let max_bytes = part_bytes.max(MIN_RECEIVE_BUFFER_BYTES) as usize;
        if part_bytes < UNLIMITED_BYTES
            && socket.recv_buffer_size().is_ok_and(|bytes| bytes > max_bytes)
            // Linux doubles the requested size.
            && let Err(error) = socket.set_recv_buffer_size(max_bytes / 2)
        {
            tracing::debug!("cannot set SO_RCVBUF: {error}");
        }
    }
}

/// Returns each busy connection's share of the socket memory, per direction. It is a power of two,
/// so that it seldom changes.
fn part_bytes() -> u32 {
    let connections = BUSY_CONNECTIONS.load(Ordering::Relaxed).max(1);
    let bytes = (Pool::Sockets.bytes() / 2 / connections).clamp(1, UNLIMITED_BYTES.into());
    1 << bytes.ilog2()
}

impl Drop for BudgetedStream {
    fn drop(&mut self) {
        if self.is_busy {
            BUSY_CONNECTIONS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl AsyncRead for BudgetedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.move_to_current_runtime()?;
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if let Some(part_bytes) = self.count(buffer.filled().len() - before) {
            self.fit_receive_buffer(part_bytes);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for BudgetedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes).map_ok(|len| self.written(len))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        outcome.map_ok(|len| self.written(len))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(all(test, target_os = "linux", not(feature = "portable-io")))]
impl BudgetedStream {
    pub(super) fn socket(&self) -> SockRef<'_> {
        SockRef::from(&self.stream)
    }
}

#[cfg(all(test, target_os = "linux", not(feature = "portable-io")))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_buffers_shrink_only_when_their_share_of_the_budget_is_small() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut stream = BudgetedStream::new(stream);
        stream.wanted_unsent_bytes = 1 << 20;
        stream.socket().set_recv_buffer_size(200 << 10).unwrap();
        for (part_bytes, unsent_bytes, receive_bytes) in [
            (4 << 20, 1 << 20, 400 << 10),
            (1, MIN_UNSENT_BYTES, MIN_RECEIVE_BUFFER_BYTES),
            (512 << 10, 512 << 10, MIN_RECEIVE_BUFFER_BYTES),
        ] {
            stream.fit_unsent(part_bytes);
            stream.fit_receive_buffer(part_bytes);
            assert_eq!(stream.socket().tcp_notsent_lowat().unwrap(), unsent_bytes);
            assert_eq!(stream.socket().recv_buffer_size().unwrap(), receive_bytes as usize);
        }
    }
}
