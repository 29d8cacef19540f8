//! Verifies the files received from another server, and repairs them from the replica that they replace.
//!
//! The local replica may be out of date, so a record is taken from it only if it is the same version.
//! One of these shows that:
//! 1. The trailers (checksum, timestamp, padding) are equal.
//! 2. The corrupt record is live and lies in a part of the log that both replicas had. It is then the
//!    needle's last version in that part of the local one.
//! 3. Everything before the trailers is equal.

use std::{
    collections::HashSet,
    io::{self, IoSlice},
    ops::Range,
    sync::Arc,
};

use dulse_shared::id::{LogIndex, NeedleKey};

use super::donor::{Donor, trashed_files};
use crate::{
    disk::{DataDir, VolumeFile, read_exact_at, write_all_at},
    engine::{
        log::{Snapshot, sidecar::Sidecar},
        open::{Files, IndexRows, Subject, Walked, walk},
        records::{Scanned, Scanner},
        verified::Place,
        volume::Volume,
    },
    format::{HEADER_LEN, IndexRow, record_len},
};

/// The size of the chunks in which a record is copied or compared.
const PIECE_BYTES: u64 = 256 << 10;

/// A record of the received file that does not verify.
struct CorruptRecord {
    key: NeedleKey,
    body_len: u32,
    range: Range<u64>,
    is_live: bool,
    /// Whether the record lies in the part of the log that the local and the received replica
    /// share.
    is_shared: bool,
    /// The next intact record in the received file. A replica that has the successor also had all
    /// records before it.
    successor: Option<Scanned>,
}

/// Verifies the received files of `snapshot`, and repairs their corrupt records from the local
/// replica `old` and from the trash of `dirs`. Records without an intact local copy stay corrupt.
/// After an error the files must not replace `old`.
pub fn repair_staged(old: &Volume, dirs: &[Arc<DataDir>], snapshot: &Snapshot) -> io::Result<()> {
    let id = old.id();
    let (sidecar, is_empty, shared) = {
        let mut log = old.log();
        let sidecar = Sidecar::new(log.cluster, (*log.config).clone(), snapshot.file);
        let is_empty = !old.has_gaps && log.end <= old.superblock.first_needle_offset().as_bytes();
        // A log with gaps has no known extent.
        let shared = if old.has_gaps { None } else { log.divergence_from(old, &snapshot.log) };
        (sidecar, is_empty, shared)
    };
    if is_empty && trashed_files(dirs, id).is_empty() {
        return Ok(());
    }
    let files = Files::staged(old.dir.files(), old.dir.path(), &old.name, snapshot.width());
    let files = files.map_err(io::Error::other)?;
    let subject = files.subject(Some(files.check_superblock(&sidecar).map_err(io::Error::other)?));
    let staged = ReceivedFiles { subject, own_from: snapshot.file.own_from };
    let mut corrupt = staged.verify(snapshot, shared.map(|(index, _)| index))?;
    let found = corrupt.len();
    if found == 0 {
        return Ok(());
    }
    let successors = corrupt.iter().filter_map(|record| record.successor).map(|next| next.key);
    let keys: HashSet<NeedleKey> = corrupt.iter().map(|r| r.key).chain(successors).collect();
    let donor = Donor::of_replica(old, &keys);
    // The offset is useless if a vacuum has moved the records since.
    let is_unmoved = |(_, place): &(LogIndex, Place)| place.revision == old.published().revision;
    let shared_end = shared.filter(is_unmoved).map(|(_, place)| place.offset);
    corrupt = staged.repair(corrupt, &donor, shared_end)?;
    for donor in Donor::in_trash(dirs, id, &keys) {
        corrupt = staged.repair(corrupt, &donor, None)?;
    }
    tracing::warn!(
        volume = %id,
        "the received replica had {found} corrupt records; repaired {} from local files",
        found - corrupt.len()
    );
    Ok(())
}

/// The files received from another server, which are not installed yet.
struct ReceivedFiles<'a> {
    subject: Subject<'a>,
    own_from: u64,
}

impl ReceivedFiles<'_> {
    /// Reads all received records from the disk, and returns the corrupt ones. The local and the
    /// received log are equal before index `shared`.
    fn verify(
        &self,
        snapshot: &Snapshot,
        shared: Option<LogIndex>,
    ) -> io::Result<Vec<CorruptRecord>> {
        let subject = &self.subject;
        let start = snapshot.file.log;
        self.flush()?;
        let mut index = start.index;
        let mut shared_end = shared.map_or(0, |_| start.offset);
        let mut visit = |row: &IndexRow| {
            if row.offset.as_bytes() >= start.offset {
                index = index.after(1);
                if shared.is_some_and(|shared| index <= shared) {
                    shared_end = self.range_of(row).end;
                }
            }
            Ok(())
        };
        let rows = IndexRows { from: 0, is_sure: true };
        let walked = walk(subject, Walked::default(), subject.first(), rows, &mut visit)?;
        if walked.end < subject.dat_len {
            return Err(io::Error::other(format!(
                "the received file is unreadable after the corrupt record at offset {}",
                walked.end
            )));
        }
        let rows: Vec<IndexRow> = walked.bad.iter().map(|bad| bad.row).collect();
        let (_, _, live) = walked.into_map(subject.superblock.version);
        let live: HashSet<IndexRow> = live.into_iter().map(|bad| bad.row).collect();
        let mut corrupt = Vec::<CorruptRecord>::new();
        let mut scanner = self.scanner();
        for row in rows.iter().rev() {
            let range = self.range_of(row);
            let successor = match corrupt.last() {
                Some(next) if next.range.start == range.end => next.successor,
                _ => match scanner.record_at(range.end)?.ok() {
                    Some(next) if next.is_kept_tombstone(start.offset) => {
                        scanner.record_at(start.offset)?.ok()
                    }
                    next => next,
                },
            };
            let key = row.key;
            let body_len = row.size.body_len();
            let is_live = live.contains(row);
            let is_shared = range.end <= shared_end;
            corrupt.push(CorruptRecord { key, body_len, range, is_live, is_shared, successor });
        }
        corrupt.reverse();
        Ok(corrupt)
    }

    /// Overwrites the corrupt records that `donor` has intact, verifies them on the disk, and
    /// returns those still corrupt. `shared_end` is the donor's offset at which the shared part of
    /// the log ends.
    fn repair(
        &self,
        corrupt: Vec<CorruptRecord>,
        donor: &Donor,
        shared_end: Option<u64>,
    ) -> io::Result<Vec<CorruptRecord>> {
        let mut repaired = Vec::new();
        let mut left = Vec::new();
        for record in corrupt {
            let Some(intact) = self.same_version(&record, donor, shared_end)? else {
                left.push(record);
                continue;
            };
            for piece in pieces(0..intact.len) {
                let bytes = read(&*donor.dat, intact.offset, &piece)?;
                let at = record.range.start + piece.start;
                write_all_at(self.subject.dat, &mut [IoSlice::new(&bytes)], at)?;
            }
            repaired.push((record.range.start, intact.sum));
        }
        self.flush()?;
        let mut scanner = self.scanner();
        for (offset, sum) in repaired {
            if !scanner.record_at(offset)?.is_ok_and(|record| record.sum == sum) {
                return Err(io::Error::other(format!(
                    "the repaired record at offset {offset} does not verify: check the disk"
                )));
            }
        }
        Ok(left)
    }

    /// Finds the donor's intact copy of the same version as `record`, by equal trailers, by log
    /// position or by equal contents.
    fn same_version(
        &self,
        record: &CorruptRecord,
        donor: &Donor,
        shared_end: Option<u64>,
    ) -> io::Result<Option<Scanned>> {
        let candidates: Vec<Scanned> = donor
            .versions(record.key)
            .filter(|(_, body_len)| *body_len == record.body_len)
            .filter_map(|(offset, _)| self.intact(donor, offset, record.range.start))
            .filter(|found| (found.key, found.size) == (record.key, record.body_len))
            .collect();
        let with_equal = |part: Range<u64>| -> io::Result<Option<Scanned>> {
            for candidate in &candidates {
                let donated = (&*donor.dat, candidate.offset);
                if is_equal((self.subject.dat, record.range.start), donated, part.clone())? {
                    return Ok(Some(*candidate));
                }
            }
            Ok(None)
        };
        let trailer = HEADER_LEN as u64 + u64::from(record.body_len);
        if let Some(found) = with_equal(trailer..record.range.end - record.range.start)? {
            return Ok(Some(found));
        }
        let end = shared_end.filter(|_| record.is_shared);
        let end = end.or_else(|| self.find(donor, &record.successor?)).filter(|_| record.is_live);
        let last = end.and_then(|end| donor.last_version_before(record.key, end));
        match last.and_then(|at| candidates.iter().find(|found| found.offset == at)) {
            Some(found) => Ok(Some(*found)),
            None => with_equal(0..trailer),
        }
    }

    /// The offset at which the donor has `record`, an intact record of the received file.
    fn find(&self, donor: &Donor, record: &Scanned) -> Option<u64> {
        donor.versions(record.key).map(|(offset, _)| offset).find(|offset| {
            let found = self.intact(donor, *offset, record.offset);
            found.is_some_and(|found| (found.ts, found.sum) == (record.ts, record.sum))
        })
    }

    /// The donor's record at `offset`, if it would verify when written at offset `place` of the
    /// received file.
    fn intact(&self, donor: &Donor, offset: u64, place: u64) -> Option<Scanned> {
        donor.intact(offset, self.subject.superblock.version, place >= self.own_from)
    }

    fn range_of(&self, row: &IndexRow) -> Range<u64> {
        let start = row.offset.as_bytes();
        start..start + record_len(row.size.body_len(), self.subject.superblock.version)
    }

    fn scanner(&self) -> Scanner<'_> {
        let Subject { dat, dat_len, superblock, .. } = self.subject;
        Scanner::new(dat, superblock.version, self.own_from, 0, dat_len).in_small_steps()
    }

    /// Syncs the received file and evicts it from the page cache, so that the next reads come from
    /// the disk.
    fn flush(&self) -> io::Result<()> {
        self.subject.dat.sync_data()?;
        self.subject.dat.forget_cached(0..self.subject.dat_len)
    }
}

/// Whether two records, each given by file and offset, have the same bytes in `part`.
fn is_equal(
    one: (&dyn VolumeFile, u64),
    other: (&dyn VolumeFile, u64),
    part: Range<u64>,
) -> io::Result<bool> {
    for piece in pieces(part) {
        if read(one.0, one.1, &piece)? != read(other.0, other.1, &piece)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn pieces(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let count = (range.end - range.start).div_ceil(PIECE_BYTES);
    let starts = (0..count).map(move |number| range.start + number * PIECE_BYTES);
    starts.map(move |start| start..range.end.min(start + PIECE_BYTES))
}

/// Reads the byte range `piece`, relative to the record at `offset`.
fn read(file: &dyn VolumeFile, offset: u64, piece: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(piece.end - piece.start).map_err(io::Error::other)?];
    read_exact_at(file, &mut bytes, offset + piece.start)?;
    Ok(bytes)
}
