//! Combines a follower's concurrent assignments of single fids into one request to the leader.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    id::{Cookie, Fid, NeedleKey},
    net::{
        batcher::{Batcher, Limits},
        peer::PeerClient,
        tasks::Tasks,
    },
    wire::{Code, Problem},
};
use futures_util::future::join_all;

use super::{AssignRequest, Assigner, Assignment, forward::assign_anywhere};
use crate::cluster::Cluster;

/// The fids of one request are in one volume, so a batch is no larger than a turn's share of a busy disk.
const LIMITS: Limits =
    Limits { queued: 32 << 10, batch_weight: 64, in_flight: 32, patience: Duration::ZERO };

type Assigned = Result<Assignment, Problem>;

pub struct Combiner {
    cluster: Arc<Cluster>,
    requests: Batcher<AssignRequest, Assigned>,
}

impl Combiner {
    pub fn new(
        cluster: Arc<Cluster>,
        assigner: Arc<Assigner>,
        peers: PeerClient,
        tasks: &Tasks,
    ) -> Self {
        let link = Arc::new((cluster.clone(), assigner, peers));
        let requests = Batcher::new(LIMITS, tasks, move |requests: Vec<AssignRequest>| {
            let link = link.clone();
            async move {
                let (cluster, assigner, peers) = &*link;
                let runs = requests.chunk_by(differ_only_in_size).map(|run| async move {
                    let assigned = assign_anywhere(cluster, assigner, peers, &sum(run), &[]).await;
                    (0..run.len() as u64).map(move |position| part(&assigned, position))
                });
                let runs: Vec<_> = runs.collect();
                join_all(runs).await.into_iter().flatten().collect()
            }
        });
        Self { cluster, requests }
    }

    /// Whether `request` may be combined. One that might wait for new volumes would delay the others.
    pub(crate) fn accepts(&self, request: &AssignRequest) -> bool {
        let has_volumes = || {
            let layouts = self.cluster.layouts();
            let layout = layouts.layouts.get(&request.key);
            layout.is_some_and(|layout| layout.writable.counts(&request.location).volumes > 0)
        };
        request.count == 1 && !self.cluster.log.is_elected() && has_volumes()
    }

    pub async fn assign(&self, request: &AssignRequest) -> Assigned {
        self.requests.call(request.clone(), 1).await.map_err(|error| {
            Problem::new(Code::Overloaded, format!("cannot assign a fid: {error}; try again"))
        })?
    }
}

fn differ_only_in_size(one: &AssignRequest, other: &AssignRequest) -> bool {
    AssignRequest { data_bytes: other.data_bytes, ..one.clone() } == *other
}

/// One request for all of `run`, which is not empty.
fn sum(run: &[AssignRequest]) -> AssignRequest {
    let count = run.len() as u64;
    let data_bytes = run.iter().map(|request| request.data_bytes).sum::<u64>() / count;
    AssignRequest { count, data_bytes, ..run[0].clone() }
}

/// Each fid gets its own cookie, or one client could guess the fids of the others.
fn part(assigned: &Assigned, position: u64) -> Assigned {
    let Assignment { fid, count, place } = assigned.clone()?;
    let key = fid.key.as_u64().checked_add(position).and_then(NeedleKey::new);
    let key = key.filter(|_| position < count).ok_or_else(|| {
        Problem::new(Code::Internal, "the leader assigned fewer fids than were requested")
    })?;
    Ok(Assignment { fid: Fid { key, cookie: Cookie::random(), ..fid }, count: 1, place })
}
