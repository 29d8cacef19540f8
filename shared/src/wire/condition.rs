//! Whether a volume takes writes, as its server says, and why not: one word and one sentence for
//! heartbeats, errors, pages and metrics.

use serde::{Deserialize, Serialize};

/// The condition of a volume on its server. Of several that hold the last one counts.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// It takes everything.
    #[default]
    Writable,
    /// Its disk is short of room: nothing new is assigned to it.
    LowSpace,
    /// Needles in it do not verify. Uploads and deletes mend that, so they are taken.
    Corrupt,
    /// What is left of the disk is kept for deletes.
    NoRoom,
    /// The size limit is reached.
    Full,
    /// The masters have not counted in this run of the server yet.
    Starting,
    /// Another member does not store what it was sent: the masters have to begin a new epoch.
    Stuck,
    /// The masters made it read-only.
    Sealed,
    /// Its records have an older format than the one that is written.
    OldFormat,
    /// Its file does not hold all that it should.
    Damaged,
    /// The time of all its needles is over.
    Expired,
    /// A write, a sync or the disk under it failed.
    Failed,
    /// The cluster has deleted it.
    Deleted,
}

impl Condition {
    /// All of them.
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

    /// Whether masters assign new needles to it.
    pub fn is_assigned(self) -> bool {
        self == Self::Writable
    }

    /// Whether it takes uploads.
    pub fn takes_uploads(self) -> bool {
        self < Self::NoRoom
    }

    /// Whether it takes uploads that came on their way before it was full: nobody sends long ones twice.
    pub fn takes_begun_uploads(self) -> bool {
        self.takes_uploads() || self == Self::Full
    }

    /// Whether it takes deletes.
    pub fn takes_deletes(self) -> bool {
        self < Self::Starting
    }

    /// The word for programs.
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

    /// What it is and what to do, to go on after "volume 3 ".
    pub const fn sentence(self) -> &'static str {
        match self {
            Self::Writable => "accepts uploads and deletes",
            Self::LowSpace => {
                "is low on disk space and excluded from new assignments: free disk space or add a \
                 volume server"
            }
            Self::Corrupt => {
                "is partly corrupt and excluded from new assignments: list the corrupt needles \
                 with `dulse volume scrub`, then upload them again or delete them"
            }
            Self::NoRoom => {
                "is out of disk space and cannot accept uploads: free disk space, or request a \
                 new fid from the master"
            }
            Self::Full => "is full: request a new fid from the master",
            Self::Starting => {
                "is temporarily read-only because the volume server has just started: try again"
            }
            Self::Stuck => {
                "is temporarily read-only because another replica is not responding: try again"
            }
            Self::Sealed => {
                "is read-only until the missing replicas are restored: request a new fid from the \
                 master"
            }
            Self::OldFormat => {
                "is read-only because it uses an older file format: request a new fid from the \
                 master"
            }
            Self::Damaged => {
                "is read-only because of a damaged volume file: see /status on the volume server"
            }
            Self::Expired => "has expired: request a new fid from the master",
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
    fn what_takes_uploads_takes_deletes_and_the_order_is_that_of_the_list() {
        assert!(Condition::ALL.is_sorted_by(|a, b| a < b));
        for condition in Condition::ALL {
            assert!(condition.takes_deletes() || !condition.takes_uploads());
            assert_eq!(serde_json::to_value(condition).unwrap(), condition.word());
        }
    }
}
