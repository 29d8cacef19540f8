//! The bytes of a version: where they are, and reading them block by block.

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
/// Fixed by the format.
const HASH_KEY: Key = Key([
    0xcd8a_238e_fa34_e74b,
    0x5285_96bb_e683_3e26,
    0x1444_9fa3_5d93_0f04,
    0xa036_de22_139d_e097,
]);

#[derive(PartialEq, Eq, Debug)]
pub struct Content {
    /// The key's directory.
    pub(crate) dir: Arc<Path>,
    /// The subdirectory that has the parts.
    pub(crate) data_dir: String,
    /// Where the only part begins in `xl.meta`, if it is there. It is read again, so that versions stay small.
    pub(crate) inline_offset: Option<u64>,
    pub(crate) block_bytes: u64,
    pub(crate) parts: Vec<Part>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) number: u64,
    /// Within the version.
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

    /// The start of `range`, up to the end of its block.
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

/// With its hash in front.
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

/// Also returns its size. Opening a pipe would wait for ever.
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

/// A range of a version. It ends after an error.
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
