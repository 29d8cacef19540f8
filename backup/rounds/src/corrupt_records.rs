//! Finds the corrupt live records of a volume's copy, and takes intact ones from an older copy.

use std::{
    collections::{HashMap, HashSet},
    fs::File,
    io::{self, Seek, SeekFrom},
    path::Path,
};

use dulse_backup_directory::{CorruptRecord, OlderCopy, RecordEngine, Scan, VolumeEntry, progress};
use dulse_shared::id::{NeedleKey, Ts};
use dulse_volume::{
    disk::{FileRange, read_exact_at},
    engine::{
        log::load_rows,
        map::NeedleMap,
        open::{BadRecord, Files, IndexRows, Walked, walk},
        records::Scanner,
    },
    format::{HEAD_LEN, HEADER_LEN, Head, IndexRow, NeedleHeader, record_len},
};

use super::{
    tail::append_rows,
    volume_files::{facts_of, open_files},
};

pub(crate) const ENGINE: RecordEngine = RecordEngine { scan, append_rows, take_from_older };

fn scan(volume: &VolumeEntry, dir: &Path, earlier: Scan) -> io::Result<Vec<CorruptRecord>> {
    let files = open_files(volume, dir)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let mut unchanged: HashMap<NeedleKey, CorruptRecord> =
        earlier.corrupt.iter().map(|record| (record.key, *record)).collect();
    let (_, bad) = walk_from(volume, &files, &earlier, |row| {
        unchanged.remove(&row.key);
    })?;
    let mut corrupt: Vec<CorruptRecord> = unchanged.into_values().collect();
    let own_from = facts_of(volume).map_or(u64::MAX, |facts| facts.own_from);
    for BadRecord { row, .. } in bad {
        corrupt.push(describe(&files, &row, own_from)?);
    }
    corrupt.sort_by_key(|record| record.offset);
    Ok(corrupt)
}

/// Scans the records that `earlier` does not cover. Returns their map, and the corrupt live ones.
fn walk_from(
    volume: &VolumeEntry,
    files: &Files,
    earlier: &Scan,
    mut visit: impl FnMut(&IndexRow),
) -> io::Result<(NeedleMap, Vec<BadRecord>)> {
    let subject = files.subject(facts_of(volume));
    let [dat, idx, _] = earlier.files;
    let rows = IndexRows { from: idx.bytes, is_sure: true };
    let mut visit = |row: &IndexRow| {
        visit(row);
        progress::advance();
        Ok(())
    };
    let walked =
        walk(&subject, Walked::default(), dat.bytes.max(subject.first()), rows, &mut visit)?;
    if walked.end < files.dat_len {
        let message = format!("its copy cannot be read from offset {} on", walked.end);
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    let (map, _, bad) = walked.into_map(files.superblock.version);
    Ok((map, bad))
}

fn describe(files: &Files, row: &IndexRow, own_from: u64) -> io::Result<CorruptRecord> {
    let offset = row.offset.as_bytes();
    let size = row.size.body_len();
    let is_own = offset >= own_from;
    let mut header = [0; HEADER_LEN];
    read_exact_at(&*files.dat, &mut header, offset)?;
    let header =
        NeedleHeader::parse(&header).ok().filter(|it| (it.key, it.size) == (row.key, size));
    let ts = if header.is_some() && is_own { verified_timestamp(files, offset)? } else { None };
    let len = record_len(size, files.superblock.version);
    let cookie = header.map(|header| header.cookie);
    Ok(CorruptRecord { key: row.key, offset, len, size, cookie, ts, is_own })
}

/// The timestamp of the record at `offset`, if the checksum of its head and tail is right.
fn verified_timestamp(files: &Files, offset: u64) -> io::Result<Option<Ts>> {
    let mut head = [0; HEAD_LEN];
    read_exact_at(&*files.dat, &mut head, offset)?;
    let Ok(head) = Head::parse(&head, files.superblock.version) else { return Ok(None) };
    let mut tail = vec![0; head.tail_len() as usize];
    read_exact_at(&*files.dat, &mut tail, offset + head.tail_start())?;
    Ok(head.parse_tail(tail.into(), true).ok().map(|tail| tail.ts))
}

/// A record is taken unless the corrupt one is known to be a later version: by its length, its
/// timestamp, that of a record before it, or its place in the log. If a vacuum and the damage have
/// removed all that evidence, the backup keeps the version that it has.
fn take_from_older(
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
    let later_from = first_later_offset(volume, &files, older.later_records)?;
    let own_from = facts_of(volume).map_or(u64::MAX, |facts| facts.own_from);
    let preceding = preceding_timestamps(&files, own_from, corrupt)?;
    let [path, ..] = volume.paths(dir);
    let mut dat = File::options().write(true).open(path)?;
    for record in corrupt.iter().filter(|record| record.offset < later_from) {
        let Some(start) = map.lookup(record.key).map(|entry| entry.offset.as_bytes()) else {
            continue;
        };
        let end = donor.dat_len.min(start + record.len);
        let own_from = if record.is_own { start } else { end };
        let mut scanner = Scanner::new(&*donor.dat, files.superblock.version, own_from, start, end);
        let is_same = scanner.record_at(start)?.is_ok_and(|found| {
            (found.key, found.size) == (record.key, record.size)
                && record.ts.is_none_or(|ts| ts == found.ts)
                && preceding.get(&record.offset).is_none_or(|earlier| *earlier <= found.ts)
        });
        if is_same {
            dat.seek(SeekFrom::Start(record.offset))?;
            io::copy(&mut FileRange::new(&*donor.dat, start..end), &mut dat)?;
            eprintln!(
                "note: needle {} of volume {} is corrupt in the cluster; the backup keeps its own copy",
                record.key, volume.id
            );
        }
    }
    Ok(())
}

/// The timestamp of the nearest intact record before each `corrupt` one, by the latter's offset.
/// Timestamps never decrease from `own_from` on.
fn preceding_timestamps(
    files: &Files,
    own_from: u64,
    corrupt: &[CorruptRecord],
) -> io::Result<HashMap<u64, Ts>> {
    let offsets: HashSet<u64> = corrupt.iter().map(|record| record.offset).collect();
    let mut predecessors = Vec::new();
    let mut last = None;
    load_rows(&*files.idx, files.width, 0..files.idx.len()?, |row| {
        let offset = row.offset.as_bytes();
        if offsets.contains(&offset) {
            predecessors.extend(last.filter(|last| *last < offset).map(|last| (offset, last)));
        } else if offset >= own_from {
            last = Some(offset);
        }
    })?;
    let version = files.superblock.version;
    let mut scanner = Scanner::new(&*files.dat, version, own_from, 0, files.dat_len);
    let mut timestamps = HashMap::new();
    for (offset, predecessor) in predecessors {
        if let Ok(record) = scanner.record_at(predecessor)? {
            timestamps.insert(offset, record.ts);
        }
    }
    Ok(timestamps)
}

/// The offset of the first of the last `count` records, or of the log if that has fewer.
fn first_later_offset(volume: &VolumeEntry, files: &Files, count: u64) -> io::Result<u64> {
    let idx_len = files.idx.len()?;
    let start = idx_len.saturating_sub(count.saturating_mul(files.width.row_len() as u64));
    let mut first = files.dat_len;
    load_rows(&*files.idx, files.width, start..idx_len, |row| {
        first = first.min(row.offset.as_bytes());
    })?;
    Ok(first.max(facts_of(volume).map_or(0, |facts| facts.log.offset)))
}
