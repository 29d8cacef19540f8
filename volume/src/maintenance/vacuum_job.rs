//! Vacuums as jobs of a directory's worker: picks the due volume, throttles the compaction, and
//! records its outcome.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use dulse_shared::{
    capacity::Work,
    clock::BootTime,
    id::{NeedleKey, VolumeId},
    wire::{CodingStage, JobKind, VacuumOutcome},
};

use super::{
    expired_garbage::expiry_time_secs,
    vacuum_schedule::{Candidate, Headroom, due, trickle},
    worker::{Job, Worker},
};
use crate::{
    disk::{Stub, VacuumYield, VolumeFile},
    engine::{
        base::{base_of, stub_file},
        compact::{
            Compacted, CompactionError, Output, Saving, compacted_bytes, delete_expired, rewrite,
        },
        deleted::check_space,
        log::bad_record,
        moving::move_target,
        volume::Volume,
    },
    store::ReportTable,
};

/// The sleep after each step of a vacuum, as a multiple of the step's duration, while clients use
/// the disk. It leaves most of the disk and CPU to them.
const REST_PER_STEP: u32 = 3;
/// The maximum sleep after a step of a vacuum, because a step may be slow only because the disk was
/// busy.
const MAX_REST: Duration = Duration::from_millis(250);
/// How long the vacuum of a coded volume waits while no encoding runs, before it reports a failure.
/// It is shorter than the pause after a failed encoding, so that the wait ends.
const REENCODING_WAIT: Duration = Duration::from_secs(45);

/// How long a vacuum waits for the repair of a corrupt needle, before it reports a failure.
const REPAIR_WAIT: Duration = Duration::from_secs(30);
/// The pause after a failed vacuum of a replica that has lost its index.
const REWRITE_PAUSE: Duration = Duration::from_secs(30);

/// The vacuums of one directory's volumes in this run of the server.
pub(super) type Vacuums = BTreeMap<VolumeId, VacuumHistory>;

/// The number of vacuums of one volume in this run of the server, and the last one's outcome.
#[derive(Clone, Debug)]
pub(super) struct VacuumHistory {
    pub(super) completed: u64,
    /// The outcome of the volume's last vacuum.
    pub(super) last: VacuumOutcome,
    ended_at: BootTime,
}

impl Worker {
    /// The vacuum of a replica that has lost its index. It is due whatever the garbage, because the
    /// replica can be neither copied nor opened again.
    pub(super) fn due_rewrite(&self) -> Option<Job> {
        let has_rested = |volume: &Volume| {
            let vacuums = self.vacuums.lock();
            let failed = vacuums.get(&volume.id()).filter(|history| history.last.error.is_some());
            failed.is_none_or(|failed| self.clock.since(failed.ended_at) >= REWRITE_PAUSE)
        };
        let is_due = |volume: &Arc<Volume>| {
            volume.has_lost_index.load(Ordering::Relaxed)
                && stub_file(volume).is_none()
                && !volume.scrubbed().has_bad_needles()
                && has_rested(volume)
        };
        Some((JobKind::Vacuum, self.volumes().into_iter().find(is_due)?.id()))
    }

    /// The automatic vacuum that is due, if any. For a coded volume, requests a vacuum from the
    /// masters instead.
    pub(super) fn due_vacuum(&self) -> Option<Job> {
        let threshold = self.routine.garbage_threshold?;
        let now = self.clock.boot();
        self.dir.measure(&self.clock);
        self.estimates.forget_outdated(now);
        let mut replicated = Vec::new();
        let mut coded = Vec::new();
        let headroom = self.headroom();
        let disk_headroom = self.disk_headroom();
        // Beside a snapshot, each vacuum would take space and so make the next one more urgent.
        if disk_headroom.is_short() && self.dir.space().vacuum_yield() != VacuumYield::Freed {
            return None;
        }
        for volume in self.volumes() {
            if let Some(stub) = stub_file(&volume).as_deref().and_then(VolumeFile::stub) {
                // A coded volume always fits: the masters find the space for its shards, and it
                // takes no volume slot.
                let candidate = Candidate { fits: true, ..self.candidate(&volume, disk_headroom) };
                if candidate.has_garbage(threshold)
                    && !stub.wants_vacuum()
                    && (disk_headroom.is_short() || check_space(&volume).is_ok())
                {
                    stub.request_vacuum();
                }
                coded.extend((!stub.wants_vacuum()).then_some(candidate));
            } else if volume.config().coding.is_none()
                && volume.condition().takes_deletes()
                // A vacuum would restart the copy of a move.
                && move_target(&volume).is_none()
            {
                replicated.push(self.candidate(&volume, headroom));
            }
        }
        let volume = due(&replicated, threshold, self.volume_size_limit_bytes(), now);
        let volume = volume.or_else(|| self.trickle(&[replicated, coded].concat()))?;
        Some((JobKind::Vacuum, volume))
    }

    /// Picks a volume of a full directory to vacuum for its little garbage, if the pause since the
    /// previous such vacuum is over. For a coded volume, requests the vacuum from the masters and
    /// returns `None`.
    fn trickle(&self, candidates: &[Candidate]) -> Option<VolumeId> {
        let mut next_at = self.next_trickle_at.lock();
        let now = self.clock.boot();
        let chosen = trickle(candidates, now).filter(|_| now >= *next_at)?;
        *next_at = now.plus(chosen.trickle_pause());
        let file = stub_file(&*self.store.volume(chosen.volume)?);
        let Some(stub) = file.as_deref().and_then(VolumeFile::stub) else {
            return Some(chosen.volume);
        };
        stub.request_vacuum();
        None
    }

    /// How far the directory is from refusing new data, for lack of space or of slots.
    pub(super) fn headroom(&self) -> Headroom {
        let Some(max_volumes) = self.dir.max_volumes() else { return self.disk_headroom() };
        let limit = self.volume_size_limit_bytes();
        let used_bytes = ReportTable::usage(&self.store, &self.dir).slot_bytes;
        let left_bytes = limit.saturating_mul(max_volumes.into()).saturating_sub(used_bytes);
        self.disk_headroom().min(Headroom::of(left_bytes, limit))
    }

    fn disk_headroom(&self) -> Headroom {
        let available = self.dir.space().available_bytes();
        let reserve = self.dir.min_free_bytes();
        Headroom::of(Work::Placement.usable_bytes(available, reserve), reserve)
    }

    fn volume_size_limit_bytes(&self) -> u64 {
        self.store.shared().volume_size_limit_bytes.load(Ordering::Relaxed)
    }

    fn candidate(&self, volume: &Volume, headroom: Headroom) -> Candidate {
        let report = volume.report();
        let garbage_bytes = self.estimates.garbage_bytes(&self.store, volume);
        let expired_bytes = garbage_bytes.saturating_sub(report.garbage_bytes);
        let vacuums = self.vacuums.lock();
        let last = vacuums.get(&report.id);
        Candidate {
            volume: report.id,
            size_bytes: report.logical_bytes(),
            garbage_bytes,
            headroom,
            fits: compacted_bytes(volume).saturating_sub(expired_bytes)
                <= self.dir.space().rewritable_bytes(),
            vacuumed_at: last.map(|vacuumed| vacuumed.ended_at),
            has_failed: last.is_some_and(|vacuumed| vacuumed.last.error.is_some()),
        }
    }

    pub(super) fn vacuum(&self, volume: &Arc<Volume>) {
        if let Some(stub) = stub_file(volume).as_deref().and_then(VolumeFile::stub) {
            let size_bytes = volume.report().logical_bytes();
            let result = self.await_reencoding(volume, stub);
            return self.note_vacuum(volume, &result, size_bytes);
        }
        let _turn = loop {
            match self.dir.space().vacuum_turn(MAX_REST) {
                Some(turn) => break turn,
                None if self.step(volume, 0, || Duration::ZERO) => {}
                None => return,
            }
        };
        let size_bytes = volume.report().size_bytes;
        // A vacuum claims space for all live needles, and the expired ones would count.
        let lacks_space = compacted_bytes(volume) > self.dir.space().rewritable_bytes();
        let now_secs = expiry_time_secs(&self.store, volume).filter(|_| lacks_space);
        let goes_on = || self.step(volume, 0, || Duration::ZERO);
        let expired = now_secs.map_or(0, |now_secs| delete_expired(volume, now_secs, &goes_on));
        let mut repaired = BTreeSet::new();
        let result = loop {
            match self.compact(volume) {
                Err(CompactionError::Damaged { key, .. })
                    if repaired.insert(key) && self.await_repair(volume, key) => {}
                result => break result.map(|it| Compacted { expired: it.expired + expired, ..it }),
            }
        };
        if !matches!(result, Err(CompactionError::Stopped)) {
            self.note_vacuum(volume, &result, size_bytes);
        }
    }

    fn compact(&self, volume: &Arc<Volume>) -> Result<Compacted, CompactionError> {
        let report = volume.report();
        // The live needles are read a second time, to verify the copy.
        self.starts(report.size_bytes.saturating_add(report.live_bytes));
        let mut step_began = self.clock.boot();
        rewrite(volume, Output::Compacted, saving(self, volume), &mut |bytes| {
            // With little free space, clients are waiting for the vacuum, so it sleeps less.
            let factor = if self.dir.is_short() { 1 } else { REST_PER_STEP };
            let rest = (self.clock.since(step_began) * factor).min(MAX_REST);
            let rest = self.dir.clients.pause_if_busy(self.clock.boot(), || rest);
            let goes_on = self.step(volume, bytes, || rest);
            step_began = self.clock.boot();
            goes_on
        })
    }

    /// Waits for the repair of a needle that has stopped a vacuum, and of its neighbours. Returns
    /// whether that needle is intact now.
    fn await_repair(&self, volume: &Arc<Volume>, key: NeedleKey) -> bool {
        if volume.config().members.len() < 2 {
            return false;
        }
        for _ in 0..REPAIR_WAIT.as_millis() / MAX_REST.as_millis() {
            if !self.step(volume, 0, || MAX_REST) {
                return false;
            }
            if !volume.scrubbed().has_bad_needles() && bad_record(volume, key).is_none() {
                return true;
            }
        }
        bad_record(volume, key).is_none()
    }

    /// Requests the vacuum of a coded volume and waits for it. The masters perform it by encoding a
    /// new shard generation.
    fn await_reencoding(
        &self,
        volume: &Arc<Volume>,
        stub: &Stub,
    ) -> Result<Compacted, CompactionError> {
        let before = volume.report();
        let mut idle_since = self.clock.boot();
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
        let before_bytes = before.logical_bytes();
        let after_bytes = volume.report().logical_bytes();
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
            Err(error @ CompactionError::Postponed(_)) => {
                tracing::info!(volume = %volume.id(), "{error}");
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
        vacuums.insert(volume.id(), VacuumHistory { completed, last, ended_at });
    }
}

/// An automatic vacuum waits until the deleted files can be saved, unless space or slots are short.
fn saving(worker: &Worker, volume: &Volume) -> Saving {
    let is_asked_for = worker.state.lock().running.last().is_some_and(|job| job.is_asked_for);
    if is_asked_for || volume.has_lost_index.load(Ordering::Relaxed) || worker.headroom().is_short()
    {
        Saving::IfPossible
    } else {
        Saving::Required
    }
}
