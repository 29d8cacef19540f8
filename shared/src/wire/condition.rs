//! Whether a volume accepts writes according to its server, with a code and a message for
//! heartbeats, errors, pages and metrics.

use serde::{Deserialize, Serialize};

/// The condition of a volume on its server. If several apply, the last one listed takes precedence.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The volume accepts all writes.
    #[default]
    Writable,
    /// The volume's disk is low on space, so the volume gets no new fid assignments.
    LowSpace,
    /// Some needles fail verification. Uploads and deletes are still accepted, because they repair
    /// the corruption.
    Corrupt,
    /// The remaining disk space is reserved for deletes.
    NoRoom,
    /// The volume has reached its size limit.
    Full,
    /// The server has restarted, and no epoch of the volume includes the new process yet.
    Starting,
    /// Another member is not acknowledging writes, so the masters must start a new epoch.
    Stuck,
    /// The masters made the volume read-only.
    Sealed,
    /// The volume uses an older record format, which is read-only.
    OldFormat,
    /// The volume's file is missing data.
    Damaged,
    /// The TTL of all the volume's needles has expired.
    Expired,
    /// A write, a sync or the volume's disk has failed.
    Failed,
    /// The cluster has deleted the volume.
    Deleted,
}

impl Condition {
    pub const ALL: [Self; 13] = [
        Self::Writable,
        Self::LowSpace,
        Self::Corrupt,
        Self::NoRoom,
        Self::Full,
        Self::Starting,
        Self::Stuck,
        Self::Sealed,
        Self::OldFormat,
        Self::Damaged,
        Self::Expired,
        Self::Failed,
        Self::Deleted,
    ];

    /// Whether masters assign new fids to a volume in this condition.
    pub fn is_assigned(self) -> bool {
        self == Self::Writable
    }

    pub fn takes_uploads(self) -> bool {
        self < Self::NoRoom
    }

    /// Whether a volume in this condition accepts uploads that are already in progress. A full
    /// volume does, so that large uploads need not be resent.
    pub fn takes_begun_uploads(self) -> bool {
        self.takes_uploads() || self == Self::Full
    }

    pub fn takes_deletes(self) -> bool {
        self < Self::Starting
    }

    /// The condition's name in JSON and metrics.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Writable => "writable",
            Self::LowSpace => "low_space",
            Self::Corrupt => "corrupt",
            Self::NoRoom => "no_room",
            Self::Full => "full",
            Self::Starting => "starting",
            Self::Stuck => "stuck",
            Self::Sealed => "sealed",
            Self::OldFormat => "old_format",
            Self::Damaged => "damaged",
            Self::Expired => "expired",
            Self::Failed => "failed",
            Self::Deleted => "deleted",
        }
    }

    /// The cause and the remedy, as a phrase that completes "volume 3 …".
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Writable => "accepts uploads and deletes",
            Self::LowSpace => {
                "is low on disk space and excluded from new assignments: free disk space or add a \
                 volume server"
            }
            Self::Corrupt => {
                "is partly corrupt and excluded from new assignments: its corrupt needles are \
                 repaired from any replica that has an intact copy, and `dulse volume scrub` lists \
                 them"
            }
            Self::NoRoom => "is out of disk space and cannot accept uploads: free disk space",
            Self::Full => "is full",
            Self::Starting => {
                "is temporarily read-only because the volume server has just started: try again"
            }
            Self::Stuck => {
                "is temporarily read-only because another replica is not responding: try again"
            }
            Self::Sealed => "is read-only until the missing replicas are restored",
            Self::OldFormat => "is read-only because it uses an older file format",
            Self::Damaged => {
                "is read-only because of a damaged volume file: see /status on the volume server"
            }
            Self::Expired => "has expired",
            Self::Failed => {
                "is read-only after a disk failure: see /status on the volume server for the \
                 cause, then restart the server"
            }
            Self::Deleted => "was deleted",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_are_ordered_and_accepting_uploads_implies_accepting_deletes() {
        assert!(Condition::ALL.is_sorted_by(|a, b| a < b));
        for condition in Condition::ALL {
            assert!(condition.takes_deletes() || !condition.takes_uploads());
            assert_eq!(serde_json::to_value(condition).unwrap(), condition.word());
        }
    }
}
