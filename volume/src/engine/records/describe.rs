//! Reads the metadata of a volume's live needles in file order, while writes continue.

use std::{io, sync::Arc};

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};

use super::live::{LiveEntry, live_entries};
use crate::{
    disk::{VolumeFile, read_exact_at},
    engine::volume::Volume,
    format::{HEAD_LEN, Head, Needle, NeedleMeta, Version, record_len},
};

/// The size up to which neighbouring records are read together, with their data. Of a larger record,
/// only the head and the tail are read.
const JOINED_BYTES: u64 = 256 << 10;
/// What a read costs the disk besides its bytes, as a number of bytes.
const SEEK_BYTES: u64 = 16 << 10;

#[derive(Debug)]
pub(crate) struct Described {
    pub(crate) cookie: Cookie,
    pub(crate) ts: Ts,
    /// The length of the stored data.
    pub(crate) data_len: u64,
    pub(crate) meta: NeedleMeta,
    /// The verified data of a chunk manifest. It is empty for any other needle.
    pub(crate) manifest: Bytes,
    /// Whether the needle was written after the walk began.
    pub(crate) is_late: bool,
}

pub(crate) trait NeedleVisitor {
    /// The length of the longest manifest that is read.
    const MAX_MANIFEST_BYTES: u64;

    /// Is called before each read, and may sleep.
    fn pace(&mut self, bytes: u64);

    /// An error ends the walk.
    fn visit(&mut self, key: NeedleKey, needle: io::Result<Described>) -> io::Result<()>;
}

/// Visits every needle that stays live, even if it is overwritten meanwhile: the last pass over the
/// map has no upper bound. Fails if a vacuum replaces the file.
pub(crate) fn describe_live(volume: &Volume, visitor: &mut impl NeedleVisitor) -> io::Result<()> {
    let (revision, first_end) = {
        let published = volume.published();
        (published.revision, published.end)
    };
    let replaced = || io::Error::other("the volume was vacuumed meanwhile");
    let mut from = 0;
    while from < u64::MAX {
        let (entries, until) =
            live_entries(volume, revision, from..u64::MAX).ok_or_else(replaced)?;
        let file = {
            let published = volume.published();
            if published.revision != revision {
                return Err(replaced());
            }
            let (dat, own_from) = (published.dat.clone(), published.own_from);
            drop(published);
            RecordFile { dat, version: volume.version(), own_from, first_end }
        };
        let mut rest = &entries[..];
        while !rest.is_empty() {
            rest = &rest[file.visit_run(rest, visitor)?..];
        }
        from = until;
    }
    Ok(())
}

struct RecordFile {
    dat: Arc<dyn VolumeFile>,
    version: Version,
    own_from: u64,
    first_end: u64,
}

/// Bytes of the file that were read ahead.
#[derive(Default)]
struct Window {
    offset: u64,
    bytes: Bytes,
}

impl RecordFile {
    /// Visits those of the first entries that one read covers, or else the first. Returns their number.
    fn visit_run(
        &self,
        entries: &[LiveEntry],
        visitor: &mut impl NeedleVisitor,
    ) -> io::Result<usize> {
        let offset = entries[0].offset;
        let length_to =
            |entry: &LiveEntry| entry.offset + record_len(entry.size, self.version) - offset;
        let joined = entries.iter().take_while(|entry| length_to(entry) <= JOINED_BYTES).count();
        let mut window = Window::default();
        if let Some(last) = entries[..joined].last() {
            // After an error, each record is read alone, so that only the bad one is lost.
            let bytes = self.read(&window, offset, length_to(last), visitor).unwrap_or_default();
            window = Window { offset, bytes };
        }
        let run = &entries[..joined.max(1)];
        for entry in run {
            let needle = self.describe(&window, entry, visitor);
            visitor.visit(entry.key, needle)?;
        }
        Ok(run.len())
    }

    fn describe<V: NeedleVisitor>(
        &self,
        window: &Window,
        &LiveEntry { offset, key, size }: &LiveEntry,
        visitor: &mut V,
    ) -> io::Result<Described> {
        let is_own = offset >= self.own_from;
        let head = self.read(window, offset, HEAD_LEN as u64, visitor)?;
        let head = <[u8; HEAD_LEN]>::try_from(&head[..]).map_err(io::Error::other)?;
        let head = Head::parse(&head, self.version).map_err(io::Error::other)?;
        if head.header().key != key || head.record_len() != record_len(size, self.version) {
            return Err(io::Error::other("the record differs from the index"));
        }
        let tail = self.read(window, offset + head.tail_start(), head.tail_len(), visitor)?;
        let tail = head.parse_tail(tail, is_own).map_err(io::Error::other)?;
        let data_len = u64::from(head.data_len());
        let mut manifest = Bytes::new();
        if tail.meta.is_chunk_manifest {
            if data_len > V::MAX_MANIFEST_BYTES {
                return Err(io::Error::other("the chunk manifest is too long"));
            }
            let record = self.read(window, offset, head.record_len(), visitor)?;
            manifest = Needle::decode(record, self.version, is_own).map_err(io::Error::other)?.data;
        }
        let (cookie, is_late) = (head.header().cookie, offset >= self.first_end);
        Ok(Described { cookie, ts: tail.ts, data_len, meta: tail.meta, manifest, is_late })
    }

    fn read(
        &self,
        window: &Window,
        offset: u64,
        len: u64,
        visitor: &mut impl NeedleVisitor,
    ) -> io::Result<Bytes> {
        if let Some(start) = offset.checked_sub(window.offset)
            && start + len <= window.bytes.len() as u64
        {
            return Ok(window.bytes.slice(start as usize..(start + len) as usize));
        }
        visitor.pace(len + SEEK_BYTES);
        let mut bytes = vec![0; len as usize];
        read_exact_at(&*self.dat, &mut bytes, offset)?;
        Ok(bytes.into())
    }
}
