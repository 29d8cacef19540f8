//! Saves the versions that a compaction is about to drop, if they ended within `--keep-deleted`.

use std::{io, path::PathBuf};

use dulse_shared::{id::Ts, size::ByteSize};

use super::{
    ended::{EndedVersion, EndedVersions, newest_stamp},
    saved_file::{SavedWriter, saved_bytes},
};
use crate::{
    engine::volume::Volume,
    erasure::UNAVAILABLE,
    format::{CURRENT_VERSION, TOMBSTONE_LEN},
};

/// The number of bytes that are saved between two calls of the throttle.
const STEP_BYTES: u64 = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum SaveError {
    #[error("they need {needed}, and only {spare} are free above the reserve")]
    NoSpace { needed: ByteSize, spare: ByteSize },
    #[error("the vacuum was cancelled")]
    Stopped,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Whether the volume's deleted files can be undeleted. S3 has its own versions, and a TTL promises an end.
pub(crate) fn is_kept(volume: &Volume) -> bool {
    volume.version() == CURRENT_VERSION && volume.ttl().is_none() && !volume.collection().is_s3()
}

/// The earliest end of the versions that this replica must save. `None` if it saves none. Every
/// member of a coded volume saves too, because the old shards are retired without waiting for one
/// that is down.
fn cutoff(volume: &Volume) -> Option<Ts> {
    let period = volume.shared.retention.period();
    if period.is_zero() || !is_kept(volume) {
        return None;
    }
    // A clock that cannot be trusted makes nothing old.
    let now_secs = volume.shared.clock_trust.secs_to_delete_by().unwrap_or_default();
    Some(Ts(now_secs.saturating_sub(period.as_secs()).saturating_mul(1_000_000_000).max(1)))
}

/// Fails if the versions that a compaction would save now do not fit on the disk.
pub(crate) fn check_space(volume: &Volume) -> Result<(), SaveError> {
    let Some(cutoff) = cutoff(volume) else { return Ok(()) };
    let spare = volume.dir.space().spare_bytes();
    let report = volume.report();
    if report.garbage_bytes + report.garbage_needles * TOMBSTONE_LEN as u64 <= spare {
        return Ok(());
    }
    let mut versions = EndedVersions::of(volume)?;
    let mut needed = 0;
    while let Some(batch) = versions.next_batch(&|_| true)? {
        let recent = batch.iter().filter(|version| version.ended >= Some(cutoff));
        needed += recent.map(saved_bytes).sum::<u64>();
    }
    if needed <= spare {
        Ok(())
    } else {
        Err(SaveError::NoSpace { needed: ByteSize(needed), spare: ByteSize(spare) })
    }
}

/// Saves the ended versions that lie before the offset `end`, and returns the path of the saved file, if
/// there were any. One that cannot be read leaves a gap.
pub(crate) fn save(
    volume: &Volume,
    end: u64,
    pace: &mut dyn FnMut(u64) -> bool,
) -> Result<Option<PathBuf>, SaveError> {
    let Some(cutoff) = cutoff(volume) else { return Ok(None) };
    let saver = Saver { volume, versions: EndedVersions::of(volume)?, writer: None, skipped: 0 };
    let saved = saver.run(cutoff, end, pace);
    if saved.is_err() {
        volume.dir.trash().abandon_saving(&volume.name);
    }
    saved
}

/// Records that the volume's ended versions are dropped without being saved.
pub(crate) fn leave_gap(volume: &Volume, cause: &dyn std::fmt::Display) -> io::Result<()> {
    tracing::warn!(volume = %volume.id(), "dropping deleted files without saving them: {cause}");
    let now = now(volume);
    volume.dir.space().move_to_trash(|trash| trash.leave_gap(&volume.name, now))
}

/// A time after the end of the volume's versions. A stamp far in the future would keep the file for good.
fn now(volume: &Volume) -> Ts {
    let now_ns = volume.shared.clock_trust.ttl_start_ns();
    let period_ns = u64::try_from(volume.shared.retention.period().as_nanos()).unwrap_or(u64::MAX);
    Ts(newest_stamp(volume).0.clamp(now_ns, now_ns.saturating_add(period_ns)))
}

struct Saver<'a> {
    volume: &'a Volume,
    versions: EndedVersions<'a>,
    writer: Option<SavedWriter<'a>>,
    /// The number of versions that could not be read.
    skipped: u64,
}

impl Saver<'_> {
    fn run(
        mut self,
        cutoff: Ts,
        end: u64,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<Option<PathBuf>, SaveError> {
        let mut step_bytes = 0;
        while let Some(batch) = self.versions.next_batch(&|_| true)? {
            for version in batch.iter().filter(|version| version.offset < end) {
                match version.ended {
                    Some(ended) if ended < cutoff => continue,
                    Some(ended) => self.copy(version, ended)?,
                    None => self.skipped += 1,
                }
                step_bytes += saved_bytes(version);
                if step_bytes >= STEP_BYTES && !pace(std::mem::take(&mut step_bytes)) {
                    return Err(SaveError::Stopped);
                }
            }
        }
        let Self { volume, writer, skipped, .. } = self;
        if skipped > 0 {
            leave_gap(volume, &format_args!("{skipped} of them cannot be read"))?;
        }
        let Some(writer) = writer else { return Ok(None) };
        writer.finish(volume.superblock)?;
        let now = now(volume);
        Ok(Some(volume.dir.space().move_to_trash(|trash| trash.install_saved(&volume.name, now))?))
    }

    fn copy(&mut self, version: &EndedVersion, ended: Ts) -> io::Result<()> {
        let records = &mut self.versions.records;
        let copied = match records.indexed_frame(version.offset, version.key, version.size) {
            Ok((_, tail)) if !tail.meta.ttl.is_none() => Ok(()),
            Ok((head, _)) => {
                let writer = match &mut self.writer {
                    Some(writer) => writer,
                    none => {
                        let file = self.volume.dir.trash().begin_saving(&self.volume.name)?;
                        none.insert(SavedWriter::new(file, self.volume.dir.space()))
                    }
                };
                writer.append(records, version, head.header().cookie, ended)?
            }
            Err(error) => Err(error),
        };
        match copied {
            // Each further version would wait for the same shards.
            Err(error) if error.kind() == UNAVAILABLE => return Err(error),
            Err(_) => self.skipped += 1,
            Ok(()) => {}
        }
        Ok(())
    }
}
