//! Derives a version's replication status from its row and its bucket's rules. This file does no
//! I/O.

use super::rules::{Replication, ReplicationRule};
use crate::metadata::rows::{Bucket, Object, ReplicationState, ReplicationStatus};

impl Replication {
    /// Returns the rule that replicates this version, if any. A delete marker needs a rule that
    /// includes markers.
    pub fn rule_of(&self, key: &str, version: &Object) -> Option<&ReplicationRule> {
        self.rule_for(key).filter(|rule| !version.is_marker || rule.copies_markers())
    }

    /// Returns a version's replication status, or `None` if it is not replicated. A version that
    /// predates its rule has no stored state, and is pending if the rule includes existing objects.
    pub fn status(&self, key: &str, version: &Object) -> Option<ReplicationStatus> {
        let rule = self.rule_of(key, version);
        match self.state_of(version).map(|state| state.status) {
            Some(ReplicationStatus::Pending) => rule.map(|_| ReplicationStatus::Pending),
            None => rule.filter(|it| it.copies_existing()).map(|_| ReplicationStatus::Pending),
            settled => settled,
        }
    }

    /// Whether the destination must match the source for this key while this version is the newest.
    pub fn covers(&self, key: &str, version: &Object) -> bool {
        self.rule_of(key, version).is_some()
            && self
                .status(key, version)
                .is_some_and(|status| !(version.is_marker && status == ReplicationStatus::Skipped))
    }

    pub fn has_state(&self, version: &Object) -> bool {
        self.state_of(version).is_some()
    }

    pub fn is_pending(&self, key: &str, version: &Object) -> bool {
        self.status(key, version) == Some(ReplicationStatus::Pending)
    }

    /// Returns the version id of this version's copy at the destination, if it has one.
    pub fn copy_of<'a>(&self, version: &'a Object) -> Option<&'a str> {
        self.state_of(version)?.copy.as_deref()
    }

    pub fn state(&self, status: ReplicationStatus, copy: Option<&str>) -> ReplicationState {
        ReplicationState { destination: self.destination, status, copy: copy.map(str::to_owned) }
    }

    fn state_of<'a>(&self, version: &'a Object) -> Option<&'a ReplicationState> {
        version.replication.as_deref().filter(|state| state.destination == self.destination)
    }
}

impl Bucket {
    pub fn replication_status(&self, key: &str, version: &Object) -> Option<ReplicationStatus> {
        self.replication.as_ref()?.status(key, version)
    }
}

impl Object {
    /// Whether the object is encrypted with SSE-C. Only the customer can decrypt it, so it cannot
    /// be replicated.
    pub fn needs_customer_key(&self) -> bool {
        self.encryption.as_ref().is_some_and(|it| it.master_key().is_none())
    }

    pub(super) fn with_replication(&self, state: ReplicationState) -> Self {
        Self { replication: Some(Box::new(state)), ..self.clone() }
    }
}
