//! What a bucket's rules and a version's row together say about its replication. Pure.

use super::rules::{Replication, ReplicationRule};
use crate::metadata::rows::{Bucket, Object, ReplicationState, ReplicationStatus};

impl Replication {
    /// The rule that asks for copies of such versions.
    pub fn rule_of(&self, key: &str, version: &Object) -> Option<&ReplicationRule> {
        self.rule_for(key).filter(|rule| !version.is_marker || rule.copies_markers())
    }

    /// None if the version is not replicated. One from before its rule is pending without any state.
    pub fn status(&self, key: &str, version: &Object) -> Option<ReplicationStatus> {
        let rule = self.rule_of(key, version);
        match self.state_of(version).map(|state| state.status) {
            Some(ReplicationStatus::Pending) => rule.map(|_| ReplicationStatus::Pending),
            None => rule.filter(|it| it.copies_existing()).map(|_| ReplicationStatus::Pending),
            settled => settled,
        }
    }

    /// Whether the destination should read as the source does while this version is the newest.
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

    /// The version id of its copy at the destination.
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
    /// Only its customer can decrypt it, so it cannot be copied.
    pub fn needs_customer_key(&self) -> bool {
        self.encryption.as_ref().is_some_and(|it| it.master_key().is_none())
    }

    pub(super) fn with_replication(&self, state: ReplicationState) -> Self {
        Self { replication: Some(Box::new(state)), ..self.clone() }
    }
}
