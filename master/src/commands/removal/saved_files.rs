//! The last step of a drain: its servers copy their saved files to those that stay.

use std::time::Duration;

use dulse_master_core::cluster::Cluster;
use dulse_master_raft::finding::named;
use dulse_shared::{
    id::ServerId,
    net::{peer::PeerClient, routes},
    wire::{
        VolumeConfig,
        undelete::{CopySavedFiles, SavedFilesCopied},
    },
};
use futures_util::future::join_all;

const CALL_LIMIT: Duration = Duration::from_secs(10);

pub(super) enum Copying {
    InProgress,
    /// The remark, if any, says what stays behind.
    Done {
        remark: Option<String>,
    },
}

/// Begins the copying on the drained `servers`, or asks whether it has ended.
pub(super) async fn copy_saved_files(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
) -> Copying {
    let (drained, request) = plan(cluster, servers);
    let asked =
        drained.iter().map(|it| peers.post(it, routes::COPY_SAVED_FILES, &request, CALL_LIMIT));
    let mut volumes = Vec::new();
    let mut failure = None;
    for response in join_all(asked).await {
        match response {
            Ok(SavedFilesCopied::InProgress) => return Copying::InProgress,
            Ok(SavedFilesCopied::Done { left_behind }) => volumes.extend(left_behind),
            Err(error) => {
                failure =
                    Some(format!("it may have deleted files that no other server has ({error})"))
            }
        }
    }
    volumes.sort_unstable();
    volumes.dedup();
    let left_behind = (!volumes.is_empty()).then(|| {
        format!(
            "no other server had space for its deleted files of {}, which may be undeleted only while it runs",
            named(volumes)
        )
    });
    Copying::Done { remark: failure.or(left_behind) }
}

/// The cluster addresses of those of `servers` that run, and their request.
fn plan(cluster: &Cluster, servers: &[ServerId]) -> (Vec<String>, CopySavedFiles) {
    cluster.read(|state, topology| {
        let drained = topology.alive().filter(|it| servers.contains(&it.id));
        let staying = Vec::from_iter(topology.alive().filter(|it| !state.leaving.contains(&it.id)));
        let positions = |config: &VolumeConfig| {
            let members = config.members.iter();
            members
                .filter_map(|member| staying.iter().position(|it| it.id == member.server))
                .collect()
        };
        let request = CopySavedFiles {
            servers: staying.iter().map(|it| it.cluster_url.clone()).collect(),
            members: state.configs().map(|config| (config.id, positions(config))).collect(),
        };
        (drained.map(|it| it.cluster_url.clone()).collect(), request)
    })
}
