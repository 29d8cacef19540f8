//! Groups fids by volume through a temporary file, so that they never are all in memory.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{
        Seek, Write, {self},
    },
    mem,
    os::unix::fs::FileExt,
    path::Path,
};

use dulse_shared::{
    disk::temporary_file,
    id::{Fid, VolumeId},
};

/// The maximum number of fids that are buffered in memory, which take four megabytes.
const MAX_BUFFERED: usize = 1 << 18;

/// A temporary file of fids, which are added in any order and read back grouped by volume.
#[derive(Debug)]
pub struct ReferenceSpool {
    file: File,
    buffered: BTreeMap<VolumeId, Vec<Fid>>,
    count: usize,
    /// The offset and length of each batch in the file.
    batches: BTreeMap<VolumeId, Vec<(u64, usize)>>,
}

impl ReferenceSpool {
    /// Creates an empty spool, backed by an unnamed file in `dir`.
    pub fn new_in(dir: &Path) -> io::Result<Self> {
        let file = temporary_file(dir).map_err(super::files::at(dir))?;
        Ok(Self { file, buffered: BTreeMap::new(), count: 0, batches: BTreeMap::new() })
    }

    /// Adds fids to the spool, writing them to its file when the buffer is full.
    pub fn add(&mut self, fids: Vec<Fid>) -> io::Result<()> {
        for fid in fids {
            self.batches.entry(fid.volume).or_default();
            self.buffered.entry(fid.volume).or_default().push(fid);
            self.count += 1;
            if self.count.is_multiple_of(MAX_BUFFERED) {
                self.spill()?;
            }
        }
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        for (volume, fids) in mem::take(&mut self.buffered) {
            let bytes = serde_json::to_vec(&fids)?;
            self.batches
                .entry(volume)
                .or_default()
                .push((self.file.stream_position()?, bytes.len()));
            self.file.write_all(&bytes)?;
        }
        Ok(())
    }

    /// The volumes for which the spool has fids.
    pub fn volumes(&self) -> impl Iterator<Item = VolumeId> {
        self.batches.keys().copied()
    }

    /// The fids of a volume, in batches of bounded size.
    pub fn batches(&self, volume: VolumeId) -> impl Iterator<Item = io::Result<Vec<Fid>>> {
        let spilled = self.batches.get(&volume).into_iter().flatten().map(|(offset, len)| {
            let mut bytes = vec![0; *len];
            self.file.read_exact_at(&mut bytes, *offset)?;
            Ok(serde_json::from_slice(&bytes)?)
        });
        spilled.chain(self.buffered.get(&volume).cloned().map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::id::{Cookie, NeedleKey};

    use super::*;

    #[test]
    fn fids_beyond_the_buffer_are_read_back_by_volume() {
        let fid = |n: u32| Fid {
            volume: VolumeId::new(n % 3 + 1).unwrap(),
            key: NeedleKey::new(n.into()).unwrap(),
            cookie: Cookie(n),
        };
        let mut fids: Vec<Fid> = (1..).map(fid).take(MAX_BUFFERED + 10).collect();
        let mut spool = ReferenceSpool::new_in(&std::env::temp_dir()).unwrap();
        spool.add(fids.clone()).unwrap();
        assert_eq!(spool.buffered.values().flatten().count(), 10);
        fids.sort_by_key(|fid| fid.volume);
        let batches = spool.volumes().flat_map(|volume| spool.batches(volume));
        assert!(batches.flat_map(Result::unwrap).eq(fids));
    }
}
