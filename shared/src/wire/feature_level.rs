//! The cluster's feature level: which formats and rules all of its servers understand.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Code, Problem};

/// A number that says which formats and rules a cluster uses. Each new format or rule starts at a
/// level, so that servers of mixed versions cannot diverge. A cluster's level never decreases.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a cluster or server that states none.
    pub const INITIAL: Self = Self(1);
    /// The level that adds checksummed and versioned catalog rows, fenced garbage collection, and
    /// private S3 needles.
    pub const PROTECTED_S3: Self = Self(2);
    /// The level that adds erasure-coded volumes.
    pub const ERASURE_CODING: Self = Self(2);
    /// The level that adds S3 policies, users, ACL grants, usage counters and quotas.
    pub const ACCESS_CONTROL: Self = Self(2);
    /// The level from which the set of masters, replication and erasure codes converge to their
    /// desired state without an operator.
    pub const CONVERGENCE: Self = Self(3);
    /// The level from which large needles carry checksums of their blocks.
    pub const BLOCK_CHECKSUMS: Self = Self(3);
    /// The level from which the masters keep a roster of volume servers, and replication can be
    /// lowered.
    pub const ROSTER: Self = Self(4);
    /// The level from which S3 replication records its scans, and backups record the desired state
    /// that a restore converges to.
    pub const VERIFIED_COPIES: Self = Self(4);
    /// The level that adds S3 groups, roles, managed policies and identity providers.
    pub const IDENTITIES: Self = Self(4);
    /// The level from which each volume has a mark: an acknowledged log position by which stale
    /// replicas are detected.
    pub const MARKS: Self = Self(5);
    /// The level from which a primary streams a large upload to the other replicas while it is
    /// still arriving.
    pub const SEND_AHEAD: Self = Self(5);
    /// The level from which S3 distinguishes successive principals with the same name, and roles
    /// map their identity providers' groups.
    pub const BOUND_PRINCIPALS: Self = Self(5);
    /// The level from which the catalog logs which keys change, and a catalog database has schema
    /// 3.
    pub const CHANGE_LOG: Self = Self(5);
    /// The level from which all S3 gateways share the background work.
    pub const SHARED_WORK: Self = Self(5);
    /// The level from which masters save their graphs to a file.
    pub const SAVED_GRAPHS: Self = Self(5);
    /// The level from which backups keep generations, and have named destinations.
    pub const GENERATIONS: Self = Self(6);
    /// The level from which a move copies a volume while the volume takes writes.
    pub const STAGED_MOVES: Self = Self(7);
    /// The level from which a placement's digits are the least separation of its replicas.
    pub const LEAST_SEPARATION: Self = Self(7);
    /// The level from which masters store the checksums of their catalog's pages.
    pub const STORED_PAGE_CHECKSUMS: Self = Self(7);
    /// The level from which a needle can be restored from a backup into a full volume.
    pub const NEEDLE_RESTORES: Self = Self(7);
    /// The level from which a backup records when each run ended, and defers a change of retention.
    pub const DATED_GENERATIONS: Self = Self(7);
    /// The level from which volume servers count bad sectors, and masters report a worn disk.
    pub const WORN_DISKS: Self = Self(8);
    /// The level from which volume servers compress files, and backups have format 7.
    pub const COMPRESSION: Self = Self(8);
    /// The level from which a volume's disk type can change, and existing volumes can get a
    /// placement that separates their replicas further.
    pub const EDITABLE_VOLUMES: Self = Self(8);
    /// The masters record that a backup is about to expire generations.
    pub const EXPIRING_BACKUPS: Self = Self(8);
    /// The highest level that this build supports.
    pub const HIGHEST: Self = Self::WORN_DISKS;

    /// Whether this is the initial level, which stored formats omit.
    pub fn is_initial(&self) -> bool {
        *self == Self::INITIAL
    }

    /// Fails if `who`, which supports levels up to `supported`, is too old for a cluster at this
    /// level.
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
    /// The feature level that the server enforces.
    pub active: FeatureLevel,
    /// The highest feature level that the server's build supports.
    pub supported: FeatureLevel,
}

impl ServerLevels {
    /// The route that returns a server's levels: `GET` on any cluster port.
    pub const ROUTE: &str = "/feature-level";
}

/// The result of finalizing an upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinalizedUpgrade {
    /// The cluster's feature level before the request.
    pub previous_level: FeatureLevel,
    /// The cluster's feature level now.
    pub feature_level: FeatureLevel,
}

impl FinalizedUpgrade {
    /// The route that finalizes an upgrade: `POST` on the leader's cluster port.
    pub const ROUTE: &str = "/admin/finalize-upgrade";
}
