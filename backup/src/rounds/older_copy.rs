//! Repairs the corrupt records of a download from the older copy that it replaces.

use std::{
    collections::{HashMap, HashSet},
    fs::File,
    io::{self, Seek, SeekFrom},
    path::Path,
};

use dulse_shared::{
    eprintln,
    id::{Fid, NeedleKey, Ts},
};
use dulse_volume::{
    disk::{FileRange, read_exact_at},
    engine::{
        log::load_rows,
        map::NeedleMap,
        open::Files,
        records::{Scanned, Scanner},
        salvage::version::{Evidence, Verdict},
    },
    format::HEADER_LEN,
};

use super::{
    corrupt_records::walk_from,
    volume_files::{facts_of, open_files},
};
use crate::directory::{CorruptRecord, OlderCopy, Scan, VolumeEntry};

/// A record is taken unless the corrupt one is known to be a later version: by its length, its
/// timestamp, that of a record before it, or its place in the log. If a vacuum and the damage have
/// removed all evidence for or against that, this fails, so that the older copy stays.
pub(super) fn take_from_older(
    volume: &VolumeEntry,
    dir: &Path,
    corrupt: &[CorruptRecord],
    older: &OlderCopy,
) -> io::Result<()> {
    let [older_path, ..] = older.entry.paths(&older.dir);
    let unreadable = |error| {
        io::Error::other(format!(
            "the download has corrupt files, which the damaged older copy may have intact, so that \
             stays ({error}); save them with `dulse export`, move {} away, and back up again",
            older_path.display()
        ))
    };
    let donor = open_files(&older.entry, &older.dir).map_err(unreadable)?;
    let (map, _) = walk_from(&older.entry, &donor, &Scan::default(), |_| {}).map_err(unreadable)?;
    let files = open_files(volume, dir)?;
    let log_start = facts_of(volume).map_or(0, |facts| facts.log.offset);
    let first_later = first_of_last_records(&files, older.later_records.unwrap_or(0))?;
    let later_from = first_later.max(log_start);
    // A vacuum mixes the later records with the earlier ones.
    let are_all_earlier = older.later_records.is_some()
        && first_later >= log_start
        && older.later_records <= Some(files.idx.len()? / files.width.row_len() as u64);
    let own_from = facts_of(volume).map_or(u64::MAX, |facts| facts.own_from);
    let neighbours = neighbours_of(&files, own_from, corrupt)?;
    let [path, ..] = volume.paths(dir);
    let mut dat = File::options().write(true).open(path)?;
    for record in corrupt.iter().filter(|record| record.offset < later_from) {
        let Neighbours { before, after } =
            neighbours.get(&record.offset).copied().unwrap_or_default();
        let found = live_record(&donor, &map, record.key, record.is_own)?;
        let Some(found) = found.filter(|found| found.size == record.size) else { continue };
        // Records keep their order, so one is older than the copy if its successor is in there.
        let has_successor = match after.filter(|next| !next.is_kept_tombstone(log_start)) {
            Some(next) => {
                live_record(&donor, &map, next.key, true)?.is_some_and(|it| it.ts == next.ts)
            }
            None => false,
        };
        let earlier_ts = before.map(|before| before.ts);
        let evidence = Evidence { key: record.key, len: record.len, ts: record.ts, earlier_ts };
        let verdict = evidence.judge(&found, !record.is_own || are_all_earlier || has_successor);
        if verdict == Verdict::Different {
            continue;
        }
        if verdict == Verdict::Unproven && stored_timestamp(&files, record)? != found.ts {
            return Err(io::Error::other(format!(
                "{} is corrupt in the cluster, and the backup's copy may be its last version, so the \
                 volume's previous copy stays; get the file back with `dulse restore`, or delete it",
                Fid { volume: volume.id, key: record.key, cookie: found.cookie }
            )));
        }
        dat.seek(SeekFrom::Start(record.offset))?;
        let range = found.offset..found.offset + found.len;
        io::copy(&mut FileRange::new(&*donor.dat, range), &mut dat)?;
        eprintln!(
            "note: needle {} of volume {} is corrupt in the cluster; the backup keeps its own copy",
            record.key, volume.id
        );
    }
    Ok(())
}

/// The live record of `key` in a copy, if it is intact.
fn live_record(
    files: &Files,
    map: &NeedleMap,
    key: NeedleKey,
    is_own: bool,
) -> io::Result<Option<Scanned>> {
    let Some(start) = map.lookup(key).map(|entry| entry.offset.as_bytes()) else { return Ok(None) };
    let own_from = if is_own { start } else { files.dat_len };
    let version = files.superblock.version;
    let scanner = Scanner::new(&*files.dat, version, own_from, start, files.dat_len);
    Ok(scanner.in_small_steps().record_at(start)?.ok().filter(|found| found.key == key))
}

/// What is left of a corrupt record's timestamp. Damage does not produce another version's.
fn stored_timestamp(files: &Files, record: &CorruptRecord) -> io::Result<Ts> {
    let checksum_offset = record.offset + HEADER_LEN as u64 + u64::from(record.size);
    let mut bytes = [0; size_of::<Ts>()];
    read_exact_at(&*files.dat, &mut bytes, checksum_offset + size_of::<u32>() as u64)?;
    Ok(Ts(u64::from_be_bytes(bytes)))
}

/// The nearest records around a corrupt one, if they are intact.
#[derive(Clone, Copy, Default)]
struct Neighbours {
    before: Option<Scanned>,
    after: Option<Scanned>,
}

/// The neighbours of the `corrupt` records, by the latter's offsets. Only records from `own_from`
/// on count, whose timestamps never decrease, except at a kept tombstone.
fn neighbours_of(
    files: &Files,
    own_from: u64,
    corrupt: &[CorruptRecord],
) -> io::Result<HashMap<u64, Neighbours>> {
    let offsets: HashSet<u64> = corrupt.iter().map(|record| record.offset).collect();
    let mut places: Vec<(u64, Option<u64>, Option<u64>)> = Vec::new();
    let mut last = None;
    load_rows(&*files.idx, files.width, 0..files.idx.len()?, |row| {
        let offset = row.offset.as_bytes();
        if offsets.contains(&offset) {
            places.push((offset, last.filter(|last| *last < offset), None));
        } else if offset >= own_from {
            last = Some(offset);
            for (at, _, after) in places.iter_mut().rev().take_while(|it| it.2.is_none()) {
                *after = Some(offset).filter(|offset| offset > at);
            }
        }
    })?;
    let version = files.superblock.version;
    let mut scanner = Scanner::new(&*files.dat, version, own_from, 0, files.dat_len);
    let mut intact = |offset: Option<u64>| -> io::Result<Option<Scanned>> {
        offset.map_or(Ok(None), |offset| Ok(scanner.record_at(offset)?.ok()))
    };
    let mut neighbours = HashMap::new();
    for (offset, before, after) in places {
        neighbours.insert(offset, Neighbours { before: intact(before)?, after: intact(after)? });
    }
    Ok(neighbours)
}

/// The offset of the first of the last `count` records.
fn first_of_last_records(files: &Files, count: u64) -> io::Result<u64> {
    let idx_len = files.idx.len()?;
    let start = idx_len.saturating_sub(count.saturating_mul(files.width.row_len() as u64));
    let mut first = files.dat_len;
    load_rows(&*files.idx, files.width, start..idx_len, |row| {
        first = first.min(row.offset.as_bytes());
    })?;
    Ok(first)
}
