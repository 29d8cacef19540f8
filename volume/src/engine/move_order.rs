//! The leader's order that another server stages a copy of a volume.

use dulse_shared::{
    clock::{BootTime, Clock},
    id::ServerId,
    wire::staging::ORDER_LIFETIME,
};
use parking_lot::Mutex;

/// The server that stages the copy, and when the leader last said so.
#[derive(Debug, Default)]
pub(super) struct MoveOrder(Mutex<Option<(ServerId, BootTime)>>);

impl MoveOrder {
    pub(super) fn set_target(&self, target: Option<ServerId>, clock: &Clock) {
        *self.0.lock() = target.map(|target| (target, clock.boot()));
    }

    /// The target, while the order holds.
    pub(super) fn target(&self, clock: &Clock) -> Option<ServerId> {
        let (target, ordered_at) = (*self.0.lock())?;
        (clock.since(ordered_at) < ORDER_LIFETIME).then_some(target)
    }
}
