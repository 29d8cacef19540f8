//! `/col/delete` and `/collection/info`: delete or describe a whole collection.

use std::time::Duration;

use axum::extract::{Request, State};
use dulse_master_core::{
    cluster::forward::at_leader,
    http::{
        params::{Params, bad_request},
        render::Reply,
        state::HttpState,
        status::VERSION,
    },
};
use dulse_shared::{
    id::Collection,
    net::routes,
    wire::{ChangeCopies, CopiesChanged, Problem},
};
use serde_json::json;

use crate::commands::{dispatch, removal::check_deletable};

/// The timeout for the leader's response to a deletion, which takes one Raft command for every few
/// thousand volumes.
const LIMIT: Duration = Duration::from_secs(60);

fn named(params: &Params) -> Result<Collection, Problem> {
    let missing = || bad_request("missing required parameter: pass collection=NAME");
    params.collection()?.ok_or_else(missing)
}

/// Deletes a collection; its files stay in the trash for a day.
pub(super) async fn delete(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let collection = named(&params)?;
    check_deletable(&collection)?;
    let asked = ChangeCopies::DeleteCollection { collection, is_sure: true };
    let cluster = &state.cluster;
    let peers = &state.peers;
    let here = || dispatch::change(cluster, peers, &asked);
    let done: CopiesChanged =
        at_leader(cluster, peers, routes::CHANGE_REPLICAS, &asked, LIMIT, here).await?;
    params.reply(&done)
}

/// Reports a collection's size. Each file is counted once, but its bytes are counted once for each
/// replica.
pub(super) async fn info(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let collection = named(&params)?;
    let limit_bytes = state.cluster.layouts().volume_size_limit_bytes;
    let info = state.cluster.read(|replicated, topology| {
        let mut volumes = 0;
        let mut replicas = 0;
        let mut files = 0;
        let mut used_bytes = 0;
        for config in replicated.configs().filter(|config| config.collection == collection) {
            let reports: Vec<_> = topology.reports_of(config).map(|(_, report)| report).collect();
            volumes += 1;
            replicas += config.members.len() as u64;
            files += reports.iter().map(|report| report.live_needles).max().unwrap_or(0);
            used_bytes += reports.iter().map(|report| report.size_bytes).sum::<u64>();
            used_bytes += state.cluster.coding.survey().shard_bytes_of(config.id);
        }
        json!({
            "Version": VERSION,
            "Collection": collection,
            "TotalSize": replicas * limit_bytes,
            "FileCount": files,
            "UsedSize": used_bytes,
            "VolumeCount": volumes,
        })
    });
    params.reply(&info)
}
