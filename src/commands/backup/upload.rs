//! Uploads one volume of a backup generation to a running cluster.

use dulse_backup_directory::{Generation, upload_files};
use dulse_backup_rounds::open_volume;
use dulse_client::{
    Client,
    backup::{VolumeEntry, assign_volume},
};
use dulse_process::{Exit, damaged, failed};
use dulse_shared::wire::{RestoreTarget, RestoreVolume, VolumeSpec, VolumeUpload};
use tokio::task::spawn_blocking;

pub(super) fn request_for(
    generation: &Generation,
    entry: &VolumeEntry,
) -> Result<RestoreVolume, Exit> {
    let superblock = open_volume(generation, entry).map_err(damaged)?.superblock;
    let VolumeEntry { id, collection, placement, disk, files, .. } = entry.clone();
    let placement = placement.unwrap_or(superblock.placement);
    let volume = VolumeSpec { id, collection, placement, ttl: superblock.ttl, disk };
    Ok(RestoreVolume { volume, bytes: files.iter().map(|file| file.bytes).sum(), may_lose: false })
}

/// Uploads a volume unless a server already has it. Corrupt files are refused before the cluster
/// changes.
pub(super) async fn send_volume(
    client: &Client,
    generation: &Generation,
    volume: &VolumeEntry,
    request: &RestoreVolume,
) -> Result<RestoreTarget, Exit> {
    let files = generation.volume_files(volume).map_err(damaged)?;
    let [dat, idx, vif] = files.clone();
    let verify = move || std::io::Result::Ok([dat.verify()?, idx.verify()?, vif.verify()?]);
    let digests = spawn_blocking(verify).await.map_err(failed)?.map_err(damaged)?;
    let target = assign_volume(client, request).await.map_err(failed)?;
    if let RestoreTarget::Assigned { url, cluster_url, cluster, config } = target.clone() {
        let upload = VolumeUpload { cluster, config, files: digests };
        upload_files(client, &cluster_url, &upload, files).await.map_err(|error| {
            Exit::Failed(format!(
                "cannot upload volume {} to {url}: {error}; repeat the command to resume",
                volume.id
            ))
        })?;
    }
    Ok(target)
}
