//! A failure that keeps a volume read-only until its server restarts.

use dulse_shared::wire::{Condition, bounded_sentence};

use super::tracked::Tracked;
use crate::disk::DirtyFlag;

/// The most severe condition that has stopped a volume's writes, such as a disk failure or expiry,
/// and its message.
#[derive(Debug)]
pub(super) struct WriteBlocker(Tracked<Option<(Condition, Option<String>)>>);

impl WriteBlocker {
    pub(super) fn new(dirty: &DirtyFlag) -> Self {
        Self(Tracked::new(None, dirty))
    }

    /// Records a condition, unless an equally severe one came first: later failures are usually its
    /// consequences.
    pub(super) fn set(&self, condition: Condition, message: Option<&str>) {
        let mut known = self.0.write();
        if known.as_ref().is_none_or(|(known, _)| *known < condition) {
            *known = Some((condition, message.map(bounded_sentence)));
        }
    }

    pub(super) fn condition(&self) -> Option<Condition> {
        let known = self.0.read();
        known.as_ref().map(|(condition, _)| *condition)
    }

    pub(super) fn message(&self) -> Option<String> {
        let known = self.0.read();
        known.as_ref().and_then(|(_, message)| message.clone())
    }
}
