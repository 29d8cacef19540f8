//! Assignment and growth on any master: a follower forwards them to the leader.
//!
//! Repeating an assignment is harmless. The keys of a lost response are never assigned again.

use std::time::Duration;

use dulse_shared::{id::VolumeId, net::peer::PeerClient, wire::Problem};
use serde::{Deserialize, Serialize};

use super::{AssignRequest, Assigner, Assignment};
use crate::{
    cluster::{Cluster, forward::at_leader},
    placement::LocationFilter,
    volume_layout::LayoutKey,
};

/// `POST` an [`AssignCall`] to the leader's cluster port. Returns an [`Assignment`].
pub(crate) const ASSIGN: &str = "/leader/assign";

/// `POST` a [`GrowCall`] to the leader's cluster port. Returns [`Grown`].
pub(crate) const GROW: &str = "/leader/grow";

/// An assignment that waits for growth takes up to ten seconds.
const ASSIGN_LIMIT: Duration = Duration::from_secs(12);

/// Enough for a thousand volumes, created a few at a time.
const GROW_LIMIT: Duration = Duration::from_secs(120);

/// A forwarded assignment.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct AssignCall {
    pub(crate) request: AssignRequest,
    /// Volumes that have just refused a write.
    pub(crate) avoid: Vec<VolumeId>,
}

/// A request to create volumes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GrowCall {
    pub key: LayoutKey,
    #[serde(rename = "wish")]
    pub location: LocationFilter,
    pub volumes: usize,
    /// As in `AssignRequest`.
    #[serde(default)]
    pub follows_default: bool,
}

/// The response to a [`GrowCall`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Grown {
    /// The number of replicas, over all new volumes.
    pub count: usize,
}

/// Creates volumes through the leader. If the leader dies before it responds, its successor creates
/// the same number again.
pub async fn grow_anywhere(
    cluster: &Cluster,
    assigner: &Assigner,
    peers: &PeerClient,
    call: &GrowCall,
) -> Result<Grown, Problem> {
    at_leader(cluster, peers, GROW, || call.clone(), GROW_LIMIT, || grow(assigner, call)).await
}

/// Creates volumes. Fails unless this master leads.
pub(crate) async fn grow(assigner: &Assigner, call: &GrowCall) -> Result<Grown, Problem> {
    let GrowCall { key, location, volumes, follows_default } = call;
    let count = assigner.provisioner().grow_by(key, location, *volumes, *follows_default).await?;
    Ok(Grown { count })
}

/// Assigns locally if this master leads, and otherwise through the leader.
pub(crate) async fn assign_anywhere(
    cluster: &Cluster,
    assigner: &Assigner,
    peers: &PeerClient,
    request: &AssignRequest,
    avoid: &[VolumeId],
) -> Result<Assignment, Problem> {
    let call = || AssignCall { request: request.clone(), avoid: avoid.to_vec() };
    let here = || assigner.assign(request, avoid);
    at_leader(cluster, peers, ASSIGN, call, ASSIGN_LIMIT, here).await
}
