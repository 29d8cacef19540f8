//! The vacuum as a job of a directory's worker: which volume is due, how fast it goes, and how it
//! ended.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{CodingStage, JobKind, VacuumOutcome},
};

use super::{
    vacuum_schedule::{Candidate, due},
    worker::{Job, Worker},
};
use crate::{
    disk::VolumeFile,
    engine::{
        base::{base_of, stub_file},
        compact::{Compacted, CompactionError},
        volume::Volume,
    },
    shards::Stub,
};

/// After a step a vacuum rests for this many times as long as the step took, so that most of a busy
/// disk and processor are left to clients.
const REST_PER_STEP: u32 = 3;
/// A step that took long because others were busy is not made to wait for longer than this.
const MAX_REST: Duration = Duration::from_millis(250);
/// A vacuum of a coded volume reports a failure if no encoding runs for this long. It is below the pause after a
/// failed encoding, so that the wait ends.
const REENCODING_WAIT: Duration = Duration::from_secs(45);

/// The vacuums of one directory's volumes in this run of the server.
pub(super) type Vacuums = BTreeMap<VolumeId, Vacuumed>;

/// The vacuums of one volume.
#[derive(Clone, Debug)]
pub(super) struct Vacuumed {
    pub(super) completed: u64,
    /// How the last one did.
    pub(super) last: VacuumOutcome,
    ended_at: BootTime,
}

impl Worker {
    /// The routine vacuum whose time has come.
    pub(super) fn due_vacuum(&self) -> Option<Job> {
        let volumes = self.volumes();
        let replicated = volumes.iter().filter(|volume| self.is_replicated(volume));
        let takes_part = replicated.filter(|volume| volume.condition().takes_deletes());
        let candidates: Vec<_> = takes_part.map(|volume| self.candidate(volume)).collect();
        let (threshold, now) = (self.routine.garbage_threshold, self.clock.boot());
        let volume = due(&candidates, threshold, self.dir.is_short(), now)?;
        Some((JobKind::Vacuum, volume))
    }

    /// Whether a volume has no coding state. One that has gets a vacuum requested if it is due.
    fn is_replicated(&self, volume: &Volume) -> bool {
        let is_due = |threshold| self.candidate(volume).is_above(threshold);
        if let Some(stub) = stub_file(volume).as_deref().and_then(VolumeFile::stub)
            && self.routine.garbage_threshold.is_some_and(is_due)
        {
            stub.request_vacuum();
        }
        volume.config().coding.is_none()
    }

    /// A volume as the schedule sees it.
    pub(super) fn candidate(&self, volume: &Volume) -> Candidate {
        let report = volume.report();
        let vacuumed_at = self.vacuums.lock().get(&report.id).map(|vacuums| vacuums.ended_at);
        let (size_bytes, garbage_bytes) = (report.logical_bytes(), report.garbage_bytes);
        Candidate { volume: report.id, size_bytes, garbage_bytes, vacuumed_at }
    }

    pub(super) fn vacuum(&self, volume: &Arc<Volume>) {
        let report = volume.report();
        if let Some(stub) = stub_file(volume).as_deref().and_then(VolumeFile::stub) {
            let result = self.await_reencoding(volume, stub);
            return self.note_vacuum(volume, &result, report.logical_bytes());
        }
        // What lives is read again once it is copied.
        self.starts(report.size_bytes.saturating_add(report.live_bytes));
        let mut step_began = self.clock.boot();
        let result = volume.compact(&mut |bytes| {
            // Where room is short everybody waits for it.
            let factor = if self.dir.is_short() { 1 } else { REST_PER_STEP };
            let rest = (self.clock.since(step_began) * factor).min(MAX_REST);
            let goes_on = self.step(volume, bytes, || rest);
            step_began = self.clock.boot();
            goes_on
        });
        if !matches!(result, Err(CompactionError::Stopped)) {
            self.note_vacuum(volume, &result, report.size_bytes);
        }
    }

    /// The vacuum of a coded volume is a new generation, which the masters arrange.
    fn await_reencoding(
        &self,
        volume: &Arc<Volume>,
        stub: &Stub,
    ) -> Result<Compacted, CompactionError> {
        let (before, mut idle_since) = (volume.report(), self.clock.boot());
        // Another member's vacuum may have come first.
        if before.garbage_bytes > 0 {
            stub.request_vacuum();
        }
        while stub.wants_vacuum() && base_of(volume) == Some(stub.generation()) {
            let stage = volume.config().coding.as_ref().map(|coding| coding.stage);
            if stage != Some(CodingStage::Coded) {
                idle_since = self.clock.boot();
            }
            if self.clock.since(idle_since) > REENCODING_WAIT {
                let message = "the masters have not begun to re-encode the volume, and will when \
                               they can: see `dulse status`";
                return Err(io::Error::other(message).into());
            }
            if !self.step(volume, 0, || MAX_REST) {
                return Err(CompactionError::Stopped);
            }
        }
        let (before_bytes, after_bytes) = (before.logical_bytes(), volume.report().logical_bytes());
        Ok(Compacted { before_bytes, after_bytes, expired: 0, writes_stopped: Duration::ZERO })
    }

    fn note_vacuum(
        &self,
        volume: &Volume,
        result: &Result<Compacted, CompactionError>,
        size_bytes: u64,
    ) {
        let (before_bytes, after_bytes, expired, error) = match result {
            Ok(done) => (done.before_bytes, done.after_bytes, done.expired, None),
            Err(error) => (size_bytes, size_bytes, 0, Some(error.to_string())),
        };
        match result {
            Ok(Compacted { writes_stopped, .. }) => {
                self.vacuum_metrics.note(before_bytes.saturating_sub(after_bytes), *writes_stopped);
                tracing::info!(
                    volume = %volume.id(),
                    "compacted from {before_bytes} to {after_bytes} bytes, {expired} expired \
                     needles deleted, writes blocked for {} ms",
                    writes_stopped.as_millis()
                );
            }
            Err(error) => {
                self.vacuum_metrics.failures.inc();
                tracing::warn!(
                    volume = %volume.id(),
                    "vacuum failed: {error}; the volume is unchanged"
                );
            }
        }
        let ended_at_secs = self.clock.wall_secs();
        let last = VacuumOutcome { ended_at_secs, before_bytes, after_bytes, expired, error };
        let mut vacuums = self.vacuums.lock();
        let completed = vacuums.get(&volume.id()).map_or(0, |before| before.completed) + 1;
        let ended_at = self.clock.boot();
        vacuums.insert(volume.id(), Vacuumed { completed, last, ended_at });
    }
}
