//! Sorts lines of fids into one stream for each volume, in bounded memory.

use std::{
    collections::BTreeMap,
    io::{self, BufRead, Write},
    sync::Arc,
};

use dulse_shared::id::{Fid, VolumeId};

use super::scratch::{Scratch, Stream};

const MAX_BUFFERED_BYTES: usize = 16 << 20;

/// Each line has `N` fids, and belongs to the volume of its first.
pub(super) struct Buckets<const N: usize> {
    scratch: Arc<Scratch>,
    buffers: BTreeMap<VolumeId, Vec<u8>>,
    buffered_bytes: usize,
    on_disk: BTreeMap<VolumeId, Stream>,
}

impl<const N: usize> Buckets<N> {
    pub(super) fn new(scratch: Arc<Scratch>) -> Self {
        Self { scratch, buffers: BTreeMap::new(), buffered_bytes: 0, on_disk: BTreeMap::new() }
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
            self.on_disk.entry(volume).or_insert_with(|| self.scratch.stream()).append(&lines)?;
        }
        self.buffered_bytes = 0;
        Ok(())
    }

    pub(super) fn volumes(&self) -> impl Iterator<Item = &VolumeId> {
        self.on_disk.keys()
    }

    pub(super) fn read(&self, volume: VolumeId) -> io::Result<Vec<[Fid; N]>> {
        let Some(lines) = self.on_disk.get(&volume) else { return Ok(Vec::new()) };
        let parse = |line: io::Result<String>| {
            let fids: Result<Vec<Fid>, _> = line?.split_whitespace().map(str::parse).collect();
            let fids = fids.ok().and_then(|fids| fids.try_into().ok());
            fids.ok_or_else(|| io::Error::other("a temporary file is damaged"))
        };
        lines.reader().lines().map(parse).collect()
    }
}
