//! A response of JSON lines, which a blocking thread writes.

use std::{convert::Infallible, io};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::net::tasks::Tasks;
use futures_util::stream;
use serde::Serialize;
use tokio::sync::mpsc;

/// The lines are sent once they have this size, or after this many steps. So a server that finds nothing
/// still shows its client that it is at work.
const PIECE_BYTES: usize = 16 << 10;
const PIECE_STEPS: u32 = 16;

pub(super) struct JsonLines {
    sender: mpsc::Sender<Result<Bytes, Infallible>>,
    tasks: Tasks,
    lines: Vec<u8>,
    steps: u32,
}

impl JsonLines {
    /// Runs `write` on the blocking pool. Its writes fail once the body is dropped.
    pub(super) fn body(tasks: Tasks, write: impl FnOnce(Self) + Send + 'static) -> Body {
        let (sender, mut receiver) = mpsc::channel(1);
        tokio::task::spawn_blocking(move || {
            write(Self { sender, tasks, lines: Vec::new(), steps: 0 })
        });
        Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context)))
    }

    pub(super) fn push(&mut self, line: &impl Serialize) -> io::Result<()> {
        self.append(line)?;
        if self.lines.len() >= PIECE_BYTES { self.send_piece() } else { Ok(()) }
    }

    /// Counts a step of the work that may have waited for the disk.
    pub(super) fn step(&mut self) -> io::Result<()> {
        self.steps += 1;
        if self.steps >= PIECE_STEPS { self.send_piece() } else { Ok(()) }
    }

    pub(super) fn finish(mut self, last: &impl Serialize) {
        // The client may be gone.
        drop(self.append(last).and_then(|()| self.send()));
    }

    fn append(&mut self, line: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.lines, line)?;
        self.lines.push(b'\n');
        Ok(())
    }

    fn send_piece(&mut self) -> io::Result<()> {
        if self.tasks.is_stopping() {
            return Err(io::Error::other("the server is stopping"));
        }
        self.send()
    }

    /// Sends the lines, or if there are none, a space that JSON ignores.
    fn send(&mut self) -> io::Result<()> {
        self.steps = 0;
        let lines = std::mem::take(&mut self.lines);
        let piece = if lines.is_empty() { Bytes::from_static(b" ") } else { lines.into() };
        self.sender.blocking_send(Ok(piece)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
