//! The cluster's feature level: which formats and rules all of its servers understand.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Code, Problem};

/// New formats and rules start at a level, so that mixed versions cannot diverge. It never decreases.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a cluster or server that states none.
    pub const INITIAL: Self = Self(1);
    /// Checksummed and versioned catalog rows, fenced garbage collection, and private S3 needles.
    pub const PROTECTED_S3: Self = Self(2);
    /// Erasure-coded volumes.
    pub const ERASURE_CODING: Self = Self(2);
    /// S3 policies, users, ACL grants, usage counters and quotas.
    pub const ACCESS_CONTROL: Self = Self(2);
    /// Masters, replication and codes converge without an operator.
    pub const CONVERGENCE: Self = Self(3);
    /// Large needles carry checksums of their blocks.
    pub const BLOCK_CHECKSUMS: Self = Self(3);
    /// The masters keep a roster of volume servers, and replication can be lowered.
    pub const ROSTER: Self = Self(4);
    /// Replication records its scans, and backups record what a restore converges to.
    pub const VERIFIED_COPIES: Self = Self(4);
    /// S3 has groups, roles, managed policies and identity providers.
    pub const IDENTITIES: Self = Self(4);
    /// Each volume has a mark, by which a replica is known to be stale.
    pub const MARKS: Self = Self(5);
    /// A primary sends the data of a large upload to the other replicas while it arrives.
    pub const SEND_AHEAD: Self = Self(5);
    /// S3 tells the successive holders of a name apart, and roles map their providers' groups.
    pub const BOUND_PRINCIPALS: Self = Self(5);
    /// The catalog logs which keys change, and a database has schema 3.
    pub const CHANGE_LOG: Self = Self(5);
    /// All S3 gateways share the background work.
    pub const SHARED_WORK: Self = Self(5);
    /// Masters keep their graphs in a file.
    pub const SAVED_GRAPHS: Self = Self(5);
    /// Backups keep generations, and have named destinations.
    pub const GENERATIONS: Self = Self(6);
    /// The highest level that this build supports.
    pub const HIGHEST: Self = Self::GENERATIONS;

    /// Whether this is the level that stored formats omit.
    pub fn is_initial(&self) -> bool {
        *self == Self::INITIAL
    }

    /// Refuses `who`, which supports levels up to `supported`, if it is too old for a cluster at this level.
    pub fn admit(self, who: impl fmt::Display, supported: Self) -> Result<(), Problem> {
        if supported >= self {
            return Ok(());
        }
        let message = format!(
            "the cluster is at feature level {self}, but {who} supports only level {supported}: \
             upgrade it to a newer dulse"
        );
        Err(Problem::new(Code::Forbidden, message))
    }
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::INITIAL
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A message with the sender's active feature level beside its fields. Older builds ignore the level.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WithLevel<T> {
    #[serde(flatten)]
    pub message: T,
    /// The level in force at the sender.
    #[serde(default)]
    pub feature_level: FeatureLevel,
}

/// The feature levels of one master or volume server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServerLevels {
    /// The level that it enforces.
    pub active: FeatureLevel,
    /// The highest level that its build supports.
    pub supported: FeatureLevel,
}

impl ServerLevels {
    /// `GET` on any cluster port.
    pub const ROUTE: &str = "/feature-level";
}

/// The result of finalizing an upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinalizedUpgrade {
    /// The cluster's level before.
    pub previous_level: FeatureLevel,
    /// Its level now.
    pub feature_level: FeatureLevel,
}

impl FinalizedUpgrade {
    /// `POST` on the leader's cluster port.
    pub const ROUTE: &str = "/admin/finalize-upgrade";
}
