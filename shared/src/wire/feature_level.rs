//! The cluster's feature level: which formats and rules all of its servers understand.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Code, Problem};

/// A number that says which formats and rules a cluster uses. Each new format or rule starts at a
/// level, so that servers of mixed versions cannot diverge. A cluster's level never decreases.
///
/// | Level | First release | Adds |
/// |---|---|---|
/// | 1 | 9d282af | |
/// | 2 | d99a105 | Checksummed catalog rows, private S3 needles, erasure coding, access control |
/// | 3 | 3f9cc79b | The desired state, lineages, block checksums, S3 events and replication |
/// | 4 | 6194be87 | The roster of volume servers, S3 groups, roles and identity providers |
/// | 5 | 26a5cf9d | Marks, principal generations, the catalog's change log, saved graphs |
/// | 6 | 8950cd8d | Generations of backups, MinIO's dialect, websites |
/// | 7 | 0.3.0 | Staged moves, placements as the least separation, stored page checksums |
/// | 8 | 0.4.0 | Compression, counts of bad sectors, editable disk types and placements |
/// | 9 | 0.5.0 | Trusted clients, revoked secret keys, the origin of declared policies, undelete, upload links |
/// | 10 | 0.6.0 | Kept tombstones and the key floor, stored protections, S3's recorded endpoints, periods of deleted files, chunk marks |
///
/// This build runs a cluster from [`Self::LOWEST`] on. It reads the data of every level, and raises a
/// lower one by itself. The names of lower levels serve only those readers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a cluster or server that states none.
    pub const INITIAL: Self = Self(1);
    /// The level from which catalog files have checksums, and volumes may be erasure-coded.
    pub const CHECKSUMMED_CATALOG: Self = Self(2);
    /// The level from which the masters store a desired state.
    pub const CONVERGENCE: Self = Self(3);
    /// The level from which the masters keep a roster of volume servers.
    pub const ROSTER: Self = Self(4);
    /// The level from which each volume has a mark: an acknowledged log position by which stale
    /// replicas are detected.
    pub const MARKS: Self = Self(5);
    /// The level from which a placement's digits are the least separation of its replicas.
    pub const LEAST_SEPARATION: Self = Self(7);
    /// The level from which masters store the checksums of their catalog's pages.
    pub const STORED_PAGE_CHECKSUMS: Self = Self(7);
    /// The level from which vacuums keep recent tombstones, and record the highest key that they drop.
    pub const KEY_FLOOR: Self = Self(10);
    /// The level from which volume servers store their masters' protections.
    pub const STORED_PROTECTIONS: Self = Self(10);
    /// The level from which the catalog records the host names of S3's endpoints.
    pub const S3_ENDPOINTS: Self = Self(10);
    /// The level from which replicas and saved files state for which period they have all ended versions.
    pub const PERIODS: Self = Self(10);
    /// The level from which a chunk is stored with the id of its upload.
    pub const CHUNK_MARKS: Self = Self(10);
    /// The level from which masters issue download links, and upload links have metadata and resume.
    pub const LINKS: Self = Self(10);
    /// The lowest level at which this build takes writes, which is the previous release's highest.
    pub const LOWEST: Self = Self(9);
    /// The highest level that this build supports.
    pub const HIGHEST: Self = Self(10);

    /// Fails unless this level has [`Self::LINKS`], which `feature` needs.
    pub fn require_links(self, feature: &str) -> Result<(), Problem> {
        if self >= Self::LINKS {
            return Ok(());
        }
        let message = format!(
            "{feature} needs feature level {}, and the cluster is at {self}: upgrade every server, and \
             see `dulse status`",
            Self::LINKS
        );
        Err(Problem::new(Code::NotReady, message))
    }

    /// Whether this is the initial level, which stored formats omit.
    pub fn is_initial(&self) -> bool {
        *self == Self::INITIAL
    }

    /// Fails while a cluster at this level has yet to be raised to [`Self::LOWEST`].
    pub fn require_lowest(self) -> Result<(), Problem> {
        if self >= Self::LOWEST {
            return Ok(());
        }
        let message = format!(
            "the cluster is at feature level {self}, and this version waits for the leading master to \
             raise it to {}: upgrade all masters and volume servers, and see `dulse status`",
            Self::LOWEST
        );
        Err(Problem::new(Code::NotReady, message))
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

/// The feature levels of one master or volume server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServerLevels {
    /// The feature level that the server enforces.
    pub active: FeatureLevel,
    /// The highest feature level that the server's build supports.
    pub supported: FeatureLevel,
}

/// The result of finalizing an upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinalizedUpgrade {
    /// The cluster's feature level before the request.
    pub previous_level: FeatureLevel,
    /// The cluster's feature level now.
    pub feature_level: FeatureLevel,
}
