//! Writes the access log on a thread of its own, so that a slow disk delays no request.
//!
//! A file gets only whole lines: what a failed write leaves of one is removed. It never takes the
//! last space of its file system, which a master there needs. Anyone can cause lines without
//! changes, so those stop much earlier, while the data on that file system still takes uploads.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    time::Duration,
};

use dulse_shared::{
    capacity::default_reserve,
    platform::{Space, space_of},
};
use parking_lot::{Condvar, Mutex};
use prometheus_client::metrics::counter::Counter;

/// The maximum number of queued lines. Further lines are dropped and counted.
const QUEUE_LINES: usize = 16_384;
/// The maximum total size of the queued lines. The line of one DeleteObjects request can have a
/// megabyte of keys.
const QUEUE_BYTES: usize = 32 << 20;
const LINES_PER_WRITE: usize = 256;
/// The free space that the log leaves on its file system, or 1 % of a small one. It is below the
/// reserve of a data directory, so that the deletions which relieve a full disk are still logged.
const MIN_FREE_BYTES: u64 = 1 << 30;
/// How long a stopping server waits for a stalled output.
const FLUSH_LIMIT: Duration = Duration::from_secs(2);

/// A line of the log, which must have no line break.
#[derive(Default)]
pub(super) struct Line {
    pub(super) text: String,
    pub(super) has_changes: bool,
}

pub(super) enum Output {
    Stream(Box<dyn Write + Send>),
    File(PathBuf, File),
}

impl Output {
    /// Opens a file for appending, or standard output if `path` is `-`.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        if path.to_str() == Some("-") {
            return Ok(Self::Stream(Box::new(io::stdout())));
        }
        let mut file = OpenOptions::new().create(true).append(true).mode(0o640).open(path)?;
        // A power cut may have torn the last line, which must not swallow the next. A full disk
        // must not prevent the start.
        if ends_within_line(path)
            && let Err(error) = file.write_all(b"\n")
        {
            tracing::error!("cannot write the S3 access log: {error}");
        }
        Ok(Self::File(path.to_owned(), file))
    }

    fn reopen(&mut self) -> io::Result<()> {
        if let Self::File(path, _) = self {
            *self = Self::open(path)?;
            tracing::info!("S3 access log reopened");
        }
        Ok(())
    }

    /// The space of a regular file's file system.
    fn space(&self) -> Option<Space> {
        let Self::File(_, file) = self else { return None };
        file.metadata().ok()?.is_file().then(|| space_of(file).ok())?
    }

    /// Appends the lines that there is space for. An error comes with the number of lines that are
    /// lost.
    fn append_some(
        &mut self,
        lines: &[Line],
        reserve_bytes: u64,
    ) -> Result<(), (io::Error, usize)> {
        let space = self.space();
        let has_space = |line: &&Line| {
            space.as_ref().is_none_or(|Space { free_bytes, total_bytes, .. }| {
                // Uploads stop at the reserve itself.
                let margin_bytes = default_reserve(*total_bytes);
                *free_bytes
                    >= if line.has_changes {
                        MIN_FREE_BYTES.min(total_bytes / 100)
                    } else {
                        reserve_bytes.max(margin_bytes).saturating_add(margin_bytes)
                    }
            })
        };
        let (kept, left_out): (Vec<&Line>, Vec<&Line>) =
            lines.iter().filter(|line| !line.text.is_empty()).partition(has_space);
        let text: String = kept.iter().map(|line| line.text.as_str()).collect();
        self.append(text.as_bytes()).map_err(|(error, lost)| (error, lost + left_out.len()))?;
        if left_out.is_empty() {
            return Ok(());
        }
        Err((io::Error::other("its file system is nearly full"), left_out.len()))
    }

    /// Appends lines. An error comes with the number of lines that are lost.
    fn append(&mut self, text: &[u8]) -> Result<(), (io::Error, usize)> {
        let count_lines = |text: &[u8]| text.split_inclusive(|byte| *byte == b'\n').count();
        let mut rest = text;
        let output: &mut dyn Write = match self {
            Self::Stream(stream) => stream,
            Self::File(_, file) => file,
        };
        let Err(error) = write_all(output, &mut rest) else { return Ok(()) };
        let written = &text[..text.len() - rest.len()];
        let torn_bytes = written.iter().rev().take_while(|byte| **byte != b'\n').count();
        if let Self::File(_, file) = self
            && torn_bytes > 0
            && let Err(error) = shorten(file, torn_bytes as u64)
        {
            tracing::error!("cannot remove an incomplete line from the S3 access log: {error}");
        }
        Err((error, count_lines(rest)))
    }
}

/// Writes `rest`, and leaves in it what could not be written.
fn write_all(output: &mut dyn Write, rest: &mut &[u8]) -> io::Result<()> {
    while !rest.is_empty() {
        match output.write(rest) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(len) => *rest = &rest[len..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    output.flush()
}

fn shorten(file: &File, bytes: u64) -> io::Result<()> {
    file.set_len(file.metadata()?.len().saturating_sub(bytes))
}

/// Whether a regular file ends without a line break. False if it cannot be read.
fn ends_within_line(path: &Path) -> bool {
    let len = path.metadata().ok().filter(std::fs::Metadata::is_file).map(|it| it.len());
    let Some(last) = len.and_then(|len| len.checked_sub(1)) else { return false };
    let mut byte = [0];
    File::open(path).and_then(|file| file.read_exact_at(&mut byte, last)).is_ok() && byte != *b"\n"
}

/// A handle to the thread, which ends with the last handle.
#[derive(Clone)]
pub(super) struct LogWriter {
    lines: SyncSender<Line>,
    shared: Arc<Shared>,
    /// The path of the file. `None` for a stream.
    pub(super) path: Option<PathBuf>,
}

#[derive(Default)]
struct Shared {
    queued_bytes: AtomicUsize,
    must_reopen: AtomicBool,
    /// The largest reserve of a data directory on the log's file system.
    reserve_bytes: AtomicU64,
    /// Notified, under `progress`, after each write.
    has_written: Condvar,
    progress: Mutex<()>,
}

impl LogWriter {
    pub(super) fn start(output: Output, dropped: Counter) -> io::Result<Self> {
        let (lines, queue) = sync_channel(QUEUE_LINES);
        let path = match &output {
            Output::File(path, _) => Some(path.clone()),
            Output::Stream(_) => None,
        };
        let writer = Self { lines, shared: Arc::default(), path };
        let shared = writer.shared.clone();
        let thread = std::thread::Builder::new().name("access-log".to_owned());
        thread.spawn(move || write_lines(&queue, &shared, output, &dropped))?;
        Ok(writer)
    }

    /// Notes the reserve of a data directory, if that is on the log's file system. `reserve_of`
    /// computes it from the file system's size.
    pub(super) fn leave_reserve(&self, dir: &Path, reserve_of: impl Fn(u64) -> u64) {
        let Some(file) =
            self.path.as_ref().filter(|it| it.is_file()).and_then(|it| File::open(it).ok())
        else {
            return;
        };
        // A new data directory does not exist yet.
        let dir = std::path::absolute(dir).unwrap_or_default();
        let device = dir.ancestors().find_map(|it| it.metadata().ok()).map(|it| it.dev());
        if device == file.metadata().ok().map(|it| it.dev())
            && let Ok(space) = space_of(&file)
        {
            self.shared.reserve_bytes.fetch_max(reserve_of(space.total_bytes), Ordering::Relaxed);
        }
    }

    /// Queues a line. Returns false if the queue is full.
    pub(super) fn enqueue(&self, mut line: Line) -> bool {
        line.text.push('\n');
        let bytes = line.text.len();
        let queued_bytes = &self.shared.queued_bytes;
        let has_space = queued_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= QUEUE_BYTES;
        let is_queued = has_space && self.lines.try_send(line).is_ok();
        if !is_queued {
            queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_queued
    }

    pub(super) fn reopen(&self) {
        self.shared.must_reopen.store(true, Ordering::Relaxed);
        // The empty text only wakes the thread, which a full queue does as well.
        _ = self.lines.try_send(Line::default());
    }

    pub(super) fn flush(&self) {
        let Shared { queued_bytes, has_written, progress, .. } = &*self.shared;
        let has_lines = |(): &mut ()| queued_bytes.load(Ordering::Relaxed) > 0;
        if has_written.wait_while_for(&mut progress.lock(), has_lines, FLUSH_LIMIT).timed_out() {
            tracing::warn!("the S3 access log may lack its last lines: its output is too slow");
        }
    }
}

fn write_lines(queue: &Receiver<Line>, shared: &Shared, mut output: Output, dropped: &Counter) {
    let mut is_failing = false;
    let mut is_rotated = false;
    for first in queue {
        let lines: Vec<Line> =
            [first].into_iter().chain(queue.try_iter()).take(LINES_PER_WRITE).collect();
        // A failed reopening is retried, because no further rotation would find the file.
        let is_requested = shared.must_reopen.swap(false, Ordering::Relaxed);
        if is_requested || is_rotated {
            let reopened = output.reopen();
            is_rotated = reopened.is_err();
            if is_requested && let Err(error) = reopened {
                tracing::error!("cannot reopen the S3 access log, keeping its old file: {error}");
            }
        }
        let written = output.append_some(&lines, shared.reserve_bytes.load(Ordering::Relaxed));
        if let Err((error, lost_lines)) = &written {
            dropped.inc_by(*lost_lines as u64);
            if !is_failing {
                tracing::error!("cannot write the S3 access log: {error}");
            }
        }
        // Lines with changes are still written while the others are dropped.
        let has_recovered = written.is_ok() && lines.iter().any(|line| !line.has_changes);
        is_failing = written.is_err() || (is_failing && !has_recovered);
        let bytes = lines.iter().map(|line| line.text.len()).sum();
        let _progress = shared.progress.lock();
        shared.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        shared.has_written.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An output whose writes last until the channel is closed.
    struct Stalled(Receiver<()>);

    impl Write for Stalled {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            self.0.recv().map(|()| 0).map_err(io::Error::other)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_stalled_output_holds_a_bounded_number_of_bytes() {
        let (_release, stall) = sync_channel(0);
        let output = Output::Stream(Box::new(Stalled(stall)));
        let writer = LogWriter::start(output, Counter::default()).unwrap();
        let line = "a".repeat(QUEUE_BYTES / 4 - 1);
        assert_eq!(
            (0..6)
                .filter(|_| writer.enqueue(Line { text: line.clone(), has_changes: true }))
                .count(),
            4
        );
    }

    #[test]
    fn a_line_that_a_power_cut_has_torn_does_not_swallow_the_next() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "torn").unwrap();
        for _ in 0..2 {
            Output::open(file.path()).unwrap().append(b"whole\n").unwrap();
        }
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "torn\nwhole\nwhole\n");
    }
}
