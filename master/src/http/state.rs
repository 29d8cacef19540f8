//! What the handlers of both ports share: the cluster, the assigner, the relay for uploads and
//! settings. Nothing here decides or changes anything.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use dulse_shared::{
    history::History,
    id::{Collection, NeedleKey, ReplicaPlacement, VolumeId},
    net::{
        gateway::{Caller, PLAIN_KEY_BIT, fid_api_closed},
        metrics::Metrics,
        peer::PeerClient,
        tasks::Tasks,
        token::TokenKeys,
    },
    wire::{Code, CodingStatus, DiskType, FeatureLevel, Problem},
};

use super::relay::Relay;
use crate::{
    assign::{AssignRequest, Assigner, Assignment, forward::assign_anywhere},
    cluster::Cluster,
    coding::coding_status,
    control::liveness::Watches,
    health::Assessor,
};

/// Shared by all handlers of both ports. One counter is all that a clone costs: each request makes
/// several.
pub(crate) type HttpState = Arc<Serving>;

pub(crate) struct Serving {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) assigner: Arc<Assigner>,
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) relay: Relay,
    pub(crate) peers: PeerClient,
    /// The largest needle, in bytes.
    pub(crate) max_needle_bytes: u64,
    /// What clients have to show volume servers for a needle.
    pub(crate) tokens: TokenKeys,
    /// Whether the public fid API is closed.
    pub(crate) s3_only: bool,
    /// Both in a word, as volume servers report it.
    pub(crate) access: String,
    /// Where the master keeps its data, for the page.
    pub(crate) dir: PathBuf,
    pub(crate) metrics: Metrics,
    /// Where this process answers S3, if it does.
    pub(crate) s3_port: OnceLock<u16>,
    /// What the graphs show.
    pub(crate) history: History,
    pub(crate) tasks: Tasks,
    /// Requests of volume servers that are held until something changes.
    pub(crate) watches: Watches,
}

impl Serving {
    /// Whether some clients have to show a token, which pages have not.
    pub(super) fn needs_tokens(&self) -> bool {
        self.tokens.write.is_some() || self.tokens.read.is_some()
    }

    /// Whether anybody can store a file without a token or a key.
    pub(super) fn is_open(&self) -> bool {
        !self.needs_tokens() && !self.s3_only
    }

    /// Refuses public callers of the fid API under `--s3-only`.
    pub(super) fn check_fid_api(&self, caller: Caller) -> Result<(), Problem> {
        if self.s3_only && caller == Caller::Public { Err(fid_api_closed()) } else { Ok(()) }
    }

    /// How many copies new volumes of a collection have unless a request says so.
    pub(super) fn placement_of(&self, collection: &Collection) -> ReplicaPlacement {
        let placement = self.cluster.layouts().placements.get(collection).copied();
        placement.unwrap_or_else(|| self.default_replication())
    }

    /// The disk type of an assign that names none.
    pub(super) fn default_disk(&self) -> DiskType {
        self.cluster.layouts().default_disk.clone()
    }

    /// The replica placement of an assign that names none.
    pub(super) fn default_replication(&self) -> ReplicaPlacement {
        self.cluster.convergence.settings().default_replication.placement
    }

    /// The coded volumes as this master sees them, with the totals of the assessment.
    pub(super) async fn coding_status(&self) -> CodingStatus {
        let mut status = self.assessor.current().await.erasure_coding.clone();
        let own = coding_status(&self.cluster);
        (status.coded_volumes, status.volumes, status.failures) =
            (own.coded_volumes, own.volumes, own.failures);
        status
    }

    /// Hands out fids in a volume that is not one of `avoid`, whichever master leads.
    pub(super) async fn assign(
        &self,
        caller: Caller,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Result<Assignment, Problem> {
        let assigned =
            assign_anywhere(&self.cluster, &self.assigner, &self.peers, request, avoid).await;
        // The leader counts the refusals that it decides.
        if assigned.as_ref().is_err_and(|problem| problem.code == Code::NoLeader) {
            self.cluster.convergence.note_refusal();
        }
        let mut assignment = assigned?;
        // Below that level a public caller may be an older gateway.
        if caller == Caller::Public
            && request.key.collection.is_s3()
            && self.cluster.feature_level() >= FeatureLevel::PROTECTED_S3
            && let Some(key) = NeedleKey::new(assignment.fid.key.as_u64() | PLAIN_KEY_BIT)
        {
            assignment.fid.key = key;
        }
        Ok(assignment)
    }
}
