//! The data of a needle that is to be stored: in memory, or in a spool file if it is large.
//!
//! A spool file is never synced, and normally never reaches the disk. It keeps the bytes in the
//! page cache instead of the heap until they are copied into a volume file, and disappears with its
//! last handle. `io::collector` decides when to spool.

use std::{
    borrow::Cow,
    io::{self, Read},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    disk::{FileRange, VolumeFile, read_exact_at},
    format::DataLen,
};

/// The completely received data of a needle, in memory or in a spool file. Cheap to clone.
#[derive(Clone, Debug)]
pub enum NeedleData {
    /// The data is in memory.
    Memory(Bytes),
    /// The data is in a temporary file.
    Spooled(Spool),
}

/// An unnamed temporary file that holds one upload's data.
#[derive(Clone, Debug)]
pub struct Spool {
    file: Arc<dyn VolumeFile>,
    len: u64,
}

impl Spool {
    /// Wraps the first `len` bytes of `file`, which must no longer be written.
    pub fn new(file: Arc<dyn VolumeFile>, len: u64) -> Self {
        Self { file, len }
    }

    /// The length of the data in bytes.
    #[expect(clippy::len_without_is_empty, reason = "nothing empty is spooled")]
    pub fn len(&self) -> u64 {
        self.len
    }

    pub(in crate::engine) fn file(&self) -> &dyn VolumeFile {
        &*self.file
    }

    /// Fills `buffer` with the data at byte offset `position`.
    pub fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        read_exact_at(&*self.file, buffer, position)
    }
}

impl NeedleData {
    /// Whether the data is in a spool file instead of memory.
    pub fn is_spooled(&self) -> bool {
        matches!(self, Self::Spooled(_))
    }

    /// An address that identifies this data. All clones share it, and no other data has it while
    /// one of them exists.
    pub(crate) fn address(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.as_ptr().addr(),
            Self::Spooled(spool) => Arc::as_ptr(&spool.file).addr(),
        }
    }

    /// A reader of all data. Reading spooled data may block on the disk.
    pub fn reader(&self) -> Box<dyn Read + '_> {
        match self {
            Self::Memory(bytes) => Box::new(&bytes[..]),
            Self::Spooled(spool) => Box::new(FileRange::new(&*spool.file, 0..spool.len)),
        }
    }

    /// The `len` bytes at `position`. May block on the disk.
    pub(crate) fn read_at(&self, position: u64, len: usize) -> io::Result<Cow<'_, [u8]>> {
        match self {
            Self::Memory(data) => {
                let from = usize::try_from(position).map_err(io::Error::other)?;
                let bytes = data.get(from..from.saturating_add(len));
                bytes.map(Cow::Borrowed).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
            }
            Self::Spooled(spool) => {
                let mut bytes = vec![0; len];
                spool.read_exact_at(&mut bytes, position)?;
                Ok(Cow::Owned(bytes))
            }
        }
    }

    /// Whether the data at `position` equals `bytes`. May block on the disk.
    pub fn has_at(&self, position: u64, bytes: &[u8]) -> io::Result<bool> {
        let is_within = position.saturating_add(bytes.len() as u64) <= self.data_len();
        Ok(is_within && self.read_at(position, bytes.len())? == bytes)
    }
}

impl Default for NeedleData {
    fn default() -> Self {
        Self::Memory(Bytes::new())
    }
}

impl From<Bytes> for NeedleData {
    fn from(bytes: Bytes) -> Self {
        Self::Memory(bytes)
    }
}

impl DataLen for NeedleData {
    fn data_len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Spooled(spool) => spool.len,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{io::IoSlice, path::Path};

    use super::*;
    use crate::disk::{Disk, simulated::SimulatedDisk, write_all_at};

    #[test]
    fn data_in_a_file_is_compared_byte_by_byte_like_data_in_memory() {
        let disk = SimulatedDisk::new(1);
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let file = disk.spool(dir).unwrap();
        write_all_at(&*file, &mut [IoSlice::new(b"received")], 0).unwrap();
        let spooled = NeedleData::Spooled(Spool::new(file, 8));
        for data in [spooled, Bytes::from_static(b"received").into()] {
            assert!(data.has_at(0, b"received").unwrap() && data.has_at(2, b"cei").unwrap());
            assert!(!data.has_at(0, b"receiveD").unwrap() && !data.has_at(1, b"rec").unwrap());
        }
    }
}
