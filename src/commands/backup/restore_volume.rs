//! `dulse volume restore`: puts whole volumes or single files of a backup into a running cluster.

use std::{path::PathBuf, sync::Arc};

use clap::Args;
use dulse_backup_directory::Generation;
use dulse_backup_rounds::{GenerationArgs, Kinship, await_served, kinship, require_inventory};
use dulse_backup_server::{FidRestore, Restored};
use dulse_catalog::Catalog;
use dulse_client::{
    Client,
    backup::{Manifest, VolumeEntry},
    command::Outcome,
};
use dulse_process::Exit;
use dulse_shared::{
    id::{Fid, VolumeId},
    wire::{RestoreTarget, RestoreVolume},
};

use super::upload::{request_for, send_volume};
use crate::flags::{S3DataArgs, parse_fid};

/// Restore lost or deleted volumes from a backup.
///
/// Each returns to its state in the backup. A volume that still has a replica on a server is not
/// changed. For single files, use `dulse restore`.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume restore 3 --from /mnt/backup\n  \
    dulse volume restore 3 7 --from /mnt/backup --may-lose")]
pub(crate) struct RestoreVolumeArgs {
    /// Volume ids.
    // Fids are accepted too, as in earlier releases.
    #[arg(value_name = "ID", required = true, value_parser = parse_target)]
    targets: Vec<Target>,
    /// The backup directory.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    #[command(flatten)]
    generation: GenerationArgs,
    /// Accept the loss of writes since the backup: discard a volume's replicas on unreachable
    /// servers.
    #[arg(long)]
    may_lose: bool,
    #[command(flatten)]
    data: S3DataArgs,
}

#[derive(Clone, Copy, Debug)]
enum Target {
    Volume(VolumeId),
    File(Fid),
}

fn parse_target(text: &str) -> Result<Target, String> {
    if text.contains(',') {
        return parse_fid(text).map(Target::File);
    }
    text.parse::<VolumeId>().map(Target::Volume).map_err(|error| error.to_string())
}

impl RestoreVolumeArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        let generation = self.generation.open(&self.from)?;
        let mut volumes = Vec::new();
        let mut fids = Vec::new();
        for target in &self.targets {
            match *target {
                Target::File(fid) => fids.push(fid),
                Target::Volume(id) => volumes.push(self.entry_of(&generation, id)?),
            }
        }
        let admin = &self.data.admin;
        let client = admin.cluster.connect()?;
        check_origin(&client, &*admin.catalog()?, &generation.manifest).await?;
        // Volumes first, because a file may be in one of them.
        let mut is_complete = true;
        for volume in volumes {
            is_complete &= self.restore_volume(&client, &generation, volume).await?;
        }
        if !fids.is_empty() {
            is_complete &= self.restore_files(client, generation, &fids).await?;
        }
        Ok(if is_complete { Outcome::Done } else { Outcome::Partial })
    }

    fn entry_of<'a>(
        &self,
        generation: &'a Generation,
        id: VolumeId,
    ) -> Result<&'a VolumeEntry, Exit> {
        generation.manifest.volume(id).ok_or_else(|| {
            Exit::Failed(format!("the backup {} has no volume {id}", self.from.display()))
        })
    }

    /// Restores one volume from the backup. Returns false if a server still has a replica of it,
    /// which is left unchanged.
    async fn restore_volume(
        &self,
        client: &Client,
        generation: &Generation,
        volume: &VolumeEntry,
    ) -> Result<bool, Exit> {
        let id = volume.id;
        let request = RestoreVolume { may_lose: self.may_lose, ..request_for(generation, volume)? };
        let url = match send_volume(client, generation, volume, &request).await? {
            RestoreTarget::Assigned { url, .. } => url,
            RestoreTarget::Present { url } => {
                eprintln!(
                    "volume {id} is not restored: {url} has a replica; see `dulse volume repair {id}`"
                );
                return Ok(false);
            }
        };
        await_served(client, id).await?;
        println!("volume {id} is restored on {url}");
        if generation.manifest.failed_volumes.contains(&id) {
            eprintln!("volume {id} is older than the rest of the backup, or corrupt");
        }
        if volume.collection.is_s3() {
            println!("run `dulse s3 check --quarantine` for objects that changed since the backup");
        }
        Ok(true)
    }

    /// Restores single files by fid, and returns whether all of them now match the backup.
    async fn restore_files(
        &self,
        client: Client,
        generation: Arc<Generation>,
        fids: &[Fid],
    ) -> Result<bool, Exit> {
        let files = FidRestore::new(generation, client, self.data.tokens.keys()?, self.may_lose);
        let mut is_complete = true;
        for fid in fids {
            match files.restore(*fid).await {
                Ok(Restored::Unchanged) => println!("{fid} already has the backup's content"),
                Ok(Restored::Written { ttl, .. }) if ttl.is_none() => println!("{fid} is restored"),
                Ok(Restored::Written { ttl, .. }) => {
                    println!("{fid} is restored, and its TTL of {ttl} starts again");
                }
                Err(cause) => {
                    eprintln!("{fid} is not restored: {cause}");
                    is_complete = false;
                }
            }
        }
        Ok(is_complete)
    }
}

/// Fails unless the backup is of this cluster, or this cluster was restored from it. In another
/// cluster, the same ids name other volumes.
async fn check_origin(
    client: &Client,
    catalog: &dyn Catalog,
    backup: &Manifest,
) -> Result<(), Exit> {
    let own = require_inventory(client).await?.cluster.to_string();
    let origin = &backup.cluster;
    let cause = match kinship(&own, catalog, backup).await? {
        Kinship::Own => return Ok(()),
        Kinship::LaterThanRestore => {
            "this cluster was restored from an earlier generation: pass that one with --at. A later \
             file returns by `dulse restore FID` if its volume is here. Otherwise, download it from \
             `dulse backup serve`"
                .to_owned()
        }
        Kinship::Unrelated => format!("the backup belongs to another cluster: {origin}, not {own}"),
    };
    Err(Exit::Failed(format!("cannot restore: {cause}")))
}
