//! Sorts lines of fids into one file for each volume, in bounded memory and with one open file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{self, BufRead, BufReader, Write},
    path::PathBuf,
};

use dulse_shared::id::{Fid, VolumeId};

const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// Each line has `N` fids, and belongs to the volume of its first.
pub(super) struct Buckets<const N: usize> {
    /// The path of a volume's file, without its extension.
    stem: PathBuf,
    buffers: BTreeMap<VolumeId, Vec<u8>>,
    buffered_bytes: usize,
    on_disk: BTreeSet<VolumeId>,
}

impl<const N: usize> Buckets<N> {
    pub(super) fn new(stem: PathBuf) -> Self {
        Self { stem, buffers: BTreeMap::new(), buffered_bytes: 0, on_disk: BTreeSet::new() }
    }

    pub(super) fn push(&mut self, fids: [Fid; N]) -> io::Result<()> {
        let buffer = self.buffers.entry(fids[0].volume).or_default();
        let before = buffer.len();
        for fid in fids {
            write!(buffer, "{fid} ")?;
        }
        buffer.push(b'\n');
        self.buffered_bytes += buffer.len() - before;
        if self.buffered_bytes > MAX_BUFFERED_BYTES { self.flush() } else { Ok(()) }
    }

    /// Must be called after the last line.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        for (volume, lines) in std::mem::take(&mut self.buffers) {
            File::options().create(true).append(true).open(self.path(volume))?.write_all(&lines)?;
            self.on_disk.insert(volume);
        }
        self.buffered_bytes = 0;
        Ok(())
    }

    pub(super) fn volumes(&self) -> &BTreeSet<VolumeId> {
        &self.on_disk
    }

    pub(super) fn read(&self, volume: VolumeId) -> io::Result<Vec<[Fid; N]>> {
        if !self.on_disk.contains(&volume) {
            return Ok(Vec::new());
        }
        let parse = |line: io::Result<String>| {
            let fids: Result<Vec<Fid>, _> = line?.split_whitespace().map(str::parse).collect();
            let fids = fids.ok().and_then(|fids| fids.try_into().ok());
            fids.ok_or_else(|| io::Error::other("a temporary file is damaged"))
        };
        BufReader::new(File::open(self.path(volume))?).lines().map(parse).collect()
    }

    fn path(&self, volume: VolumeId) -> PathBuf {
        self.stem.with_extension(volume.to_string())
    }
}
