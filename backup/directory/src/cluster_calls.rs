//! The calls that backup and restore make to the leader and to volume servers.

use std::{collections::BTreeMap, time::Duration};

use dulse_client_core::{
    admin::cluster_health::ClusterHealth, error::ClientError, files::client::Client,
};
use dulse_protocol::status::BackupReport;
use dulse_shared::{
    id::VolumeId,
    net::peer::PeerError,
    wire::{
        ClusterIntent, HeldVolumes, Inventory, NextIds, RestoreTarget, RestoreVolume,
        RestoredSetting, VolumeSpec, mirror::MirrorReport, route,
    },
};

/// The timeout of one call, in which the leader commits a command, or a volume server reads a file
/// for each of its volumes.
const CALL_LIMIT: Duration = Duration::from_secs(60);

/// Fetches the cluster's settings and volumes. Returns `None` if the leader's version is too old to
/// report them.
pub async fn inventory(client: &Client) -> Result<Option<Inventory>, ClientError> {
    match client.post_to_the_leader(route::INVENTORY, &(), CALL_LIMIT).await {
        Err(ClientError::Peer(PeerError::Refused { status: 404, .. })) => Ok(None),
        response => response.map(Some),
    }
}

/// Fetches the operator decisions that a restore must reproduce. `retained` lists the volumes that
/// only the backup still has.
pub(crate) async fn intent(
    client: &Client,
    retained: Vec<VolumeId>,
) -> Result<ClusterIntent, ClientError> {
    client.post_to_the_leader(route::INTENT, &retained, CALL_LIMIT).await
}

/// Commits a backup's settings as the cluster's desired state. The call is idempotent.
pub async fn restore_settings(
    client: &Client,
    settings: &[RestoredSetting],
) -> Result<(), ClientError> {
    for batch in settings.chunks(RestoredSetting::MAX_PER_REQUEST) {
        let () = client.post_to_the_leader(route::RESTORE_SETTINGS, &batch, CALL_LIMIT).await?;
    }
    Ok(())
}

/// Lists volumes by asking each reachable server, for a leader that has no inventory. Also returns
/// how many of the cluster's volumes were not found.
pub(crate) async fn volumes_of_servers(
    client: &Client,
    health: &ClusterHealth,
) -> (Vec<VolumeSpec>, usize) {
    let mut volumes = BTreeMap::new();
    for server in health.servers.iter().filter(|server| server.is_alive()) {
        match client
            .peers()
            .fetch::<HeldVolumes>(&server.cluster_url, route::VOLUMES, CALL_LIMIT)
            .await
        {
            Ok(held) => {
                volumes.extend(held.volumes.iter().map(|config| (config.id, config.into())))
            }
            Err(error) => eprintln!("{error}"),
        }
    }
    let created = health.volumes.iter().filter(|(state, _)| *state != "creating");
    let unlisted = created.map(|(_, count)| count).sum::<usize>().saturating_sub(volumes.len());
    (volumes.into_values().collect(), unlisted)
}

/// Prevents the cluster from assigning volume ids and needle keys below `ids`.
pub async fn reserve_ids(client: &Client, ids: NextIds) -> Result<(), ClientError> {
    client.post_to_the_leader(route::RESERVE_IDS, &ids, CALL_LIMIT).await
}

/// Updates a mirror's entry in the cluster's status.
pub async fn report_mirror(client: &Client, report: &MirrorReport) -> Result<(), ClientError> {
    client.post_to_the_leader(route::MIRROR, report, CALL_LIMIT).await
}

/// Records in the cluster's status that a complete backup, which took this long, has just been published.
///
/// The commands no longer call it, but a release has exported it.
pub async fn record_backup(client: &Client, took: Duration) -> Result<(), ClientError> {
    let report = BackupReport { round_ms: took.as_millis() as u64, ..BackupReport::default() };
    match client.post_to_the_leader(BackupReport::ROUTE, &report, CALL_LIMIT).await {
        // An older leader lacks this route, because its status shows no backups.
        Err(ClientError::Peer(PeerError::Refused { status: 404, .. })) => Ok(()),
        response => response,
    }
}

/// Asks the leader to choose a server for a volume that is being restored, unless a server already
/// has a replica.
pub async fn assign_volume(
    client: &Client,
    request: &RestoreVolume,
) -> Result<RestoreTarget, ClientError> {
    client.post_to_the_leader(route::RESTORE_VOLUME, request, CALL_LIMIT).await
}
