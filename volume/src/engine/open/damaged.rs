//! Opens a replica whose log cannot be recovered, so that it can be copied again.
//!
//! Records of unknown number are missing from its log, and tombstones may be among them. It
//! therefore serves nothing, and its files stay as they are. Its map lists every record that a
//! search finds, because those may be the only intact copies when it is replaced.

use std::{io, path::Path, sync::Arc};

use dulse_shared::id::Ts;

use super::{
    error::OpenError, files::Files, recover::Recovered, superblock::superblock_of, walk::Walked,
};
use crate::{
    disk::{Disk, NoFile, OpenMode, VolumeName},
    engine::{
        log::{IndexFile, sidecar::Sidecar},
        records::Scanner,
    },
    format::{CURRENT_VERSION, IndexRow, Offset, OffsetWidth, RowSize},
};

/// Whether other servers have replicas, from which a damaged one can be copied again.
pub(super) fn has_other_replicas(sidecar: &Sidecar) -> bool {
    let config = &sidecar.config;
    config.placement.copies() > 1 || config.members.len() > 1
}

/// Opens the files of a replica that has failed to open because of `damage`.
pub(super) fn open_damaged(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    name: &VolumeName,
    sidecar: &Sidecar,
    width: OffsetWidth,
    damage: &OpenError,
) -> io::Result<(Files, Recovered)> {
    let dat = disk.open(&name.dat(dir), OpenMode::Read)?;
    let files = Files {
        name: name.clone(),
        dat_len: dat.len()?,
        dat,
        idx: Arc::new(NoFile),
        superblock: superblock_of(sidecar, sidecar.file),
        width,
        disk: disk.clone(),
        dir: dir.to_owned(),
        write_denial: None,
        is_superblock_derived: true,
        skips_gaps: false,
    };
    let (map, counters, _) = search_records(&files)?.into_map(CURRENT_VERSION);
    let recovered = Recovered {
        map,
        counters,
        idx: IndexFile::read_only(files.idx.clone(), width, 0, 0),
        end: sidecar.file.log.offset,
        next_index: sidecar.file.log.index,
        last_ts: Ts::default(),
        bad: Vec::new(),
        damage: Some(format!(
            "this replica is copied again once another is available; if none is left, {damage}"
        )),
    };
    Ok((files, recovered))
}

fn search_records(files: &Files) -> io::Result<Walked> {
    let mut scanner = Scanner::new(&*files.dat, CURRENT_VERSION, 0, 0, files.dat_len).forgetting();
    let mut walked = Walked::default();
    let mut position = files.superblock.first_needle_offset().as_bytes();
    while let Some(record) = scanner.search_from(position)? {
        let offset = Offset::from_bytes(record.offset).unwrap_or_default();
        let row = IndexRow { key: record.key, offset, size: RowSize::of_log(record.size) };
        walked.enter(&row, CURRENT_VERSION);
        position = record.offset + record.len;
    }
    Ok(walked)
}
