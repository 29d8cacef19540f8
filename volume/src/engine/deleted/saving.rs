//! Saves the versions that a compaction is about to drop, if they ended within `--keep-deleted`.

use std::{io, path::PathBuf};

use dulse_shared::{id::Ts, size::ByteSize, wire::undelete::Period};

use super::{
    ended::{EndedVersion, EndedVersions, newest_stamp},
    saved_file::{SavedWriter, saved_bytes},
};
use crate::{
    engine::volume::Volume,
    erasure::UNAVAILABLE,
    format::{CURRENT_VERSION, NeedleMeta, TOMBSTONE_LEN},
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

/// What a compaction has done with the ended versions.
pub(crate) struct Saved {
    pub(crate) path: Option<PathBuf>,
    /// The start of the period that remains to the replica once they are dropped.
    pub(crate) kept_after: Option<Ts>,
}

impl Saved {
    /// Any version that has ended so far may be dropped.
    pub(crate) fn nothing(volume: &Volume) -> Self {
        let log = volume.log();
        Self {
            path: None,
            kept_after: log.period_start(volume).map(|start| start.max(log.last_ts)),
        }
    }
}

/// Whether any deleted file of the volume can be undeleted. S3 has its own versions.
pub(crate) fn is_kept(volume: &Volume) -> bool {
    let retention = &volume.shared.retention;
    let outlasts = |ttl| retention.states_periods() && ttl > retention.keep_deleted();
    volume.version() == CURRENT_VERSION
        && volume.ttl().duration().is_none_or(outlasts)
        && !volume.collection().is_s3()
}

/// Whether a version is not kept, because it is a draft or would outlast its TTL. Periods ignore such versions.
pub(crate) fn is_exempt(volume: &Volume, meta: &NeedleMeta, written: Ts, ended: Ts) -> bool {
    let retention = &volume.shared.retention;
    meta.is_draft()
        || meta.expires_at_secs(written).is_some_and(|at_secs| {
            !retention.states_periods()
                || at_secs <= ended.0 / 1_000_000_000 + retention.keep_deleted().as_secs()
        })
}

/// The earliest end of the versions that this replica must save. `None` if it saves none. Every
/// member of a coded volume saves too, because the old shards are retired without waiting for one
/// that is down.
fn cutoff(volume: &Volume) -> Option<Ts> {
    let keep_deleted = volume.shared.retention.keep_deleted();
    if keep_deleted.is_zero() || !is_kept(volume) {
        return None;
    }
    // A clock that cannot be trusted makes nothing old.
    let now_secs = volume.shared.clock_trust.secs_to_delete_by().unwrap_or_default();
    Some(Ts(now_secs.saturating_sub(keep_deleted.as_secs()).saturating_mul(1_000_000_000).max(1)))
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

/// Saves all versions that have ended, even those that the compaction copies with its log: the saved
/// file's period includes their ends. One that cannot be read is a lapse.
pub(crate) fn save(volume: &Volume, pace: &mut dyn FnMut(u64) -> bool) -> Result<Saved, SaveError> {
    let Some(cutoff) = cutoff(volume) else { return Ok(Saved::nothing(volume)) };
    let versions = EndedVersions::of(volume)?;
    let start = versions.period_start.unwrap_or_default();
    let period = Period { after: start, until: start };
    let saved = Saver { volume, versions, writer: None, skipped: 0, period }.run(cutoff, pace);
    if saved.is_err() {
        volume.dir.trash().abandon_saving(&volume.name);
    }
    saved
}

/// Records that the volume's ended versions are dropped without being saved.
pub(crate) fn record_lapse(volume: &Volume, cause: &dyn std::fmt::Display) -> io::Result<()> {
    tracing::warn!(volume = %volume.id(), "dropping deleted files without saving them: {cause}");
    let now = now(volume);
    volume.dir.space().move_to_trash(|trash| trash.record_lapse(&volume.name, now))
}

/// A time after the end of the volume's versions. A stamp far in the future would keep the file for good.
/// The time differs between replicas even then, because it identifies a saved file in the cluster.
fn now(volume: &Volume) -> Ts {
    let now_ns = volume.shared.clock_trust.ttl_start_ns();
    let keep_ns =
        u64::try_from(volume.shared.retention.keep_deleted().as_nanos()).unwrap_or(u64::MAX);
    let newest_ns = newest_stamp(volume).0.saturating_add(now_ns % 1_000_000);
    Ts(newest_ns.clamp(now_ns, now_ns.saturating_add(keep_ns)))
}

struct Saver<'a> {
    volume: &'a Volume,
    versions: EndedVersions<'a>,
    writer: Option<SavedWriter<'a>>,
    /// The number of versions that could not be read.
    skipped: u64,
    /// The period of the saved file so far.
    period: Period,
}

impl Saver<'_> {
    fn run(mut self, cutoff: Ts, pace: &mut dyn FnMut(u64) -> bool) -> Result<Saved, SaveError> {
        let mut step_bytes = 0;
        while let Some(batch) = self.versions.next_batch(&|_| true)? {
            for version in &batch {
                match version.ended {
                    Some(ended) if ended < cutoff => {
                        self.begin_period_after(ended);
                        continue;
                    }
                    Some(ended) => self.copy(version, ended)?,
                    None => self.skip(newest_stamp(self.volume)),
                }
                step_bytes += saved_bytes(version);
                if step_bytes >= STEP_BYTES && !pace(std::mem::take(&mut step_bytes)) {
                    return Err(SaveError::Stopped);
                }
            }
        }
        let Self { volume, versions, writer, skipped, period } = self;
        if skipped > 0 {
            record_lapse(volume, &format_args!("{skipped} of them cannot be read"))?;
        }
        let period = versions.period_start.and(Some(period));
        let kept_after = period.map(|period| period.until);
        let Some(writer) = writer else { return Ok(Saved { path: None, kept_after }) };
        writer.finish(volume.superblock, period)?;
        let now = now(volume);
        let path =
            volume.dir.space().move_to_trash(|trash| trash.install_saved(&volume.name, now))?;
        Ok(Saved { path: Some(path), kept_after })
    }

    /// Notes the end of a version that is dropped without being saved.
    fn begin_period_after(&mut self, ended: Ts) {
        let Period { after, until } = self.period;
        self.period = Period { after: after.max(ended), until: until.max(ended) };
    }

    fn skip(&mut self, ended: Ts) {
        self.skipped += 1;
        self.begin_period_after(ended);
    }

    fn copy(&mut self, version: &EndedVersion, ended: Ts) -> io::Result<()> {
        let volume = self.volume;
        let has_period = self.versions.period_start.is_some();
        let records = &mut self.versions.records;
        let copied = match records.indexed_frame(version.offset, version.key, version.size) {
            Ok((_, tail)) if is_exempt(volume, &tail.meta, tail.ts, ended) => return Ok(()),
            Ok((head, _)) => {
                let writer = match &mut self.writer {
                    Some(writer) => writer,
                    none => {
                        let file = volume.dir.trash().begin_saving(&volume.name)?;
                        none.insert(SavedWriter::new(file, volume.dir.space(), has_period))
                    }
                };
                writer.append(records, version, head.header().cookie, ended)?
            }
            Err(error) => Err(error),
        };
        match copied {
            // Each further version would wait for the same shards.
            Err(error) if error.kind() == UNAVAILABLE => return Err(error),
            Err(_) => self.skip(ended),
            Ok(()) => self.period.until = self.period.until.max(ended),
        }
        Ok(())
    }
}
