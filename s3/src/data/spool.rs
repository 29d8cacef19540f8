//! Holds a body until its length is known, which needle records and encryption keys depend on.
//!
//! One block stays in memory. Earlier ones go to an unnamed temporary file, sealed with a key that only this
//! spool has: no plaintext reaches the disk, and what the disk corrupts is not stored.

use std::{io, path::PathBuf};

use bytes::Bytes;
use dulse_shared::wire::{Code, Problem};
use futures_util::{Stream, StreamExt, stream};
use ring::aead::{Aad, LessSafeKey, MAX_TAG_LEN};
use tokio::{
    fs::File,
    io::{AsyncReadExt, AsyncSeekExt, AsyncWriteExt},
    task::spawn_blocking,
};

use super::encryption::segments::nonce;
use crate::{
    error::{Error, Result},
    metadata::encryption::secret::{Purpose, Secret, random_bytes},
};

/// As much as an encrypted upload buffers anyway.
const BLOCK_BYTES: usize = 256 << 10;
/// The file system may hold other data, so a spool leaves a twentieth of it free, or this much.
const MAX_SPARED_BYTES: u64 = 1 << 30;

#[derive(Default)]
pub(crate) struct Spool {
    file: Option<BlockFile>,
    /// What follows the file's blocks.
    tail: Vec<u8>,
}

struct BlockFile {
    file: File,
    cipher: LessSafeKey,
    blocks: u64,
}

impl Spool {
    pub(crate) fn size(&self) -> u64 {
        self.bytes_on_disk() + self.tail.len() as u64
    }

    pub(crate) fn bytes_on_disk(&self) -> u64 {
        self.file.as_ref().map_or(0, |file| file.blocks * BLOCK_BYTES as u64)
    }

    pub(crate) async fn append(&mut self, mut data: &[u8]) -> Result<()> {
        while !data.is_empty() {
            if self.tail.len() == BLOCK_BYTES {
                let file = match &mut self.file {
                    Some(file) => file,
                    none => none.insert(BlockFile::create().await?),
                };
                file.write(&mut self.tail).await.map_err(unavailable)?;
                self.tail.clear();
            }
            let (now, later) = data.split_at(data.len().min(BLOCK_BYTES - self.tail.len()));
            self.tail.extend_from_slice(now);
            data = later;
        }
        Ok(())
    }

    /// The file is gone once the stream has passed it, or is dropped.
    pub(crate) fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        let blocks = stream::try_unfold((self.file, 0), |(file, index)| async move {
            let Some(mut file) = file.filter(|file| index < file.blocks) else { return Ok(None) };
            let block = file.read(index).await.map_err(unavailable)?;
            Ok(Some((block, (Some(file), index + 1))))
        });
        blocks.chain(stream::iter([Ok(self.tail.into())]))
    }
}

impl BlockFile {
    async fn create() -> Result<Self> {
        let cipher = Secret(random_bytes()?).cipher(Purpose::Segments, &[], &[])?;
        let file = spawn_blocking(|| tempfile::tempfile_in(directory())).await;
        let file = file.map_err(Error::internal)?.map_err(unavailable)?;
        Ok(Self { file: file.into(), cipher, blocks: 0 })
    }

    /// Encrypts the block in place.
    async fn write(&mut self, block: &mut Vec<u8>) -> io::Result<()> {
        let space = rustix::fs::fstatvfs(&self.file)?;
        let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
        if bytes(space.f_bavail) < MAX_SPARED_BYTES.min(bytes(space.f_blocks) / 20) {
            return Err(io::Error::other("its file system is nearly full"));
        }
        block.reserve_exact(MAX_TAG_LEN);
        let sealed = self.cipher.seal_in_place_append_tag(nonce(self.blocks), Aad::empty(), block);
        sealed.map_err(|_| io::Error::other("cannot encrypt a block"))?;
        self.file.write_all(block).await?;
        self.blocks += 1;
        // Otherwise only the next write would report a failure.
        self.file.flush().await
    }

    /// Blocks are read in order.
    async fn read(&mut self, index: u64) -> io::Result<Bytes> {
        if index == 0 {
            self.file.rewind().await?;
        }
        let mut block = vec![0; BLOCK_BYTES + MAX_TAG_LEN];
        self.file.read_exact(&mut block).await?;
        let opened = self.cipher.open_in_place(nonce(index), Aad::empty(), &mut block);
        opened.map_err(|_| io::Error::other("the file is corrupt"))?;
        block.truncate(BLOCK_BYTES);
        Ok(block.into())
    }
}

/// `/tmp` is the last choice, because it is often in memory.
fn directory() -> PathBuf {
    let named = std::env::var_os("TMPDIR").filter(|name| !name.is_empty()).map(PathBuf::from);
    let on_disk = || Some(PathBuf::from("/var/tmp")).filter(|path| path.is_dir());
    named.or_else(on_disk).unwrap_or_else(|| "/tmp".into())
}

fn unavailable(cause: io::Error) -> Error {
    let message = format!(
        "cannot buffer an upload of unknown length in the gateway's temporary directory: {cause}. \
         Send Content-Length, or set TMPDIR for the gateway"
    );
    Problem::new(Code::Overloaded, message).into()
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    async fn spool_of(data: &[u8]) -> Spool {
        let mut spool = Spool::default();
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
            assert_eq!((spool.size(), spool.file.is_some()), (size as u64, size > BLOCK_BYTES));
            assert!(spool.into_stream().try_collect::<Vec<_>>().await.unwrap().concat() == data);
        }
    }

    #[tokio::test]
    async fn the_file_has_no_plaintext_and_its_corruption_is_an_error() {
        let mut spool = spool_of(&vec![b'a'; 2 * BLOCK_BYTES]).await;
        let (file, mut stored) = (&mut spool.file.as_mut().unwrap().file, Vec::new());
        file.rewind().await.unwrap();
        file.read_to_end(&mut stored).await.unwrap();
        assert!(stored.len() > BLOCK_BYTES && !stored.windows(8).any(|it| it == b"aaaaaaaa"));
        file.rewind().await.unwrap();
        file.write_all(&[!stored[0]]).await.unwrap();
        file.flush().await.unwrap();
        let error = spool.into_stream().try_collect::<Vec<_>>().await.unwrap_err();
        assert!(error.to_string().contains("corrupt"), "{error}");
    }
}
