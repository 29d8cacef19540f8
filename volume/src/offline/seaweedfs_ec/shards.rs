//! The open shard files of a volume, and reads that reconstruct a shard from the others.

use std::{io, path::PathBuf, sync::Arc};

use dulse_shared_codec::Code;

use super::{encoding::Encoding, sources::EcVolume};
use crate::{
    disk::{Disk, OpenMode, VolumeFile, read_exact_at},
    offline::directory::OfflineError,
};

/// A set of positions in [`Shards::files`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct FileSet(u128);

impl FileSet {
    const CAPACITY: usize = u128::BITS as usize;

    pub(super) fn insert(&mut self, position: usize) {
        self.0 |= 1 << position;
    }

    pub(super) fn remove(&mut self, position: usize) {
        self.0 &= !(1 << position);
    }

    pub(super) fn contains(self, position: usize) -> bool {
        self.0 >> position & 1 == 1
    }

    pub(super) fn len(self) -> usize {
        self.0.count_ones() as usize
    }
}

#[derive(Debug)]
pub(super) struct ShardFile {
    pub(super) number: usize,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn VolumeFile>,
    len: u64,
}

#[derive(Debug)]
pub(super) struct Shards {
    pub(super) code: Code,
    /// The length of an intact shard: a positive multiple of `stripe_bytes`.
    pub(super) shard_bytes: u64,
    /// The number of bytes that each shard contributes to a stripe, at the same offset in each.
    pub(super) stripe_bytes: u64,
    /// The shard files, sorted by shard number. Files may be truncated, and numbers may repeat.
    pub(super) files: Vec<ShardFile>,
}

impl Shards {
    /// Opens a volume's shard files. Fails unless there are enough to reconstruct the others.
    pub(super) fn open(
        disk: &dyn Disk,
        volume: &EcVolume,
        encoding: &Encoding,
        stripe_bytes: u64,
        warnings: &mut Vec<String>,
    ) -> Result<Self, OfflineError> {
        if volume.shards.len() > FileSet::CAPACITY {
            return Err(OfflineError(format!(
                "{} shard files exceed the limit of {}: omit directories with duplicate shards",
                volume.shards.len(),
                FileSet::CAPACITY
            )));
        }
        let mut files = Vec::new();
        for (number, path) in &volume.shards {
            match disk.open(path, OpenMode::Read).and_then(|file| Ok((file.len()?, file))) {
                Ok((len, file)) => {
                    files.push(ShardFile { number: *number, path: path.clone(), file, len });
                }
                Err(error) => warnings.push(format!("ignoring {}: {error}", path.display())),
            }
        }
        let shard_bytes = encoding.shard_bytes.unwrap_or_else(|| usual_len(&files, stripe_bytes));
        let code = encoding.code;
        files.retain(|file| {
            let reason = match file.len {
                0 => "it is empty",
                len if len > shard_bytes => "it is too long for this encoding",
                _ if file.number >= code.total_shards() => "this encoding has no such shard",
                _ => return true,
            };
            warnings.push(format!("ignoring {}: {reason}", file.path.display()));
            false
        });
        let shards = Self { code, shard_bytes, stripe_bytes, files };
        shards.check_count(encoding)?;
        if !shard_bytes.is_multiple_of(stripe_bytes)
            || shards.files.iter().all(|file| file.len < shard_bytes)
        {
            return Err(OfflineError(format!(
                "no shard has the recorded length of {shard_bytes} bytes: restore the shards, or \
                 move outdated .vif and .ecsum files away"
            )));
        }
        Ok(shards)
    }

    fn check_count(&self, encoding: &Encoding) -> Result<(), OfflineError> {
        let data = self.code.data_shards();
        let total = self.code.total_shards();
        let missing = self.missing();
        if total - missing.len() >= data {
            return Ok(());
        }
        let advice = if encoding.is_code_assumed {
            ", and restore the .vif file if the volume is not encoded 10+4"
        } else {
            ""
        };
        Err(OfflineError(format!(
            "too few shards: found {} of {total}, but {data} are required (missing: {missing:?}): \
             add the directories of all servers{advice}",
            total - missing.len()
        )))
    }

    /// The shard numbers without a file.
    pub(super) fn missing(&self) -> Vec<usize> {
        let is_missing = |number: &usize| self.files.iter().all(|file| file.number != *number);
        (0..self.code.total_shards()).filter(is_missing).collect()
    }

    pub(super) fn members(&self, set: FileSet) -> impl Iterator<Item = (usize, &ShardFile)> {
        self.files.iter().enumerate().filter(move |(position, _)| set.contains(*position))
    }

    /// Reads from shard `number` if it is among `files`, and otherwise reconstructs the bytes from
    /// them. `files` has at most one file per shard.
    pub(super) fn read(
        &self,
        files: FileSet,
        number: usize,
        offset: u64,
        buffer: &mut [u8],
    ) -> io::Result<()> {
        let files: Vec<&ShardFile> = self.members(files).map(|(_, file)| file).collect();
        if let Some(shard) = files.iter().find(|file| file.number == number) {
            return read_exact_at(&*shard.file, buffer, offset);
        }
        let Some(sources) = files.get(..self.code.data_shards()) else {
            return Err(io::Error::other(format!(
                "too few shards are intact to reconstruct shard {number} at offset {offset}"
            )));
        };
        let mut inputs = vec![vec![0; buffer.len()]; sources.len()];
        for (source, input) in sources.iter().zip(&mut inputs) {
            read_exact_at(&*source.file, input, offset)?;
        }
        let numbers: Vec<usize> = sources.iter().map(|source| source.number).collect();
        let coder = self.code.coder(&numbers, &[number]);
        coder.and_then(|coder| coder.apply(&inputs, &mut [buffer])).map_err(io::Error::other)
    }
}

/// The most frequent valid length among the shard files. A tie goes to the longest.
fn usual_len(files: &[ShardFile], stripe_bytes: u64) -> u64 {
    let lens = files.iter().map(|file| file.len);
    let frequency = |len: u64| files.iter().filter(|file| file.len == len).count();
    let possible = lens.filter(|len| *len > 0 && len.is_multiple_of(stripe_bytes));
    possible.max_by_key(|len| (frequency(*len), *len)).unwrap_or(0)
}
