//! Paces the listings of one disk's volumes, which share one rate limit.

use std::time::Duration;

use dulse_shared::pacer::Pacer;

use super::scrub_schedule::{BASE_RATE, pause_on_command};
use crate::{
    config::Routine,
    engine::{base::base_of, volume::Volume},
};

#[derive(Debug)]
pub(crate) struct ListingPace {
    routine: Routine,
    pacer: Pacer,
}

impl ListingPace {
    pub(crate) fn new(routine: Routine) -> Self {
        Self { routine, pacer: Pacer::new(routine.scrub_bytes_per_sec.unwrap_or(BASE_RATE)) }
    }

    /// How long a listing pauses after it has read `bytes` of a volume.
    pub(crate) fn pause(&self, volume: &Volume, bytes: u64) -> Duration {
        let now = volume.clock().boot();
        // The shards of a coded volume lie on other disks, whose clients are not known here.
        if base_of(volume).is_some() {
            return self.pacer.wait(bytes, now);
        }
        pause_on_command(&self.routine, &volume.dir().clients, &self.pacer, bytes, now)
    }
}
