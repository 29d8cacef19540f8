//! The calls that backup and restore make to the leader and to volume servers.

use std::time::Duration;

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    id::VolumeId,
    net::routes,
    wire::{
        ClusterIntent, NextIds, RestoreTarget, RestoreVolume, RestoredSetting,
        status::DestinationReport,
    },
};

/// The timeout of one call, in which the leader commits a command, or a volume server reads a file
/// for each of its volumes.
const CALL_LIMIT: Duration = Duration::from_secs(60);

/// Fetches the operator decisions that a restore must reproduce. `retained` lists the volumes that
/// only the backup still has.
pub(crate) async fn intent(
    client: &Client,
    retained: Vec<VolumeId>,
) -> Result<ClusterIntent, ClientError> {
    client.post_to_the_leader(routes::INTENT, &retained, CALL_LIMIT).await
}

/// Commits a backup's settings as the cluster's desired state. The call is idempotent.
pub async fn restore_settings(
    client: &Client,
    settings: &[RestoredSetting],
) -> Result<(), ClientError> {
    for batch in settings.chunks(RestoredSetting::MAX_PER_REQUEST) {
        client.post_to_the_leader(routes::RESTORE_SETTINGS, &batch.to_vec(), CALL_LIMIT).await?;
    }
    Ok(())
}

/// Prevents the cluster from assigning volume ids and needle keys below `ids`.
pub async fn reserve_ids(client: &Client, ids: NextIds) -> Result<(), ClientError> {
    client.post_to_the_leader(routes::RESERVE_IDS, &ids, CALL_LIMIT).await
}

/// Updates a mirror's entry in the cluster's status.
pub async fn report_mirror(client: &Client, report: &DestinationReport) -> Result<(), ClientError> {
    client.post_to_the_leader(routes::MIRROR, report, CALL_LIMIT).await
}

/// Asks the leader to choose a server for a volume that is being restored, unless a server already
/// has a replica.
pub async fn assign_volume(
    client: &Client,
    request: &RestoreVolume,
) -> Result<RestoreTarget, ClientError> {
    client.post_to_the_leader(routes::RESTORE_VOLUME, request, CALL_LIMIT).await
}
