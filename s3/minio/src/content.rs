//! Locates the data of an object version on the drive, and reads it block by block.

use std::{
    fs::{self, File},
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use highway::{HighwayHash, HighwayHasher, Key};

use crate::error::{Error, Result};

pub(crate) const META_FILE: &str = "xl.meta";
pub(crate) const HASH_BYTES: usize = 32;
/// The HighwayHash key for block checksums, which MinIO's format fixes.
const HASH_KEY: Key = Key([
    0xcd8a_238e_fa34_e74b,
    0x5285_96bb_e683_3e26,
    0x1444_9fa3_5d93_0f04,
    0xa036_de22_139d_e097,
]);

#[derive(PartialEq, Eq, Debug)]
pub struct Content {
    /// The directory of the object's key, which holds its `xl.meta`.
    pub(crate) dir: Arc<Path>,
    /// The name of the subdirectory that holds the version's part files.
    pub(crate) data_dir: String,
    /// The offset of the version's data in `xl.meta`, if it is stored inline. The data is read
    /// again on demand, to keep versions small in memory.
    pub(crate) inline_offset: Option<u64>,
    pub(crate) block_bytes: u64,
    pub(crate) parts: Vec<Part>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) number: u64,
    /// The part's byte range within the object version.
    pub(crate) range: Range<u64>,
}

impl Content {
    pub fn size(&self) -> u64 {
        self.parts.last().map_or(0, |part| part.range.end)
    }

    pub fn part_sizes(&self) -> Vec<u64> {
        self.parts.iter().map(|part| part.range.end - part.range.start).collect()
    }

    pub fn read(self: &Arc<Self>, range: Range<u64>) -> Blocks {
        Blocks { content: self.clone(), remaining: range }
    }

    fn path_of(&self, part: &Part) -> PathBuf {
        match self.inline_offset {
            Some(_) => self.dir.join(META_FILE),
            None => self.dir.join(&self.data_dir).join(format!("part.{}", part.number)),
        }
    }

    /// Reads and verifies the block in which `range` starts, and returns the bytes of `range` that
    /// lie in it.
    fn read_start(&self, range: &Range<u64>) -> Result<Vec<u8>> {
        let part = self.parts.get(self.parts.partition_point(|it| it.range.end <= range.start));
        let part = part.ok_or_else(|| Error::damaged("read past its end").at(&self.dir))?;
        let index = (range.start - part.range.start) / self.block_bytes;
        let start = part.range.start + index * self.block_bytes;
        let end = part.range.end.min(start + self.block_bytes);
        let offset =
            self.inline_offset.unwrap_or_default() + index * (HASH_BYTES as u64 + self.block_bytes);
        let path = self.path_of(part);
        let mut block = read_block(&path, offset, end - start).map_err(|error| error.at(&path))?;
        block.truncate(HASH_BYTES + (end.min(range.end) - start) as usize);
        block.drain(..HASH_BYTES + (range.start - start) as usize);
        Ok(block)
    }
}

/// Reads and verifies one block of `length` data bytes. The result begins with the block's hash.
fn read_block(path: &Path, offset: u64, length: u64) -> Result<Vec<u8>> {
    let (file, _) = open(path)?;
    let mut block = vec![0; HASH_BYTES + length as usize];
    file.read_exact_at(&mut block, offset)?;
    if hash(&block[HASH_BYTES..]).as_flattened() == &block[..HASH_BYTES] {
        Ok(block)
    } else {
        Err(Error::damaged(format!("checksum mismatch in the block at byte {offset}")))
    }
}

pub(crate) fn hash(bytes: &[u8]) -> [[u8; 8]; 4] {
    HighwayHasher::new(HASH_KEY).hash256(bytes).map(u64::to_le_bytes)
}

/// Opens a regular file, and returns it with its size. Other file types are refused, because
/// opening a pipe would block forever.
fn open(path: &Path) -> Result<(File, u64)> {
    match fs::metadata(path)? {
        found if found.is_file() => Ok((File::open(path)?, found.len())),
        _ => Err(Error::damaged("it is not a regular file")),
    }
}

pub(crate) fn read_file(path: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    let (file, size) = open(path)?;
    if size > max_bytes {
        return Err(Error::unsupported(format!("it exceeds {} MiB", max_bytes >> 20)));
    }
    let mut bytes = vec![0; size as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// An iterator over the verified data in a byte range of a version, one block at a time. It ends
/// after the first error.
pub struct Blocks {
    content: Arc<Content>,
    remaining: Range<u64>,
}

impl Blocks {
    pub fn has_ended(&self) -> bool {
        self.remaining.is_empty()
    }
}

impl Iterator for Blocks {
    type Item = Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended() {
            return None;
        }
        let block = self.content.read_start(&self.remaining);
        self.remaining.start = match &block {
            Ok(bytes) => self.remaining.start + bytes.len() as u64,
            Err(_) => self.remaining.end,
        };
        Some(block)
    }
}
