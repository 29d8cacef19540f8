//! Holds a body until its length is known, which needle records and encryption keys depend on.
//!
//! One block stays in memory. Earlier ones go to an unnamed file, sealed with a key that only this
//! spool has: no plaintext reaches the disk, and what the disk corrupts is not stored.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use dulse_shared::{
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

/// As much as an encrypted upload buffers anyway.
const BLOCK_BYTES: usize = 256 << 10;
const SEALED_BYTES: usize = BLOCK_BYTES + MAX_TAG_LEN;
/// The temporary directory's file system may hold other data, so a spool leaves a twentieth of it free, or
/// this much.
const MAX_SPARED_BYTES: u64 = 1 << 30;

pub struct Spool {
    /// `None` after a failure.
    disk: Option<Disk>,
    /// What follows the file's blocks.
    tail: Vec<u8>,
}

/// The blocking part of a spool.
struct Disk {
    /// Closed before its space is returned.
    file: Option<BlockFile>,
    space: Box<dyn SpoolSpace>,
}

struct BlockFile {
    file: File,
    dir: PathBuf,
    cipher: LessSafeKey,
    blocks: u64,
}

impl Spool {
    /// A spool in a data directory of `local`, or else in the temporary directory.
    pub fn new(local: Option<&dyn LocalVolumes>) -> Self {
        let space = local.and_then(LocalVolumes::spool_space);
        let space = space.unwrap_or_else(|| Box::new(TemporaryDirectory::find()));
        Self { disk: Some(Disk { file: None, space }), tail: Vec::new() }
    }

    pub fn size(&self) -> u64 {
        self.bytes_on_disk() + self.tail.len() as u64
    }

    pub fn bytes_on_disk(&self) -> u64 {
        let file = self.disk.as_ref().and_then(|disk| disk.file.as_ref());
        file.map_or(0, |file| file.blocks * BLOCK_BYTES as u64)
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
        let mut disk = self.disk.take().ok_or_else(|| Error::internal("the spool has failed"))?;
        let mut block = std::mem::take(&mut self.tail);
        let writing = spawn_blocking(move || disk.write(&mut block).map(|()| (disk, block)));
        let (disk, block) = writing.await.map_err(Error::internal)??;
        (self.disk, self.tail) = (Some(disk), block);
        self.tail.clear();
        Ok(())
    }

    /// The file is gone once the stream has passed it, or is dropped. The space that was kept for the copy of its
    /// data is released now, because the needles need it.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        let file = self.disk.and_then(|disk| disk.file);
        let blocks = stream::try_unfold((file, 0), |(file, index)| async move {
            let Some(file) = file.filter(|file| index < file.blocks) else { return Ok(None) };
            let (block, file) =
                spawn_blocking(move || (file.read(index), file)).await.map_err(Error::internal)?;
            let block = block.map_err(|cause| unavailable(&file.dir, &cause))?;
            Ok(Some((block, (Some(file), index + 1))))
        });
        blocks.chain(stream::iter([Ok(self.tail.into())]))
    }
}

impl Disk {
    fn write(&mut self, block: &mut Vec<u8>) -> Result<()> {
        self.space.take(SEALED_BYTES as u64)?;
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(BlockFile::create(self.space.dir())?),
        };
        file.write(block).map_err(|cause| unavailable(&file.dir, &cause).into())
    }
}

impl BlockFile {
    fn create(dir: &Path) -> Result<Self> {
        let cipher = Secret(random_bytes()?).cipher(Purpose::Segments, &[], &[])?;
        let file = tempfile::tempfile_in(dir).map_err(|cause| unavailable(dir, &cause))?;
        Ok(Self { file, dir: dir.to_owned(), cipher, blocks: 0 })
    }

    /// Encrypts the block in place.
    fn write(&mut self, block: &mut Vec<u8>) -> io::Result<()> {
        block.reserve_exact(MAX_TAG_LEN);
        let sealed = self.cipher.seal_in_place_append_tag(nonce(self.blocks), Aad::empty(), block);
        sealed.map_err(|_| io::Error::other("cannot encrypt a block"))?;
        self.file.write_all(block)?;
        self.blocks += 1;
        Ok(())
    }

    fn read(&self, index: u64) -> io::Result<Bytes> {
        let mut block = vec![0; SEALED_BYTES];
        self.file.read_exact_at(&mut block, index * SEALED_BYTES as u64)?;
        let opened = self.cipher.open_in_place(nonce(index), Aad::empty(), &mut block);
        opened.map_err(|_| io::Error::other("the file is corrupt"))?;
        block.truncate(BLOCK_BYTES);
        Ok(block.into())
    }
}

/// The spool space of a gateway without a data directory.
struct TemporaryDirectory(PathBuf);

impl TemporaryDirectory {
    /// `/tmp` is the last choice, because it is often in memory.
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

/// Whether a gateway without a volume server in its process can receive large uploads of unknown length, which it
/// buffers in the temporary directory. It blocks on the disk.
pub fn check_spool_directory() -> Result<(), Problem> {
    let mut space = TemporaryDirectory::find();
    tempfile::tempfile_in(space.dir()).map_err(|cause| unavailable(space.dir(), &cause))?;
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
    use futures_util::TryStreamExt;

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

    #[tokio::test]
    async fn the_file_has_no_plaintext_and_its_corruption_is_an_error() {
        let spool = spool_of(&vec![b'a'; 2 * BLOCK_BYTES]).await;
        let file = &spool.disk.as_ref().unwrap().file.as_ref().unwrap().file;
        let mut stored = vec![0; SEALED_BYTES];
        file.read_exact_at(&mut stored, 0).unwrap();
        assert!(!stored.windows(8).any(|it| it == b"aaaaaaaa"));
        file.write_all_at(&[!stored[0]], 0).unwrap();
        let error = spool.into_stream().try_collect::<Vec<_>>().await.unwrap_err();
        assert!(error.to_string().contains("corrupt"), "{error}");
    }
}
