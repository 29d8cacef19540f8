//! `dulse volume restore`: puts whole volumes of a backup into a running cluster.

use std::path::PathBuf;

use clap::Args;
use dulse_backup::{
    directory::{Generation, Manifest, VolumeEntry},
    rounds::{GenerationArgs, Kinship, await_served, kinship, require_inventory},
};
use dulse_catalog::Catalog;
use dulse_cli_roles::flags::S3DataArgs;
use dulse_client::Client;
use dulse_shared::{
    eprintln,
    id::VolumeId,
    process::Exit,
    shell::ShellCommand,
    wire::{RestoreTarget, RestoreVolume},
};

use super::upload::{request_for, send_volume};
use crate::{output::say, runtime::succeed_if};

/// Restore lost or deleted volumes from a backup.
///
/// Each returns to its state in the backup. A volume that still has a replica on a server is not
/// changed. For single files, use `dulse restore`.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume restore 3 --from /mnt/backup\n  \
    dulse volume restore 3 7 --from /mnt/backup --may-lose")]
pub struct RestoreVolumeArgs {
    /// Volume ids.
    #[arg(value_name = "ID", required = true, value_parser = parse_id)]
    volumes: Vec<VolumeId>,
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

fn parse_id(text: &str) -> Result<VolumeId, String> {
    if text.contains(',') {
        return Err("this is a fid: restore a single file with `dulse restore`".to_owned());
    }
    text.parse::<VolumeId>().map_err(|error| error.to_string())
}

impl RestoreVolumeArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let generation = self.generation.open(&self.from)?;
        let volumes = self.volumes.iter().map(|id| self.entry_of(&generation, *id));
        let volumes = volumes.collect::<Result<Vec<_>, _>>()?;
        let admin = &self.data.admin;
        let client = admin.cluster.connect()?;
        check_origin(&client, &*admin.catalog()?, &generation.manifest).await?;
        let mut is_complete = true;
        for volume in volumes {
            is_complete &= self.restore_volume(&client, &generation, volume).await?;
        }
        succeed_if(is_complete)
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
                    "volume {id} is not restored: {url} has a replica; see `{}`",
                    ShellCommand::new("dulse volume repair").arg(id.to_string())
                );
                return Ok(false);
            }
        };
        await_served(client, id).await?;
        say::log(&format!("volume {id} is restored on {url}"));
        if generation.manifest.failed_volumes.contains(&id) {
            eprintln!("volume {id} is older than the rest of the backup, or corrupt");
        }
        if volume.collection.is_s3() {
            say::log("run `dulse s3 check --quarantine` for objects that changed since the backup");
        }
        Ok(true)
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
