//! `dulse volume restore`, and sending one volume of a backup to a running cluster.

use std::path::{Path, PathBuf};

use clap::Args;
use dulse_backup_rounds::{await_served, descends_from, open_files, require_inventory};
use dulse_catalog::Catalog;
use dulse_client::{
    Client,
    backup::{Manifest, VolumeEntry, assign_volume, upload_volume},
    command::Outcome,
};
use dulse_process::{Exit, damaged, failed};
use dulse_shared::{
    id::VolumeId,
    wire::{RestoreTarget, RestoreVolume, VolumeSpec, VolumeUpload},
};
use tokio::task::spawn_blocking;

use super::verify::open_backup;
use crate::flags::S3AdminArgs;

/// Put lost or deleted volumes back from a backup, as they were then.
///
/// A volume of which a server still has a replica is left alone.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume restore 3 --from /mnt/backup\n  \
    dulse volume restore 3 7 --from /mnt/backup --may-lose")]
pub(crate) struct RestoreVolumeArgs {
    /// The volumes.
    #[arg(value_name = "ID", required = true)]
    volumes: Vec<VolumeId>,
    /// The backup directory.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Discard replicas on unreachable servers; writes to them since the backup are lost.
    #[arg(long)]
    may_lose: bool,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl RestoreVolumeArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        let (dir, manifest) = open_backup(&self.from)?;
        let absent =
            |id| Exit::Failed(format!("the backup {} has no volume {id}", dir.path().display()));
        let volumes = self.volumes.iter().map(|id| manifest.volume(*id).ok_or_else(|| absent(id)));
        let volumes = volumes.collect::<Result<Vec<_>, _>>()?;
        let client = self.admin.cluster.connect()?;
        check_origin(&client, &*self.admin.catalog()?, &manifest).await?;
        let mut outcome = Outcome::Done;
        for volume in volumes {
            let id = volume.id;
            let request =
                RestoreVolume { may_lose: self.may_lose, ..request_for(volume, dir.path())? };
            match send_volume(&client, volume, dir.path(), &request).await? {
                RestoreTarget::Present { url } => {
                    eprintln!(
                        "volume {id} is not restored: {url} has a replica; see `dulse volume repair {id}`"
                    );
                    outcome = Outcome::Partial;
                }
                RestoreTarget::Assigned { url, .. } => {
                    await_served(&client, id).await?;
                    println!("volume {id} is restored on {url}");
                    if manifest.failed_volumes.contains(&id) {
                        eprintln!("volume {id} is older than the rest of the backup, or corrupt");
                    }
                    if volume.collection.is_s3() {
                        println!(
                            "run `dulse s3 check --quarantine` for objects that changed since the backup"
                        );
                    }
                }
            }
        }
        Ok(outcome)
    }
}

/// In another cluster, the same ids name other volumes.
async fn check_origin(
    client: &Client,
    catalog: &dyn Catalog,
    backup: &Manifest,
) -> Result<(), Exit> {
    let own = require_inventory(client).await?.cluster.to_string();
    let origin = &backup.cluster;
    if own == *origin || descends_from(catalog, backup).await? {
        return Ok(());
    }
    Err(Exit::Failed(format!(
        "cannot restore the volume: the backup belongs to another cluster: {origin}, not {own}"
    )))
}

pub(super) fn request_for(entry: &VolumeEntry, dir: &Path) -> Result<RestoreVolume, Exit> {
    let superblock = open_files(entry, dir).map_err(damaged)?.superblock;
    let VolumeEntry { id, collection, placement, disk, files, .. } = entry.clone();
    let placement = placement.unwrap_or(superblock.placement);
    let volume = VolumeSpec { id, collection, placement, ttl: superblock.ttl, disk };
    Ok(RestoreVolume { volume, bytes: files.iter().map(|file| file.bytes).sum(), may_lose: false })
}

/// Uploads a volume unless a server has it. Damaged files are refused before the cluster changes.
pub(super) async fn send_volume(
    client: &Client,
    volume: &VolumeEntry,
    dir: &Path,
    request: &RestoreVolume,
) -> Result<RestoreTarget, Exit> {
    let (entry, path) = (volume.clone(), dir.to_owned());
    let files =
        spawn_blocking(move || entry.verify(&path)).await.map_err(failed)?.map_err(damaged)?;
    let target = assign_volume(client, request).await.map_err(failed)?;
    if let RestoreTarget::Assigned { url, cluster_url, cluster, config } = target.clone() {
        let upload = VolumeUpload { cluster, config, files };
        upload_volume(client, &cluster_url, &upload, volume.paths(dir)).await.map_err(|error| {
            Exit::Failed(format!(
                "cannot upload volume {} to {url}: {error}; repeat the command to resume",
                volume.id
            ))
        })?;
    }
    Ok(target)
}
