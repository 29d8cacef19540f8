//! Lets a directory's worker follow its disk's bad sectors: it searches for them, tries them
//! again, reports and stores their count, and asks for repairs.

use dulse_shared::wire::FeatureLevel;

use super::{
    wear::Observation,
    worker::{WEAR_TICK, Worker},
};
use crate::{
    engine::wear::retry_failed_reads,
    store::{ReportTable, WornDisks},
};

impl Worker {
    /// Does the slow reads that follow a read error, so the caller must hold no volume's lock.
    pub(super) fn follow_up_read_errors(&self) {
        self.watch_wear();
        while !self.is_stopping()
            && let Some(searched) = self.dir.bad_sectors.search_suspect_unit()
        {
            if let Err(error) = searched {
                let dir = self.dir.path().display();
                tracing::warn!("cannot locate a read error on the disk of {dir}: {error}");
            }
            self.watch_wear();
        }
        self.retry_due_volumes();
    }

    /// Reads again what has failed in the volumes with corrupt needles, because the error may have
    /// passed.
    fn retry_due_volumes(&self) {
        let mut volumes = ReportTable::corrupt_volumes(&self.store);
        volumes.retain(|volume| self.has(volume));
        let mut retries = self.retries.lock();
        retries.keep_only(volumes.iter().map(|volume| volume.id()));
        for volume in volumes {
            let began = self.clock.boot();
            let bad_needles = || volume.scrubbed().bad_needle_count();
            if retries.is_due(volume.id(), bad_needles(), began) {
                retry_failed_reads(&volume, &|_| !self.is_stopping());
                retries.note_retry(volume.id(), bad_needles(), began..self.clock.boot());
            }
        }
    }

    /// Acts on the disk's bad sectors. Every pause calls it, so it costs a healthy disk almost
    /// nothing.
    pub(super) fn watch_wear(&self) {
        let sectors = &self.dir.bad_sectors;
        let found = sectors.found();
        let has_discovery = self.wear.lock().is_behind(found);
        let is_due =
            self.wear.lock().wear().is_some() && self.clock.boot() >= *self.next_watch_at.lock();
        if !has_discovery && !is_due {
            return;
        }
        *self.next_watch_at.lock() = self.clock.boot().plus(WEAR_TICK);
        let mut affected = self.volumes();
        affected.retain(|volume| volume.published().has_bad_sectors());
        if has_discovery {
            affected.iter().for_each(|volume| volume.ask_to_mend(None));
        }
        let affects_served_volume = !affected.is_empty();
        let observation =
            Observation { found, unrepaired: sectors.unrepaired(), affects_served_volume };
        self.wear.lock().observe(observation, self.clock.wall_secs());
        // The wear is stored, in a format that lower levels lack.
        if self.store.level().active() >= FeatureLevel::LOWEST {
            self.publish_wear();
        }
    }

    fn publish_wear(&self) {
        let wear = self.wear.lock().wear();
        WornDisks::of(&self.store).set(&self.dir, wear.map(|wear| wear.sectors));
        let stored = std::mem::replace(&mut self.file.lock().wear, wear);
        if stored != wear {
            self.save();
        }
    }
}
