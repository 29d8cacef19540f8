//! The steps of importing one erasure-coded volume. A volume that would lose any data is written
//! only on request.

use std::{
    io,
    path::{Path, PathBuf},
};

use super::{
    encoding::Encoding,
    index::Index,
    layout::{BlockSizes, Layout},
    output::{Output, is_imported, remove_unfinished},
    reader::{Reader, Unindexed},
    shards::Shards,
    sources::EcVolume,
    verify::{Stripe, verify_shards},
};
use crate::{
    disk::{Disk, Lock},
    engine::findings::Findings,
    format::{IndexRow, Superblock, record_len},
    offline::directory::OfflineError,
};

/// The number of needles that are read to confirm a layout. One is not enough, because a wrong
/// layout still has a few blocks in the right place.
const LAYOUT_SAMPLES: usize = 16;

#[derive(Clone, Copy, Debug, Default)]
pub struct ImportOptions {
    /// Whether to write a volume even if it has problems, omitting its unrecoverable needles.
    pub salvage: bool,
    pub block_sizes: BlockSizes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Outcome {
    Imported,
    /// An earlier run wrote the volume.
    AlreadyImported,
    /// Nothing was written, because of the report's problems.
    #[default]
    Rejected,
}

/// The result of importing one volume.
#[derive(Debug, Default)]
pub struct ImportReport {
    pub outcome: Outcome,
    /// The number of live needles that were recovered.
    pub needles: u64,
    /// The number of needles that were deleted after the encoding.
    pub deleted_needles: u64,
    /// The length of the new volume file.
    pub bytes: u64,
    pub missing_shards: Vec<usize>,
    /// Defects of the input that cost no data.
    pub warnings: Vec<String>,
    /// Messages about data that is or may be lost.
    pub problems: Findings<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    VerifyingShards,
    CopyingNeedles,
    VerifyingVolume,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    pub phase: Phase,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// Writes volumes to an output directory, which it keeps locked.
#[derive(Debug)]
pub struct Importer<'a> {
    disk: &'a dyn Disk,
    out: &'a Path,
    options: ImportOptions,
    _lock: Box<dyn Lock>,
}

impl<'a> Importer<'a> {
    /// Creates and locks the output directory `out`, which must not be one of `inputs`.
    pub fn new(
        disk: &'a dyn Disk,
        inputs: &[PathBuf],
        out: &'a Path,
        options: ImportOptions,
    ) -> Result<Self, OfflineError> {
        disk.create_dir(out).map_err(OfflineError::at(out))?;
        let resolved = disk.resolve(out).map_err(OfflineError::at(out))?;
        if inputs.iter().any(|dir| disk.resolve(dir).is_ok_and(|dir| dir == resolved)) {
            return Err(OfflineError(format!(
                "{} is an input directory: choose a separate output directory",
                out.display()
            )));
        }
        let _lock = disk.lock(out).map_err(OfflineError::at(out))?;
        Ok(Self { disk, out, options, _lock })
    }

    /// Imports one volume. If that fails, `report` still has the warnings up to the error.
    pub fn import(
        &self,
        volume: &EcVolume,
        report: &mut ImportReport,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), OfflineError> {
        if let Some(dat) = volume.dats.first() {
            return Err(OfflineError(format!(
                "the volume also exists as {}, as after an interrupted ec.encode or ec.decode: move \
                 either that volume or the shards away",
                dat.display()
            )));
        }
        let clean = || remove_unfinished(self.disk, self.out, &volume.name);
        clean().map_err(OfflineError::at(self.out))?;
        let converted = self.convert(volume, report, progress);
        let cleaned = clean().map_err(OfflineError::at(self.out));
        converted.and(cleaned)
    }

    fn convert(
        &self,
        volume: &EcVolume,
        report: &mut ImportReport,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), OfflineError> {
        let disk = self.disk;
        let name = &volume.name;
        let sizes = self.options.block_sizes;
        let encoding = Encoding::read(disk, volume, sizes, &mut report.warnings)?;
        let index = Index::read(disk, volume, &mut report.warnings)?;
        report.deleted_needles = index.deleted;
        if is_imported(disk, self.out, name, &index)? {
            (report.outcome, report.needles) = (Outcome::AlreadyImported, index.live.len() as u64);
            return Ok(());
        }
        let shards =
            Shards::open(disk, volume, &encoding, sizes.small_bytes, &mut report.warnings)?;
        report.missing_shards = shards.missing();
        let files = shards.files.len() as u64;
        let phase = Phase::VerifyingShards;
        let total_bytes = shards.shard_bytes * files;
        let mut verified =
            |done| progress(Progress { phase, done_bytes: done * files, total_bytes });
        let stripes = verify_shards(&shards, encoding.checksums.as_ref(), report, &mut verified)?;
        let (mut reader, superblock) = open_reader(&encoding, &shards, &stripes, &index, sizes)?;

        let cannot_write = |error| {
            let path = name.dat(self.out);
            OfflineError(format!(
                "cannot write {}: {error}; check the disk and its free space, and run the import \
                 again",
                path.display()
            ))
        };
        let mut output =
            Output::create(disk, self.out, name, superblock, index.width).map_err(cannot_write)?;
        copy_needles(&mut reader, &index, superblock, &mut output, report, progress)
            .map_err(cannot_write)?;
        if !report.problems.is_empty() && !self.options.salvage {
            return Ok(());
        }
        let phase = Phase::VerifyingVolume;
        let total_bytes = output.len();
        let mut verified = |done_bytes| progress(Progress { phase, done_bytes, total_bytes });
        output.publish(encoding.expire_at_secs, &mut verified).map_err(cannot_write)?;
        (report.outcome, report.bytes) = (Outcome::Imported, total_bytes);
        Ok(())
    }
}

/// Opens a reader with the layout under which the most sampled needles verify, since `.vif` may be
/// missing or incomplete.
fn open_reader<'a>(
    encoding: &Encoding,
    shards: &'a Shards,
    stripes: &'a [Stripe],
    index: &Index,
    sizes: BlockSizes,
) -> Result<(Reader<'a>, Superblock), OfflineError> {
    let (mut layout, others) = Layout::candidates(encoding, shards.shard_bytes, sizes);
    let reader = |layout| Reader::new(shards, stripes, layout);
    // The superblock is at the same place in every layout.
    let superblock = reader(layout).superblock().map_err(|reason| {
        OfflineError(format!("cannot read the superblock ({reason}): restore more shards"))
    })?;
    let step = index.live.len().div_ceil(LAYOUT_SAMPLES).max(1);
    let failures = |layout| {
        let mut reader = reader(layout);
        let samples = index.live.iter().rev().step_by(step);
        samples
            .filter(|row| reader.copy_record(row, superblock.version, &mut |_| {}).is_err())
            .count()
    };
    let mut fewest = failures(layout);
    for other in others {
        let found = if fewest == 0 { break } else { failures(other) };
        if found < fewest {
            (layout, fewest) = (other, found);
        }
    }
    Ok((reader(layout), superblock))
}

fn copy_needles(
    reader: &mut Reader<'_>,
    index: &Index,
    superblock: Superblock,
    output: &mut Output<'_>,
    report: &mut ImportReport,
    progress: &mut dyn FnMut(Progress),
) -> io::Result<()> {
    let version = superblock.version;
    let len = |row: &IndexRow| record_len(row.size.body_len(), version);
    let mut done_bytes = 0;
    let total_bytes = index.live.iter().map(len).sum();
    let mut end = superblock.first_needle_offset().as_bytes();
    let mut unindexed = Unindexed::above(index.last_key);
    for row in &index.live {
        reader.search_gap(end..row.offset.as_bytes(), version, &mut unindexed);
        match output.append(row, |sink| reader.copy_record(row, version, sink))? {
            Ok(()) => report.needles += 1,
            Err(reason) => {
                report.problems.push(format!("needle {} is unrecoverable: {reason}", row.key));
            }
        }
        (done_bytes, end) = (done_bytes + len(row), row.offset.as_bytes() + len(row));
        progress(Progress { phase: Phase::CopyingNeedles, done_bytes, total_bytes });
    }
    reader.search_gap(end..u64::MAX, version, &mut unindexed);
    let unindexed = unindexed.count();
    if unindexed > 0 {
        report.problems.push(format!(
            "the shards hold {unindexed} needles that are not in the .ecx file, which may be truncated"
        ));
    }
    Ok(())
}
