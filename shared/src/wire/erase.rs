//! The calls on a volume server's cluster port with which `dulse volume vacuum --erase` finds what is left
//! of deleted files, and empties the trash.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    id::{Fid, Ts, VolumeId},
    wire::GenerationId,
};

/// Asks for a [`Survey`].
#[derive(Debug, Serialize, Deserialize)]
pub struct SurveyRequest {
    /// For each volume, the stamp after which deletes do not count. Without one, all count.
    pub cutoffs: BTreeMap<VolumeId, Ts>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    pub replicas: Vec<SurveyedReplica>,
    /// The shard generations that the server has shards of, or that its replicas' configurations name.
    pub generations: Vec<(VolumeId, GenerationId)>,
    pub trash: Vec<TrashEntry>,
    /// The files that no vacuum reaches, each described for the operator.
    pub out_of_reach: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SurveyedReplica {
    pub volume: VolumeId,
    pub newest_stamp: Ts,
    /// Whether it has a version that was deleted or overwritten up to the cutoff.
    pub has_garbage: bool,
    /// Whether it takes deletes, and so has them all and can be vacuumed.
    pub is_in_service: bool,
    /// Whether it has corrupt records, or is yet to be verified.
    pub may_need_repair: bool,
    /// The shard generation of a stub.
    pub base: Option<GenerationId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrashEntry {
    pub volume: VolumeId,
    pub kind: TrashKind,
    pub path: String,
}

/// The kinds of files in the trash, in the order in which a lack of space purges them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TrashKind {
    Shard,
    Replica,
    /// The deleted files that a vacuum has saved.
    Saved,
    /// A truncated tail, or a damaged index.
    Torn,
    /// An empty file, which records that deleted files were dropped before their time.
    #[serde(rename = "gap")]
    Lapse,
}

/// Purges these entries of a [`Survey`], by their paths.
#[derive(Debug, Serialize, Deserialize)]
pub struct EmptyTrash {
    pub paths: Vec<String>,
}

impl EmptyTrash {
    /// The maximum number of paths in one request.
    pub const MAX_PATHS: usize = 400;
}

/// Has a volume's primary delete these versions. A needle that has another version by now stays.
#[derive(Debug, Serialize, Deserialize)]
pub struct DeleteVersions {
    pub volume: VolumeId,
    pub versions: Vec<(Fid, Ts)>,
    /// Whether they go because of their TTL. The server then refuses unless it trusts its clock.
    pub are_expired: bool,
}

impl DeleteVersions {
    /// The maximum number of versions in one request.
    pub const MAX_VERSIONS: usize = 1_024;
}
