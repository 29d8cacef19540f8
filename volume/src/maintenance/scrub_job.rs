//! Scrubs as jobs of a directory's worker: picks the due volume, runs the scrub, and saves its
//! result.

use std::{num::NonZeroU64, sync::Arc};

use dulse_shared::{
    id::{NeedleKey, VolumeId},
    pacer::Pacer,
    wire::JobKind,
};

use super::{
    scrub_file::{ScrubFile, ScrubRecord},
    scrub_schedule::{Candidate, due, pause_on_command, rate},
    wear::WearCounter,
    worker::{Job, Worker},
};
use crate::engine::{
    scrub::{ScrubEnd, ScrubFindings, bytes_to_scrub},
    volume::Volume,
};

impl Worker {
    /// Loads the scrub results from before the restart. Needles that were corrupt are verified
    /// again, because the volume's file may have been restored meanwhile.
    pub(super) fn restore(&self) {
        *self.file.lock() = ScrubFile::read(&**self.dir.files(), self.dir.path());
        *self.wear.lock() = WearCounter::resume(self.file.lock().wear);
        let pacer = Pacer::new(scrub_rate(self));
        for volume in self.volumes() {
            let Some(record) = self.file.lock().record(volume.id()).cloned() else { continue };
            let ScrubRecord { completed_at_secs, findings, more_findings, .. } = record;
            let keys: Vec<NeedleKey> = findings.iter().filter_map(|finding| finding.key).collect();
            volume.scrubbed().restore(completed_at_secs, findings, more_findings);
            let pace = |bytes| self.pause(pacer.wait(bytes, self.clock.boot()));
            volume.scrub_needles(&keys, &pace);
            volume.ask_to_mend(None);
        }
    }

    /// Updates the scrub file and its gauge with the current volumes.
    pub(super) fn see(&self) {
        let ids: Vec<VolumeId> = self.volumes().iter().map(|volume| volume.id()).collect();
        let now_secs = self.clock.wall_secs();
        let is_news = self.file.lock().see(&ids, now_secs);
        if is_news {
            self.save();
        }
        let oldest_secs = self.file.lock().oldest_secs().unwrap_or(now_secs);
        self.metrics.note_oldest(self.dir.path(), oldest_secs);
    }

    /// Saves the corruption that reads have found, so that a restart does not hide it.
    pub(super) fn save_bad_needles(&self) {
        let mut is_news = false;
        let now_secs = self.clock.wall_secs();
        for volume in self.volumes().iter().filter(|volume| volume.scrubbed().has_bad_needles()) {
            is_news |= self.file.lock().add_bad_needles(volume.id(), volume.scrubbed(), now_secs);
        }
        if is_news {
            self.save();
        }
    }

    /// The automatic scrub that is due, if any.
    pub(super) fn due_scrub(&self) -> Option<Job> {
        let candidate = |volume: Arc<Volume>| Candidate {
            volume: volume.id(),
            completed_at_secs: volume.scrubbed().last().0,
            size_bytes: volume.report().logical_bytes(),
        };
        let candidates: Vec<_> = self.volumes().into_iter().map(candidate).collect();
        let volume = due(&candidates, &self.routine, self.clock.wall_secs())?;
        Some((JobKind::Scrub, volume))
    }

    /// Scrubs a volume at `rate` bytes per second, and starts over if a compaction replaces its file.
    /// Returns the findings, or `None` if the scrub was stopped or is no longer wanted.
    pub(super) fn scrub(
        &self,
        volume: &Arc<Volume>,
        rate: NonZeroU64,
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> Option<ScrubFindings> {
        let pacer = Pacer::new(rate);
        let pause = |bytes| {
            let now = self.clock.boot();
            let is_asked_for = self.state.lock().running.last().is_some_and(|job| job.is_asked_for);
            if is_asked_for {
                pause_on_command(&self.routine, &self.dir.clients, &pacer, bytes, now)
            } else {
                pacer.wait(bytes, now)
            }
        };
        let step = |bytes| {
            let goes_on = is_wanted() && self.step(volume, bytes, || pause(bytes));
            self.metrics.bytes.inc_by(if goes_on { bytes } else { 0 });
            goes_on
        };
        loop {
            self.starts(bytes_to_scrub(volume));
            match volume.scrub(&step) {
                ScrubEnd::Complete(findings) => {
                    record_result(self, volume, &findings);
                    return Some(findings);
                }
                ScrubEnd::Stopped => return None,
                ScrubEnd::Replaced => {}
            }
        }
    }

    pub(super) fn save(&self) {
        let file = self.file.lock().clone();
        if let Err(error) = file.write(&**self.dir.files(), self.dir.path()) {
            let dir = self.dir.path().display();
            tracing::warn!("cannot save the scrub results in {dir}: {error}");
        }
    }
}

/// The rate of the worker's scrubs, in bytes per second.
pub(super) fn scrub_rate(worker: &Worker) -> NonZeroU64 {
    let all_bytes = worker.volumes().iter().map(|volume| volume.report().logical_bytes()).sum();
    rate(&worker.routine, all_bytes)
}

fn record_result(worker: &Worker, volume: &Volume, findings: &ScrubFindings) {
    worker.metrics.corrupt.inc_by(findings.len());
    match findings.len() {
        0 => tracing::info!(volume = %volume.id(), "scrub found no errors"),
        1 => {
            tracing::error!(volume = %volume.id(), "scrub found 1 corrupt record in the volume file: see `dulse volume scrub`")
        }
        count => {
            tracing::error!(volume = %volume.id(), "scrub found {count} corrupt records in the volume file: see `dulse volume scrub`")
        }
    }
    let (completed_at_secs, _) = volume.scrubbed().last();
    worker.file.lock().complete(volume.id(), completed_at_secs, findings);
    worker.save();
    volume.ask_to_mend(None);
}
