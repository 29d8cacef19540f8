//! Verifies and indexes the records that were appended to a backed-up volume.
//!
//! The index rows are computed here instead of copied, because after a vacuum the same record has a
//! different offset on the server.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufWriter, Write},
    path::Path,
};

use dulse_backup_directory::progress;
use dulse_client::backup::VolumeEntry;
use dulse_volume::{
    engine::{map::Entry, records::Scanner},
    format::{IndexRow, Offset, RowSize},
};

use super::{
    needles::{IndexedNeedles, KeyFilter},
    volume_files::open_files,
};

/// A [`dulse_client::backup::IndexTail`] that returns what the new records add to the digest.
pub(crate) fn index_tail(volume: &VolumeEntry, dir: &Path) -> io::Result<u64> {
    let invalid = |message: String| io::Error::new(io::ErrorKind::InvalidData, message);
    let files = open_files(volume, dir)?;
    let start = volume.files[0].bytes;
    let [_, idx_path, _] = volume.paths(dir);
    let mut idx = BufWriter::new(File::options().append(true).open(idx_path)?);
    let mut scanner =
        Scanner::new(&*files.dat, files.superblock.version, start, start, files.dat_len);
    let mut bytes = Vec::new();
    let mut latest = HashMap::new();
    let mut changed = KeyFilter::new();
    while let Some(record) = scanner.advance()? {
        let record =
            record.map_err(|error| invalid(format!("a new record is corrupt: {error}")))?;
        let offset = Offset::from_bytes(record.offset)
            .filter(|offset| files.width.end_of(*offset, record.len).is_some())
            .ok_or_else(|| invalid("its copy would exceed the maximum file size".to_owned()))?;
        let row = IndexRow { key: record.key, offset, size: RowSize::of_log(record.size) };
        bytes.clear();
        row.write_to(&mut bytes, files.width);
        idx.write_all(&bytes)?;
        latest.insert(row.key, Entry { offset, size: row.size });
        changed.insert(row.key);
        progress::advance();
    }
    idx.flush()?;
    Ok(IndexedNeedles::read(volume, dir, &changed)?.digest_change(&latest))
}
