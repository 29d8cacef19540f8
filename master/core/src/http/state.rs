//! What the handlers of both ports share: the cluster, the assigner, the upload relay and the
//! settings.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use dulse_shared::{
    history::History,
    id::{NeedleKey, ReplicaPlacement, VolumeId},
    net::{
        admin_key::AdminKey,
        gateway::{Caller, PLAIN_KEY_BIT, fid_api_closed},
        metrics::Metrics,
        peer::PeerClient,
        tasks::Tasks,
        token::TokenKeys,
    },
    wire::{Code, CodingStatus, DiskType, Problem},
};

use super::relay::Relay;
use crate::{
    assign::{
        AssignRequest, Assigner, Assignment,
        forward::{AssignClient, assign_anywhere},
    },
    cluster::Cluster,
    coding::coding_status,
    control::liveness::Watches,
    health::{Assessor, forecast::Forecaster},
};

/// The state that all HTTP handlers share. It is a single `Arc`, because each request clones it
/// several times.
pub type HttpState = Arc<HandlerContext>;

pub struct HandlerContext {
    pub cluster: Arc<Cluster>,
    pub assigner: Arc<Assigner>,
    /// The client that forwards assignments to the leader.
    pub assignments: AssignClient<'static>,
    pub assessor: Arc<Assessor>,
    pub relay: Relay,
    pub peers: PeerClient,
    /// The maximum size of a needle.
    pub max_needle_bytes: u64,
    /// The keys that sign clients' tokens.
    pub tokens: TokenKeys,
    /// Whether the public fid API is closed.
    pub s3_only: bool,
    /// A digest of the access settings (tokens, TLS and `--s3-only`), which is compared with the
    /// one in each heartbeat.
    pub access: String,
    /// The master's data directory, which the status page shows.
    pub dir: PathBuf,
    pub metrics: Metrics,
    /// The S3 port of this process, if it has one.
    pub s3_port: OnceLock<u16>,
    /// The history of the volume servers' traffic and disk usage, for the graphs.
    pub history: History,
    pub s3_history: History,
    pub forecaster: Forecaster,
    /// The key that authenticates administrators, derived from the admin token. `None` if no token
    /// is set.
    pub admin_key: Option<AdminKey>,
    pub tasks: Tasks,
    pub watches: Watches,
}

impl HandlerContext {
    /// Whether clients need a token to read or to write. The status pages have no tokens.
    pub(super) fn needs_tokens(&self) -> bool {
        self.tokens.write.is_some() || self.tokens.read.is_some()
    }

    /// Whether anybody can store a file without a token or a key.
    pub fn is_open(&self) -> bool {
        !self.needs_tokens() && !self.s3_only && !self.cluster.access.trusted_uploads_only()
    }

    /// Refuses all callers of the fid API but gateways under `--s3-only`.
    pub fn check_fid_api(&self, caller: Caller) -> Result<(), Problem> {
        if self.s3_only && caller != Caller::Gateway { Err(fid_api_closed()) } else { Ok(()) }
    }

    /// The disk type for an assignment that specifies none.
    pub fn default_disk(&self) -> DiskType {
        self.cluster.layouts().default_disk.clone()
    }

    /// The replication for an assignment that specifies none.
    pub fn default_replication(&self) -> ReplicaPlacement {
        self.cluster.default_replication()
    }

    /// The coded volumes as this master sees them, with the totals of the assessment.
    pub async fn coding_status(&self) -> CodingStatus {
        let mut status = self.assessor.current().await.erasure_coding.clone();
        let own = coding_status(&self.cluster);
        (status.coded_volumes, status.volumes, status.failures) =
            (own.coded_volumes, own.volumes, own.failures);
        status
    }

    /// Assigns fids in a volume other than those in `avoid`, through whichever master leads.
    pub async fn assign(
        &self,
        caller: Caller,
        request: &AssignRequest,
        avoid: &[VolumeId],
    ) -> Result<Assignment, Problem> {
        let Self { cluster, assigner, assignments, .. } = self;
        let assigned = assign_anywhere(cluster, assigner, assignments, request, avoid).await;
        // The leader counts the refusals that it decides.
        if assigned.as_ref().is_err_and(|problem| problem.code == Code::NoLeader) {
            self.cluster.convergence.note_refusal();
        }
        let mut assignment = assigned?;
        if caller != Caller::Gateway
            && request.key.collection.is_s3()
            && let Some(key) = NeedleKey::new(assignment.fid.key.as_u64() | PLAIN_KEY_BIT)
        {
            assignment.fid.key = key;
        }
        Ok(assignment)
    }
}
