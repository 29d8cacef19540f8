//! Assignment and growth on any master: a follower forwards them to the leader.
//!
//! Assigning twice is harmless: keys that nobody hears of are never handed out again.

use std::time::Duration;

use dulse_shared::{id::VolumeId, net::peer::PeerClient, wire::Problem};
use serde::{Deserialize, Serialize};

use super::{AssignRequest, Assigner, Assignment};
use crate::{
    cluster::{Cluster, forward::at_leader},
    placement::LocationFilter,
    volume_layout::LayoutKey,
};

/// `POST` an [`AssignCall`] to the leader's cluster port, answered by an [`Assignment`].
pub(crate) const ASSIGN: &str = "/leader/assign";

/// `POST` a [`GrowCall`] to the leader's cluster port, answered by [`Grown`].
pub(crate) const GROW: &str = "/leader/grow";

/// An assign that makes a layout grow takes up to ten seconds.
const ASSIGN_LIMIT: Duration = Duration::from_secs(12);

/// A thousand volumes are made, a few at a time.
const GROW_LIMIT: Duration = Duration::from_secs(120);

/// An assign that another master was asked for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct AssignCall {
    pub(crate) request: AssignRequest,
    /// Volumes that just refused a write.
    pub(crate) avoid: Vec<VolumeId>,
}

/// Volumes that another master was asked to make.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct GrowCall {
    pub(crate) key: LayoutKey,
    #[serde(rename = "wish")]
    pub(crate) location: LocationFilter,
    pub(crate) volumes: usize,
}

/// Volumes that were made.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Grown {
    /// Copies, of all volumes.
    pub(crate) count: usize,
}

/// Makes volumes, by way of the leader. If that dies before it answers, its successor makes as many
/// once more.
pub(crate) async fn grow_anywhere(
    cluster: &Cluster,
    assigner: &Assigner,
    peers: &PeerClient,
    call: &GrowCall,
) -> Result<Grown, Problem> {
    at_leader(cluster, peers, GROW, || call.clone(), GROW_LIMIT, || grow(assigner, call)).await
}

/// Makes volumes, if this master leads.
pub(crate) async fn grow(assigner: &Assigner, call: &GrowCall) -> Result<Grown, Problem> {
    let GrowCall { key, location, volumes } = call;
    let count = assigner.provisioner().grow_by(key, location, *volumes).await?;
    Ok(Grown { count })
}

/// Assigns here if this master leads, else where the leader is.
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
