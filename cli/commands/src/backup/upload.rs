//! Uploads one volume of a backup generation to a running cluster.

use std::io;

use dulse_backup::{
    directory::{Generation, VolumeEntry, assign_volume, upload_files},
    rounds::{UploadFiles, open_volume},
};
use dulse_client::Client;
use dulse_shared::{
    eprintln,
    process::{Exit, damaged, failed},
    wire::{RestoreTarget, RestoreVolume, VolumeSpec, VolumeUpload},
};
use dulse_volume::format::Superblock;
use tokio::task::spawn_blocking;

pub(super) fn request_for(
    generation: &Generation,
    entry: &VolumeEntry,
) -> Result<RestoreVolume, Exit> {
    Ok(request_with(entry, &open_volume(generation, entry).map_err(damaged)?.superblock))
}

pub(super) fn request_with(entry: &VolumeEntry, superblock: &Superblock) -> RestoreVolume {
    let VolumeEntry { id, collection, placement, disk, files, .. } = entry.clone();
    let placement = placement.unwrap_or(superblock.placement);
    let volume = VolumeSpec { id, collection, placement, ttl: superblock.ttl, disk };
    RestoreVolume { volume, bytes: files.iter().map(|file| file.bytes).sum(), may_lose: false }
}

/// Uploads a volume unless a server already has it. Corrupt files are refused before the cluster
/// changes.
pub(super) async fn send_volume(
    client: &Client,
    generation: &Generation,
    volume: &VolumeEntry,
    request: &RestoreVolume,
) -> Result<RestoreTarget, Exit> {
    let files = verified_files(generation, volume).await.map_err(damaged)?;
    send_files(client, files, request).await
}

pub(super) async fn verified_files(
    generation: &Generation,
    volume: &VolumeEntry,
) -> io::Result<UploadFiles> {
    let files = generation.volume_files(volume)?;
    spawn_blocking(move || UploadFiles::verified(files)).await?
}

/// Uploads a volume's files unless a server already has the volume.
pub(super) async fn send_files(
    client: &Client,
    UploadFiles { files, digests }: UploadFiles,
    request: &RestoreVolume,
) -> Result<RestoreTarget, Exit> {
    let target = assign_volume(client, request).await.map_err(failed)?;
    if let RestoreTarget::Assigned { url, cluster_url, cluster, config } = target.clone() {
        let VolumeSpec { id, disk, .. } = &request.volume;
        if config.disk != *disk {
            let [recorded, taken] = [&disk.0, &config.disk.0];
            eprintln!("volume {id} is restored onto a disk of type {taken}, instead of {recorded}");
        }
        let upload = VolumeUpload { cluster, config, files: digests };
        upload_files(client, &cluster_url, &upload, files).await.map_err(|error| {
            Exit::Failed(format!(
                "cannot upload volume {} to {url}: {error}; repeat the command to resume",
                request.volume.id
            ))
        })?;
    }
    Ok(target)
}
