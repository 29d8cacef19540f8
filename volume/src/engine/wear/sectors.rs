//! Repairs the bad sectors of a volume file.
//!
//! The kernel reads a sector before it writes part of it, so only a write of the whole sector heals
//! it. That write destroys what `ddrescue` might still read. It therefore needs a verified copy of
//! every live record on the sector, and no uncommitted record may lie there. Dead records and
//! tombstones become zeros. Their index rows stand for them, so those are first made durable, and
//! read back from the disk.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::Arc,
};

use super::metadata::scrub_index;
use crate::{
    disk::{VolumeFile, is_bad_sector, write_all_at},
    engine::{
        displaced::is_displaced,
        log::Log,
        records::{LiveEntry, ON_BAD_SECTOR, live_entries_touching},
        verified::Place,
        volume::Volume,
    },
    format::{Superblock, record_len},
    replica::Event,
};

/// The committed part of a volume file, when its bad sectors were listed.
struct WornFile<'a> {
    volume: &'a Volume,
    dat: Arc<dyn VolumeFile>,
    /// The file on the disk, in which the sectors lie. It differs from `dat` for a stub.
    stored: Arc<dyn VolumeFile>,
    superblock: Superblock,
    end: u64,
}

/// Marks the live records on the volume's bad sectors as corrupt, and overwrites each sector whose
/// conditions hold. Blocks, and must be called without the log's lock.
pub fn repair_sectors(volume: &Volume) -> io::Result<()> {
    let file = WornFile::of(volume);
    let mut sectors = Vec::new();
    for sector in file.stored.bad_sectors() {
        if file.is_unreadable(&sector)? {
            sectors.push(sector);
        }
    }
    if sectors.is_empty() {
        return Ok(());
    }
    let ranges = sectors.iter().map(|sector| file.in_volume(sector));
    let ranges: Vec<_> = ranges.filter(|range| !range.is_empty()).collect();
    let revision = file.superblock.compaction_revision;
    let Some(live) = live_entries_touching(volume, revision, &ranges) else { return Ok(()) };
    for entry in &live {
        file.mark_corrupt(entry);
    }
    let with_records = sectors.iter().map(|sector| {
        let first = live.partition_point(|entry| file.range_of(entry).end <= sector.start);
        let end = live.partition_point(|entry| file.range_of(entry).start < sector.end);
        (sector, live.get(first..end).unwrap_or_default())
    });
    let repairable: Vec<_> = with_records
        .filter(|(sector, live)| file.copies(&volume.log(), sector, live).is_some())
        .collect();
    if !repairable.is_empty() {
        volume.checkpoint()?;
        scrub_index(volume)?;
    }
    repairable.into_iter().try_for_each(|(sector, live)| file.repair(sector, live))
}

impl<'a> WornFile<'a> {
    fn of(volume: &'a Volume) -> Self {
        let published = volume.published();
        let dat = published.dat.clone();
        let stored = published.stored_file();
        Self { volume, dat, stored, superblock: published.superblock, end: published.end }
    }

    fn is_unreadable(&self, sector: &Range<u64>) -> io::Result<bool> {
        match self.stored.read_at(&mut [0], sector.start) {
            Err(error) if is_bad_sector(&error) => Ok(true),
            read => read.map(|_| false),
        }
    }

    fn stored_offset(&self, offset: u64) -> u64 {
        self.dat.stub().map_or(offset, |stub| stub.stored_offset(offset))
    }

    /// The offsets of the records in a `sector` of the stored file. A stub has only its own there.
    fn in_volume(&self, sector: &Range<u64>) -> Range<u64> {
        let Some(stub) = self.dat.stub() else { return sector.clone() };
        stub.volume_offset(sector.start)..stub.volume_offset(sector.end)
    }

    /// Where a record lies in the stored file.
    fn range_of(&self, entry: &LiveEntry) -> Range<u64> {
        let start = self.stored_offset(entry.offset);
        start..start + record_len(entry.size, self.superblock.version)
    }

    fn place_of(&self, entry: &LiveEntry) -> Place {
        Place { revision: self.superblock.compaction_revision, offset: entry.offset }
    }

    fn is_live(&self, entry: &LiveEntry) -> bool {
        self.volume.locate(entry.key).is_some_and(|found| found.place() == self.place_of(entry))
    }

    fn mark_corrupt(&self, entry: &LiveEntry) {
        let place = self.place_of(entry);
        // The guard keeps the record live until it is marked.
        let published = self.volume.published();
        if published.locate(entry.key).is_some_and(|found| found.place() == place) {
            self.volume.scrubbed.mark_corrupt(place, entry.key, ON_BAD_SECTOR.to_string());
        }
    }

    /// Overwrites `sector`, on which the records `live` lie, unless a condition does not hold.
    fn repair(&self, sector: &Range<u64>, live: &[LiveEntry]) -> io::Result<()> {
        let volume = self.volume;
        volume.checkpoint()?;
        // Neither of these reads may hold the log's lock: both can take seconds.
        self.stored.retry_bad_sectors(sector.clone());
        if !self.is_unreadable(sector)? {
            return Ok(());
        }
        let mut bytes = self.without_records(sector)?;
        let mut log = volume.log();
        let Some(copies) = self.copies(&log, sector, live) else { return Ok(()) };
        for (offset, copy) in copies {
            bytes[(offset - sector.start) as usize..][..copy.len()].copy_from_slice(copy);
        }
        self.write(&mut log, sector, &bytes)?;
        drop(log);
        let path = volume.name.dat(volume.dir.path());
        let path = path.display();
        if self.is_unreadable(sector)? {
            return Err(io::Error::other(format!("a sector of {path} stays bad after a write")));
        }
        tracing::warn!(volume = %volume.id(), "rewrote the bad sector at offset {} of {path}", sector.start);
        Ok(())
    }

    /// The verified bytes of each record of `live` that is still live, with their offsets. `None`
    /// if the sector must not be overwritten now.
    fn copies<'l>(
        &self,
        log: &'l Log,
        sector: &Range<u64>,
        live: &[LiveEntry],
    ) -> Option<Vec<(u64, &'l [u8])>> {
        let volume = self.volume;
        let is_in_service = volume.obstacle.condition().is_none()
            && !is_displaced(volume)
            && !volume.is_foreign()
            && Arc::ptr_eq(&self.stored, &volume.published().stored_file());
        // A record that a truncation could revive is not dead.
        let is_committed = log.replica.committed() >= log.indexed;
        let has_no_new_record = self.stored_offset(self.end) >= sector.end || log.end == self.end;
        if !is_in_service || !is_committed || !has_no_new_record || log.idx.is_read_only() {
            return None;
        }
        let copy = |entry: &LiveEntry| {
            let offset = self.range_of(entry).start.max(sector.start);
            Some((offset, log.sector_copies.get(&offset)?.as_slice()))
        };
        live.iter().filter(|entry| self.is_live(entry)).map(copy).collect()
    }

    /// The bytes of `sector` that belong to no record: the superblock, or a stub's header and rows.
    /// All others are zeros.
    fn without_records(&self, sector: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = match self.dat.stub() {
            Some(stub) => stub.original_bytes(sector.clone())?,
            None if sector.start == 0 => self.superblock.encode().to_vec(),
            None => Vec::new(),
        };
        bytes.resize((sector.end - sector.start) as usize, 0);
        Ok(bytes)
    }

    fn write(&self, log: &mut Log, sector: &Range<u64>, bytes: &[u8]) -> io::Result<()> {
        log.repaired_records += 1;
        // The last sector reaches beyond the last record, like preallocation.
        let beyond = sector.end.saturating_sub(self.stored_offset(log.end));
        log.fill.reaches(log.end + beyond);
        write_all_at(&*self.stored, &mut [IoSlice::new(bytes)], sector.start)?;
        log.sector_copies.retain(|offset, _| !sector.contains(offset));
        self.stored.sync_data().inspect_err(|error| {
            self.volume.fail("syncing the volume file", error);
            log.replica.step(Event::DiskFailed, &mut Vec::new());
        })
    }
}
