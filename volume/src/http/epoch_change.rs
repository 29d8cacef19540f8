//! Lets writes wait while a volume that has all its replicas changes epoch, as it does at the end of a
//! move.
//!
//! A write that arrives meanwhile waits before its body is read. One that the new epoch interrupts
//! has stored nothing, and is routed again, because the primary may have changed. A volume that has
//! lost a replica refuses writes at once, since its repair can take long.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{header, request::Parts},
};
use dulse_shared::{
    id::VolumeId,
    net::{body_custody::BodyCustody, trust::FORWARDED},
    wire::{Code, Epoch, Problem, VolumeConfig, VolumeState},
};
use tokio::time::{Instant, sleep};

use super::state::PublicPort;
use crate::engine::{
    moving::{is_handing_over, move_target},
    volume::Volume,
};

/// The longest time for which one write waits, over all its attempts. With syncs of 600 ms, as on a
/// busy hard disk, the end of a move takes about 20 s.
const WAIT_LIMIT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A write that has failed.
pub(super) struct FailedWrite {
    pub(super) problem: Problem,
    /// The request's body once more, if the write can be repeated.
    pub(super) body: Option<Body>,
}

impl From<Problem> for FailedWrite {
    fn from(problem: Problem) -> Self {
        Self { problem, body: None }
    }
}

/// The waiting of one write.
pub(super) struct EpochWait<'a> {
    state: &'a PublicPort,
    volume: Option<VolumeId>,
    left: Duration,
    /// The epoch in which the current attempt began. `None` if this server had no replica then.
    epoch: Option<Epoch>,
}

impl<'a> EpochWait<'a> {
    pub(super) fn new(state: &'a PublicPort, volume: Option<VolumeId>) -> Self {
        Self { state, volume, left: WAIT_LIMIT, epoch: None }
    }

    /// Waits while the volume is between two epochs.
    pub(super) async fn begin_attempt(&mut self) {
        loop {
            self.epoch = None;
            let Some(volume) = self.replica() else { return };
            let config = volume.config();
            self.epoch = Some(config.epoch);
            let is_open = config.state == VolumeState::Writable && !is_handing_over(&volume);
            if is_open || !self.may_wait_for(&volume, &config) {
                return;
            }
            let began = Instant::now();
            sleep(POLL_INTERVAL).await;
            self.left = self.left.saturating_sub(began.elapsed());
        }
    }

    /// Whether the attempt failed with `problem` only because the volume's epoch has changed.
    pub(super) fn was_interrupted(&self, problem: &Problem) -> bool {
        let stored_nothing =
            matches!(problem.code, Code::VolumeReadOnly | Code::NotReady | Code::VolumeNotFound);
        let Some(epoch) = self.epoch.filter(|_| stored_nothing) else { return false };
        self.replica().is_none_or(|volume| {
            let config = volume.config();
            (config.epoch != epoch || is_handing_over(&volume))
                && self.may_wait_for(&volume, &config)
        })
    }

    fn replica(&self) -> Option<Arc<Volume>> {
        self.state.settings.store.volume(self.volume?)
    }

    fn may_wait_for(&self, volume: &Volume, config: &VolumeConfig) -> bool {
        !self.left.is_zero()
            && !self.state.settings.tasks.is_stopping()
            && reopens_soon(volume, config)
    }
}

/// The head of `request` for its next attempt, whose body has no declared length. The attempt counts
/// as not forwarded, because this server may have lost its replica and must then look the volume up.
pub(super) fn repeated(request: &Parts) -> Parts {
    let mut repeated = request.clone();
    for name in [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, header::EXPECT, FORWARDED] {
        repeated.headers.remove(name);
    }
    repeated.extensions.remove::<BodyCustody>();
    repeated
}

/// Whether a volume under `config` needs no long copy in order to take writes: it has all its
/// replicas, or gets a staged copy as the next one.
pub(super) fn reopens_soon(volume: &Volume, config: &VolumeConfig) -> bool {
    config.members.len() >= config.log_copies() || move_target(volume).is_some()
}
