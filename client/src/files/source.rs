//! The source of an upload: a buffer or a file of known length.
//!
//! A source can be read repeatedly, which retries depend on. Files are read with positional reads
//! on blocking threads, so that concurrent readers share no file offset.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, stream};

use crate::error::ClientError;

/// A callback that receives the number of bytes sent so far. The count restarts from 0 when the
/// upload is retried.
pub type Progress = Arc<dyn Fn(u64) + Send + Sync>;

/// The size of each read from the source.
const CHUNK_BYTES: u64 = 256 << 10;

/// Bytes to upload. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Source {
    kind: Kind,
    /// The offset of the first byte in the buffer or file.
    start: u64,
    len: u64,
    name: Arc<str>,
}

#[derive(Clone, Debug)]
enum Kind {
    Bytes(Bytes),
    File(Arc<File>),
}

impl Source {
    /// Opens a regular file. Directories, devices and pipes are rejected, because they have no known length.
    pub fn open(path: &Path) -> Result<Self, ClientError> {
        let name = path.display().to_string();
        let failed = |source| ClientError::Source { name: name.clone(), source };
        // Check the type first, because opening a FIFO blocks until it has a writer.
        let metadata = std::fs::metadata(path).map_err(failed)?;
        let file = if metadata.is_file() {
            File::open(path).map_err(failed)?
        } else {
            let reason = if metadata.is_dir() {
                "it is a directory; use `dulse put -r` to upload its contents"
            } else {
                "it is not a regular file"
            };
            return Err(failed(io::Error::new(io::ErrorKind::InvalidInput, reason)));
        };
        Ok(Self::from_file(file, metadata.len(), &name))
    }

    /// Creates a source from the first `len` bytes of an open file. `name` appears in error
    /// messages.
    pub fn from_file(file: File, len: u64, name: &str) -> Self {
        Self { kind: Kind::File(Arc::new(file)), start: 0, len, name: name.into() }
    }

    /// Returns a source for up to `len` bytes of this one, starting at `offset`.
    pub fn part(&self, offset: u64, len: u64) -> Self {
        let len = len.min(self.len.saturating_sub(offset));
        Self { start: self.start + offset, len, ..self.clone() }
    }

    /// The length in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the length is 0.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Streams exactly [`Source::len`] bytes, and records their checksum and progress in `attempt_state`.
    pub fn stream(
        &self,
        attempt_state: Arc<AttemptState>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        let source = self.clone();
        stream::try_unfold(0, move |offset| {
            let source = source.clone();
            let attempt_state = attempt_state.clone();
            async move {
                if offset >= source.len {
                    return Ok(None);
                }
                let chunk = source.read_chunk(offset).await.inspect_err(|error| {
                    attempt_state.fail(error);
                })?;
                attempt_state.add(&chunk);
                let next = offset + chunk.len() as u64;
                Ok(Some((chunk, next)))
            }
        })
    }

    async fn read_chunk(&self, offset: u64) -> io::Result<Bytes> {
        let len = usize::try_from(CHUNK_BYTES.min(self.len - offset)).map_err(io::Error::other)?;
        let offset = self.start + offset;
        match &self.kind {
            Kind::Bytes(bytes) => {
                let start = usize::try_from(offset).map_err(io::Error::other)?;
                Ok(bytes.slice(start..start + len))
            }
            Kind::File(file) => {
                let file = file.clone();
                let read = move || {
                    let mut chunk = vec![0; len];
                    file.read_exact_at(&mut chunk, offset)?;
                    Ok(Bytes::from(chunk))
                };
                tokio::task::spawn_blocking(read).await?
            }
        }
    }

    /// Creates a read error that names this source.
    pub(crate) fn failed(&self, reason: String) -> ClientError {
        ClientError::Source { name: self.name.to_string(), source: io::Error::other(reason) }
    }
}

impl From<Bytes> for Source {
    fn from(bytes: Bytes) -> Self {
        Self {
            start: 0,
            len: bytes.len() as u64,
            kind: Kind::Bytes(bytes),
            name: "the data".into(),
        }
    }
}

impl From<&'static str> for Source {
    fn from(text: &'static str) -> Self {
        Bytes::from_static(text.as_bytes()).into()
    }
}

impl From<Vec<u8>> for Source {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

/// The state of one upload attempt: its running checksum, its progress, and any read error.
#[derive(Default)]
pub struct AttemptState {
    crc: AtomicU32,
    sent: std::sync::atomic::AtomicU64,
    failure: std::sync::OnceLock<String>,
    progress: Option<Progress>,
}

impl AttemptState {
    pub(crate) fn new(progress: Option<Progress>) -> Self {
        Self { progress, ..Self::default() }
    }

    /// Adds a chunk to the checksum and the progress. Loading and storing the checksum cannot race,
    /// because each attempt has only one stream.
    fn add(&self, chunk: &[u8]) {
        let crc = crc32c::crc32c_append(self.crc.load(Ordering::Relaxed), chunk);
        self.crc.store(crc, Ordering::Relaxed);
        let len = chunk.len() as u64;
        let sent = self.sent.fetch_add(len, Ordering::Relaxed) + len;
        if let Some(progress) = &self.progress {
            progress(sent);
        }
    }

    fn fail(&self, error: &io::Error) {
        // A stream ends with its first error.
        let _ = self.failure.set(match error.kind() {
            io::ErrorKind::UnexpectedEof => "the file was truncated during the upload".to_owned(),
            _ => error.to_string(),
        });
    }

    /// Returns once nothing has been sent for `limit`. An upload that makes progress has no time
    /// limit.
    pub(crate) async fn stalled(&self, limit: Duration) {
        const SAMPLES: u32 = 20;
        let mut idle_samples = 0;
        while idle_samples < SAMPLES {
            let before = self.sent.load(Ordering::Relaxed);
            tokio::time::sleep(limit / SAMPLES).await;
            let is_idle = self.sent.load(Ordering::Relaxed) == before;
            idle_samples = if is_idle { idle_samples + 1 } else { 0 };
        }
    }

    /// The CRC-32C of the bytes read so far.
    pub(crate) fn crc(&self) -> u32 {
        self.crc.load(Ordering::Relaxed)
    }

    /// Why reading the source failed, if it did.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    async fn read_all(source: &Source, attempt_state: Arc<AttemptState>) -> io::Result<Vec<u8>> {
        let stream = source.stream(attempt_state);
        let gather = |mut all: Vec<u8>, chunk: Bytes| async move {
            all.extend_from_slice(&chunk);
            Ok(all)
        };
        stream.try_fold(Vec::new(), gather).await
    }

    #[tokio::test]
    async fn a_file_is_read_whole_and_again() {
        let content: Vec<u8> = (0..600_000_u32).map(|n| (n % 251) as u8).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &content).unwrap();
        let source = Source::open(file.path()).unwrap();
        for _ in 0..2 {
            let attempt_state = Arc::new(AttemptState::default());
            assert_eq!(read_all(&source, attempt_state.clone()).await.unwrap(), content);
            assert_eq!(attempt_state.crc(), crc32c::crc32c(&content));
        }
    }

    #[tokio::test]
    async fn a_file_that_shrinks_is_an_error_and_not_a_short_needle() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "twelve bytes").unwrap();
        let source = Source::open(file.path()).unwrap();
        file.as_file().set_len(5).unwrap();
        let attempt_state = Arc::new(AttemptState::default());
        assert!(read_all(&source, attempt_state.clone()).await.is_err());
        assert!(attempt_state.failure().unwrap().contains("was truncated"));
    }

    #[test]
    fn only_regular_files_are_accepted() {
        for path in ["/dev/null", "/tmp", "/nonexistent"] {
            assert!(Source::open(Path::new(path)).is_err(), "{path}");
        }
    }

    #[tokio::test]
    async fn an_upload_has_stalled_only_once_it_sends_nothing() {
        let attempt_state = AttemptState::new(None);
        let limit = Duration::from_millis(100);
        let sending = async {
            for _ in 0..12 {
                attempt_state.add(b"x");
                tokio::time::sleep(limit / 4).await;
            }
        };
        tokio::select! {
            () = sending => {}
            () = attempt_state.stalled(limit) => panic!("it was still sending"),
        }
        tokio::time::timeout(limit * 600, attempt_state.stalled(limit)).await.unwrap();
    }
}
