//! Assignment and growth on any master: a follower forwards them to the leader.
//!
//! Repeating an assignment is harmless. The keys of a lost response are never assigned again.

use std::{borrow::Cow, sync::Arc, time::Duration};

use bytes::Bytes;
use dulse_shared::{
    id::VolumeId,
    net::{
        address::ServerAddress,
        call::{CallClient, Calls, Encoding},
        peer::PeerClient,
        route::Post,
    },
    wire::Problem,
};
use serde::{Deserialize, Serialize};

use super::{AssignRequest, Assigner, Assignment};
use crate::{
    cluster::{
        Cluster,
        forward::{at_leader, route_to_leader, while_leading},
    },
    placement::LocationFilter,
    volume_layout::LayoutKey,
};

/// The leader's routes for requests that a follower forwards.
pub const ASSIGN: Calls<AssignCall<'static>, Assignment> =
    Calls::new("/leader/assign", Encoding::Json, 64 << 10);
pub(crate) const GROW: Post<GrowCall, Grown> = Post::new("/leader/grow");

pub type AssignClient<'a> = CallClient<AssignCall<'a>, Assignment>;

/// The timeout for a forwarded assignment, which can wait up to 25 seconds for a stalled disk.
const ASSIGN_LIMIT: Duration = Duration::from_secs(27);

/// The timeout for a forwarded request to create volumes: enough for a thousand, created a few at a
/// time.
const GROW_LIMIT: Duration = Duration::from_secs(120);

/// An assignment request that a follower forwards to the leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AssignCall<'a> {
    pub(crate) request: Cow<'a, AssignRequest>,
    /// Volumes that have just refused a write.
    pub(crate) avoid: Cow<'a, [VolumeId]>,
}

/// A request to create volumes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GrowCall {
    pub key: LayoutKey,
    #[serde(rename = "wish")]
    pub location: LocationFilter,
    pub volumes: usize,
    /// Whether the client left the replication to the default, which the leader then fills in.
    #[serde(default)]
    pub follows_default: bool,
}

/// The response to a [`GrowCall`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Grown {
    /// The total number of replicas of the new volumes.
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
    at_leader(cluster, peers, GROW, call, GROW_LIMIT, || grow(assigner, call)).await
}

/// Creates volumes. Fails unless this master is the leader.
pub(crate) async fn grow(assigner: &Assigner, call: &GrowCall) -> Result<Grown, Problem> {
    let GrowCall { key, location, volumes, follows_default } = call;
    let count = assigner.provisioner().grow_by(key, location, *volumes, *follows_default).await?;
    Ok(Grown { count })
}

/// Assigns fids locally if this master is the leader, and otherwise forwards the request to the
/// leader.
pub(crate) async fn assign_anywhere(
    cluster: &Cluster,
    assigner: &Assigner,
    calls: &AssignClient<'_>,
    request: &AssignRequest,
    avoid: &[VolumeId],
) -> Result<Assignment, Problem> {
    let there = |leader| {
        let call = AssignCall { request: Cow::Borrowed(request), avoid: Cow::Borrowed(avoid) };
        Box::pin(assign_at(cluster, calls, leader, call))
    };
    route_to_leader(cluster, || assigner.assign(request, avoid), there).await
}

async fn assign_at<'a>(
    cluster: &Cluster,
    calls: &AssignClient<'a>,
    leader: ServerAddress,
    call: AssignCall<'a>,
) -> Result<Assignment, Problem> {
    while_leading(cluster, &leader, calls.call(&leader.cluster(), &call, ASSIGN_LIMIT)).await
}

/// Serves an assignment that a follower has forwarded.
pub(crate) async fn assign_here(assigner: Arc<Assigner>, body: Bytes) -> Result<Bytes, Problem> {
    let assign =
        |AssignCall { request, avoid }| async move { assigner.assign(&request, &avoid).await };
    ASSIGN.respond(body, assign).await
}
