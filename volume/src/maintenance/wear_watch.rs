//! Lets a directory's worker follow its disk's bad sectors: it reports and stores their count, and
//! asks for repairs.

use dulse_shared::wire::FeatureLevel;

use super::{
    wear::Observation,
    worker::{WEAR_TICK, Worker},
};
use crate::store::WornDisks;

impl Worker {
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
        if self.store.level().active() >= FeatureLevel::WORN_DISKS {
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
