//! What a leader remembers of its term, in order to detect a rollback.

use dulse_shared::wire::CatalogPosition;

/// A term of this master as leader.
#[derive(Clone, Copy)]
pub struct Tenure {
    pub(super) term: u64,
    pub(super) id: u64,
    /// The index of the last applied entry when this master became the leader.
    pub(super) inherited: u64,
}

impl Tenure {
    pub(super) fn has_lost(self, seen: CatalogPosition) -> bool {
        seen.tenure != self.id && seen.index > self.inherited
    }
}
