//! `dulse backup restore-cluster`: claim an empty cluster → settings → volumes → catalog → quarantine.
//!
//! Every step can be repeated, so an interrupted restore resumes when it is run again.

use std::{io, path::PathBuf, sync::Arc};

use clap::Args;
use dulse_backup::{
    directory::{Generation, VolumeEntry},
    rounds::{
        Contents, EnabledRules, GenerationArgs, ImportState, Restore, Salvaged, UploadFiles,
        await_served, open_volume,
    },
};
use dulse_cli_roles::{
    admin::quarantine_orphans,
    command_log::announced,
    flags::{S3DataArgs, parse_replication},
};
use dulse_client::Client;
use dulse_shared::{
    eprintln,
    id::ReplicaPlacement,
    process::{Exit, failed},
    wire::RestoreVolume,
};
use tokio::task::spawn_blocking;

use super::upload::{request_with, send_files, verified_files};
use crate::{output::say, runtime::succeed_if};

/// Restore a backup into a new, empty cluster.
///
/// This restores the volumes, the S3 catalog and the access keys. The backup's access keys replace
/// those of the cluster. With --at, lifecycle rules come back disabled. If it is interrupted, run
/// it again.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse backup restore-cluster /mnt/backup\n  \
    dulse backup restore-cluster /mnt/backup --at 2026-12-31\n  \
    dulse backup restore-cluster /mnt/backup --replication 000")]
pub struct RestoreArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    generation: GenerationArgs,
    /// Replication of all restored volumes, such as 000 on one server [default: as in the backup].
    #[arg(long, value_name = "XYZ", value_parser = parse_replication)]
    replication: Option<ReplicaPlacement>,
    /// Restore everything that is intact in a damaged backup, and name what is lost.
    #[arg(long)]
    may_lose: bool,
    #[command(flatten)]
    data: S3DataArgs,
}

impl RestoreArgs {
    pub(crate) async fn run(&self) -> Result<(), Exit> {
        let generation = self.generation.open(&self.dir)?;
        let contents = self.contents(&generation)?;
        let mut gaps = contents.gaps();
        let deleted = contents.deleted_note();
        let rules = contents.lifecycle_rules()?;
        let admin = &self.data.admin;
        let mut restore = Restore::new(admin.cluster.connect()?, admin.catalog()?, contents);
        restore.disables_lifecycle = self.generation.is_given();
        if restore.import().state().await? == ImportState::Finished {
            let message = "nothing was restored: this cluster was already restored from this backup. To \
                           return to it, restore into a new cluster; for a lost volume, use `dulse volume \
                           restore`; if the restore was interrupted, run `dulse s3 check --quarantine`";
            return Err(Exit::Failed(message.to_owned()));
        }
        let uploads = self.uploads(&restore, &generation, &mut gaps).await?;
        let ids: Vec<_> = uploads.iter().map(|upload| upload.volume.id).collect();
        restore.begin().await?;
        if !restore.disables_lifecycle {
            for rules in &rules {
                say::log(&format!(
                    "{rules} will be enabled again; if they are the mistake, restore with `--at {}`",
                    generation.number
                ));
            }
        }
        for upload in uploads {
            upload.send(&restore.client, &generation).await?;
        }
        for id in &ids {
            await_served(&restore.client, *id).await?;
        }
        let own_keys = announced("restore a backup", restore.import().complete()).await?;
        if own_keys > 0 {
            say::log(&format!(
                "the backup's access keys have replaced the {own_keys} that this cluster had: run `dulse s3 env` again"
            ));
        }
        if restore.manifest.catalog.is_some() {
            let orphans = quarantine_orphans(&self.data).await?;
            if orphans > 0 {
                say::log(&format!(
                    "{orphans} needles that the catalog does not reference were quarantined"
                ));
            }
        }
        say::log(&format!("{} is restored, with {} volumes", self.dir.display(), ids.len()));
        if let Some(note) = deleted {
            say::log(&format!("{note}: `dulse volume restore ID --from DIR` brings one back"));
        }
        if restore.disables_lifecycle {
            report_disabled(&rules, &restore).await?;
        }
        gaps.iter().for_each(|gap| eprintln!("{gap}"));
        succeed_if(gaps.is_empty())
    }

    /// Opens what the generation has to restore. Without `--may-lose`, refuses any damage that is
    /// known or quick to find.
    fn contents(&self, generation: &Generation) -> Result<Contents, Exit> {
        let catalog = match generation.catalog() {
            Ok(catalog) => catalog,
            Err(error) if self.may_lose && is_damage(&error) => {
                eprintln!("the S3 catalog is left out: {error}");
                None
            }
            Err(error) => return Err(Exit::Failed(format!("the backup is damaged: {error}"))),
        };
        let mut contents = Contents::with_catalog(generation, catalog);
        if !self.may_lose {
            contents.check_lengths(generation).map_err(refusal)?;
            contents.check_known_damage(generation).map_err(refusal)?;
        }
        if self.replication.is_some() {
            contents.forget_replication();
        }
        Ok(contents)
    }

    /// Prepares the upload of each volume, and adds to `gaps` what damage costs. Fails if the
    /// cluster has too few servers for a volume's replicas.
    async fn uploads(
        &self,
        restore: &Restore,
        generation: &Arc<Generation>,
        gaps: &mut Vec<String>,
    ) -> Result<Vec<Upload>, Exit> {
        let servers = restore.client.health().await.map_err(failed)?.alive();
        let mut uploads = Vec::new();
        for volume in &restore.manifest.volumes {
            let prepared = if self.may_lose {
                Upload::of_intact_parts(generation, volume, gaps).await?
            } else {
                Some(Upload::of_whole(generation, volume)?)
            };
            let Some(mut upload) = prepared else { continue };
            let placement = self.replication.unwrap_or(upload.request.volume.placement);
            upload.request.volume.placement = placement;
            if placement.copies() > servers {
                return Err(Exit::Failed(format!(
                    "volume {} needs {} volume servers for replication {placement}, and {servers} are \
                     up: add servers, or pass --replication",
                    volume.id,
                    placement.copies()
                )));
            }
            uploads.push(upload);
        }
        Ok(uploads)
    }
}

/// One volume that a restore sends to the cluster.
struct Upload {
    volume: VolumeEntry,
    request: RestoreVolume,
    /// The files to send. `None` if they are verified only just before they are sent.
    files: Option<UploadFiles>,
}

impl Upload {
    fn of_whole(generation: &Generation, volume: &VolumeEntry) -> Result<Self, Exit> {
        let superblock = open_volume(generation, volume).map_err(refusal)?.superblock;
        Ok(Self { volume: volume.clone(), request: request_with(volume, &superblock), files: None })
    }

    /// Reads a volume that may be damaged, and adds its losses to `gaps`. `None` if nothing of it
    /// can be restored.
    async fn of_intact_parts(
        generation: &Arc<Generation>,
        volume: &VolumeEntry,
        gaps: &mut Vec<String>,
    ) -> Result<Option<Self>, Exit> {
        let id = volume.id;
        let generation = generation.clone();
        let entry = volume.clone();
        match spawn_blocking(move || Salvaged::read(&generation, &entry)).await.map_err(failed)? {
            Ok(Salvaged { upload, superblock, losses }) => {
                gaps.extend(losses.iter().map(|loss| format!("volume {id}: {loss}")));
                if volume.collection.is_s3() && !losses.is_empty() {
                    gaps.push(format!("volume {id} is S3's: `dulse s3 check` names lost objects"));
                }
                let request = request_with(volume, &superblock);
                Ok(Some(Self { volume: volume.clone(), request, files: Some(upload) }))
            }
            Err(error) if is_damage(&error) => {
                gaps.push(format!("volume {id} is not restored: {error}"));
                Ok(None)
            }
            Err(error) => Err(failed(error)),
        }
    }

    async fn send(self, client: &Client, generation: &Generation) -> Result<(), Exit> {
        let files = match self.files {
            Some(files) => files,
            None => verified_files(generation, &self.volume).await.map_err(refusal)?,
        };
        send_files(client, files, &self.request).await.map(drop)
    }
}

/// Whether an error shows damage. A file that this user may not read can be intact.
fn is_damage(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::PermissionDenied
}

fn refusal(error: io::Error) -> Exit {
    Exit::Failed(format!(
        "the backup is damaged: {error}. Replace that file from another copy and repeat the command, \
         or add --may-lose to restore everything that is intact"
    ))
}

/// Prints whether each bucket's lifecycle rules are now disabled. It checks the catalog, because an
/// interrupted run without `--at` may have restored them enabled.
async fn report_disabled(all_rules: &[EnabledRules], restore: &Restore) -> Result<(), Exit> {
    for rules in all_rules {
        if rules.are_enabled_in(restore.import().catalog).await? {
            say::log(&format!(
                "{rules} are enabled, because an earlier run had restored them: review them now"
            ));
        } else {
            say::log(&format!(
                "{rules} were disabled: review them, and enable those that are right"
            ));
        }
    }
    Ok(())
}
