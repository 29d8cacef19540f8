//! Buffers a body of unknown length until it ends, because needle records and encryption keys
//! depend on the length.
//!
//! One block stays in memory. Earlier blocks go to an unnamed file, encrypted with a key that only
//! this spool has, so no plaintext reaches the disk and corruption is detected. If the disk stalls,
//! the remaining blocks go to the temporary directory.

use std::{
    fs::File,
    future::pending,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use dulse_shared::{
    disk::temporary_file,
    net::gateway::{LocalVolumes, SpoolSpace},
    platform,
    wire::{Code, Problem},
};
use futures_util::{Stream, StreamExt, stream};
use ring::aead::{Aad, LessSafeKey, MAX_TAG_LEN};
use tokio::task::spawn_blocking;

use super::encryption::segments::nonce;
use crate::{
    error::{Error, Result},
    metadata::encryption::secret::{Purpose, Secret, random_bytes},
};

/// The size of a spool's blocks, which is as much as an encrypted upload buffers anyway.
const BLOCK_BYTES: usize = 256 << 10;
const SEALED_BYTES: usize = BLOCK_BYTES + MAX_TAG_LEN;
/// The most free space that a spool leaves to other users of the temporary directory's file system.
/// It leaves a twentieth of that file system if that is less.
const MAX_SPARED_BYTES: u64 = 1 << 30;

pub struct Spool {
    /// The file and directory to which the next block is written. `None` after a failure.
    disk: Option<SpoolWriter>,
    /// The file and offset of each block that has been written to disk.
    blocks: Vec<(Arc<BlockFile>, u64)>,
    /// The spool's encryption key, which is created when the first block is written.
    cipher: Option<Arc<LessSafeKey>>,
    /// The bytes after the last written block, which are still in memory.
    tail: Vec<u8>,
}

/// The file that a spool is appending to, with its disk space. It moves to a blocking thread for
/// each write.
struct SpoolWriter {
    file: Option<Arc<BlockFile>>,
    len: u64,
    space: Box<dyn SpoolSpace>,
}

struct BlockFile {
    file: File,
    dir: PathBuf,
}

impl Spool {
    /// Creates a spool in a data directory of the local volume server, or else in the temporary
    /// directory.
    pub fn new(local: Option<&dyn LocalVolumes>) -> Self {
        let space = local.and_then(LocalVolumes::spool_space);
        Self::in_space(space.unwrap_or_else(|| Box::new(TemporaryDirectory::find())))
    }

    fn in_space(space: Box<dyn SpoolSpace>) -> Self {
        Self {
            disk: Some(SpoolWriter::new(space)),
            blocks: Vec::new(),
            cipher: None,
            tail: Vec::new(),
        }
    }

    pub fn size(&self) -> u64 {
        self.bytes_on_disk() + self.tail.len() as u64
    }

    pub fn bytes_on_disk(&self) -> u64 {
        (self.blocks.len() * BLOCK_BYTES) as u64
    }

    pub async fn append(&mut self, mut data: &[u8]) -> Result<()> {
        while !data.is_empty() {
            if self.tail.len() == BLOCK_BYTES {
                self.write_tail().await?;
            }
            let (now, later) = data.split_at(data.len().min(BLOCK_BYTES - self.tail.len()));
            self.tail.extend_from_slice(now);
            data = later;
        }
        Ok(())
    }

    async fn write_tail(&mut self) -> Result<()> {
        let disk = self.disk.take().ok_or_else(|| Error::internal("the spool has failed"))?;
        let block = self.seal_tail()?;
        let stalled = disk.space.stalled();
        let elsewhere = async {
            stalled.await;
            let temporary = SpoolWriter::new(Box::new(TemporaryDirectory::find()));
            match temporary.write(block.clone()).await {
                Ok(written) => written,
                // There is no other place, so keep waiting for the stalled disk.
                Err(_) => pending().await,
            }
        };
        let (disk, file) = tokio::select! {
            biased;
            written = disk.write(block.clone()) => written?,
            written = elsewhere => written,
        };
        self.blocks.push((file, disk.len - SEALED_BYTES as u64));
        self.disk = Some(disk);
        self.tail = block.try_into_mut().map(Vec::from).unwrap_or_default();
        self.tail.clear();
        Ok(())
    }

    /// Removes the in-memory block from the spool, and returns it encrypted.
    fn seal_tail(&mut self) -> Result<Bytes> {
        let cipher = match &mut self.cipher {
            Some(cipher) => cipher,
            none => {
                none.insert(Secret(random_bytes()?).cipher(Purpose::Segments, &[], &[])?.into())
            }
        };
        let mut block = std::mem::take(&mut self.tail);
        block.reserve_exact(MAX_TAG_LEN);
        let nonce = nonce(self.blocks.len() as u64);
        let sealed = cipher.seal_in_place_append_tag(nonce, Aad::empty(), &mut block);
        sealed.map_err(|_| Error::internal("cannot encrypt a block of a spool"))?;
        Ok(block.into())
    }

    /// Converts the spool into a stream of its contents. Each file is deleted once it has been
    /// read, or when the stream is dropped. The disk space that was reserved for storing the data
    /// is released now, because the needles need it.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        let Self { blocks, cipher, tail, .. } = self;
        let blocks =
            stream::iter(blocks.into_iter().zip(0..)).then(move |((file, offset), index)| {
                let cipher = cipher.clone();
                let read = move || {
                    let cipher = cipher.ok_or_else(|| Error::internal("a spool has no key"))?;
                    let block = file.read(offset, index, &cipher);
                    block.map_err(|cause| Error::from(unavailable(&file.dir, &cause)))
                };
                async { spawn_blocking(read).await.map_err(Error::internal)? }
            });
        blocks.chain(stream::iter([Ok(tail.into())]))
    }
}

impl SpoolWriter {
    fn new(space: Box<dyn SpoolSpace>) -> Self {
        Self { file: None, len: 0, space }
    }

    /// Appends an encrypted block, and returns `self` together with the file that holds the block.
    async fn write(mut self, block: Bytes) -> Result<(Self, Arc<BlockFile>)> {
        let write = move || {
            self.space.take(SEALED_BYTES as u64)?;
            let file = match &self.file {
                Some(file) => file.clone(),
                None => self.file.insert(BlockFile::create(self.space.dir())?.into()).clone(),
            };
            (&file.file).write_all(&block).map_err(|cause| unavailable(&file.dir, &cause))?;
            self.len += SEALED_BYTES as u64;
            Ok::<_, Error>((self, file))
        };
        spawn_blocking(write).await.map_err(Error::internal)?
    }
}

impl BlockFile {
    fn create(dir: &Path) -> Result<Self> {
        let file = temporary_file(dir).map_err(|cause| unavailable(dir, &cause))?;
        Ok(Self { file, dir: dir.to_owned() })
    }

    /// Reads and decrypts the block at `offset`. `index` is the block's number in the spool.
    fn read(&self, offset: u64, index: u64, cipher: &LessSafeKey) -> io::Result<Bytes> {
        let mut block = vec![0; SEALED_BYTES];
        self.file.read_exact_at(&mut block, offset)?;
        let opened = cipher.open_in_place(nonce(index), Aad::empty(), &mut block);
        opened.map_err(|_| io::Error::other("the file is corrupt"))?;
        block.truncate(BLOCK_BYTES);
        Ok(block.into())
    }
}

/// The spool space of a gateway without a data directory.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    /// Chooses `TMPDIR`, `/var/tmp` or `/tmp`, in that order. `/tmp` comes last because it is often
    /// in memory.
    fn find() -> Self {
        let named = std::env::var_os("TMPDIR").filter(|name| !name.is_empty()).map(PathBuf::from);
        let on_disk = || Some(PathBuf::from("/var/tmp")).filter(|path| path.is_dir());
        Self(named.or_else(on_disk).unwrap_or_else(|| "/tmp".into()))
    }

    fn check_space(&self, wanted_bytes: u64) -> io::Result<()> {
        let space = platform::space_at(&self.0)?;
        let spared_bytes = MAX_SPARED_BYTES.min(space.total_bytes / 20);
        if space.free_bytes < spared_bytes.saturating_add(wanted_bytes) {
            return Err(io::Error::other("its file system is nearly full"));
        }
        Ok(())
    }
}

impl SpoolSpace for TemporaryDirectory {
    fn dir(&self) -> &Path {
        &self.0
    }

    fn take(&mut self, bytes: u64) -> Result<(), Problem> {
        self.check_space(bytes).map_err(|cause| unavailable(&self.0, &cause))
    }
}

/// Checks that the temporary directory is writable and has free space. A gateway without a volume
/// server in its process buffers large uploads of unknown length there. This function blocks on the
/// disk.
pub fn check_spool_directory() -> Result<(), Problem> {
    let mut space = TemporaryDirectory::find();
    temporary_file(space.dir()).map_err(|cause| unavailable(space.dir(), &cause))?;
    space.take(SEALED_BYTES as u64)
}

fn unavailable(dir: &Path, cause: &io::Error) -> Problem {
    let message = format!(
        "cannot buffer uploads of unknown length above 256 KiB in {}: {cause}. Send \
         Content-Length, or give the gateway a writable directory with free space: `dulse s3` \
         uses TMPDIR",
        dir.display()
    );
    Problem::new(Code::Overloaded, message)
}

#[cfg(test)]
mod tests {
    use futures_util::{TryStreamExt, future::BoxFuture};

    use super::*;

    async fn spool_of(data: &[u8]) -> Spool {
        let mut spool = Spool::new(None);
        for frame in data.chunks(BLOCK_BYTES * 2 + 3) {
            spool.append(frame).await.unwrap();
            assert!(spool.tail.len() <= BLOCK_BYTES);
        }
        spool
    }

    #[tokio::test]
    async fn a_body_of_any_size_is_returned_and_only_a_large_one_needs_a_file() {
        for size in [0, 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES, 5 * BLOCK_BYTES - 1] {
            let data: Vec<u8> = (0..size).map(|index| (index % 251) as u8).collect();
            let spool = spool_of(&data).await;
            assert_eq!(
                (spool.size(), spool.bytes_on_disk() > 0),
                (size as u64, size > BLOCK_BYTES)
            );
            assert!(spool.into_stream().try_collect::<Vec<_>>().await.unwrap().concat() == data);
        }
    }

    /// Takes one block, and then hangs until the test ends.
    struct Stalling {
        dir: PathBuf,
        has_block: bool,
        thaw: std::sync::mpsc::Receiver<()>,
    }

    impl SpoolSpace for Stalling {
        fn dir(&self) -> &Path {
            &self.dir
        }

        fn take(&mut self, _: u64) -> Result<(), Problem> {
            if std::mem::replace(&mut self.has_block, true) {
                self.thaw.recv().unwrap_err();
            }
            Ok(())
        }

        fn stalled(&self) -> BoxFuture<'static, ()> {
            if self.has_block { Box::pin(async {}) } else { Box::pin(pending()) }
        }
    }

    #[tokio::test]
    async fn a_spool_continues_elsewhere_when_its_disk_stalls() {
        let (_frozen, thaw) = std::sync::mpsc::channel();
        let space = Stalling { dir: std::env::temp_dir(), has_block: false, thaw };
        let mut spool = Spool::in_space(Box::new(space));
        let data: Vec<u8> = (0..4 * BLOCK_BYTES).map(|index| (index % 251) as u8).collect();
        spool.append(&data).await.unwrap();
        assert!(spool.into_stream().try_collect::<Vec<_>>().await.unwrap().concat() == data);
    }

    #[tokio::test]
    async fn the_file_has_no_plaintext_and_its_corruption_is_an_error() {
        let spool = spool_of(&vec![b'a'; 2 * BLOCK_BYTES]).await;
        let file = &spool.blocks[0].0.file;
        let mut stored = vec![0; SEALED_BYTES];
        file.read_exact_at(&mut stored, 0).unwrap();
        assert!(!stored.windows(8).any(|it| it == b"aaaaaaaa"));
        file.write_all_at(&[!stored[0]], 0).unwrap();
        let error = spool.into_stream().try_collect::<Vec<_>>().await.unwrap_err();
        assert!(error.to_string().contains("corrupt"), "{error}");
    }
}
