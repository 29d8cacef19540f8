//! What keeps a volume from being written until its server is started again.

use dulse_shared::wire::{Condition, bounded_sentence};
use parking_lot::RwLock;

/// The gravest thing that happened, and the sentence that tells it.
#[derive(Debug, Default)]
pub(super) struct Obstacle(RwLock<Option<(Condition, Option<String>)>>);

impl Obstacle {
    /// Takes note of it, unless something as grave happened before: what follows mostly follows from
    /// that.
    pub(super) fn set(&self, condition: Condition, message: Option<&str>) {
        let mut known = self.0.write();
        if known.as_ref().is_none_or(|(known, _)| *known < condition) {
            *known = Some((condition, message.map(bounded_sentence)));
        }
    }

    /// Which condition follows from it.
    pub(super) fn condition(&self) -> Option<Condition> {
        let known = self.0.read();
        known.as_ref().map(|(condition, _)| *condition)
    }

    pub(super) fn message(&self) -> Option<String> {
        let known = self.0.read();
        known.as_ref().and_then(|(_, message)| message.clone())
    }
}
