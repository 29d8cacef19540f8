//! `dulse cluster restore`: claim an empty cluster → settings → volumes → catalog → quarantine.
//!
//! Every step can be repeated, so an interrupted restore resumes when it is run again.

use std::path::PathBuf;

use clap::Args;
use dulse_backup_directory::Generation;
use dulse_backup_rounds::{
    Contents, EnabledRules, GenerationArgs, ImportState, Restore, await_served,
};
use dulse_client::command::Outcome;
use dulse_process::{Exit, damaged, failed};
use dulse_shared::{id::ReplicaPlacement, wire::RestoreVolume};

use super::upload::{request_for, send_volume};
use crate::{
    admin::quarantine_orphans,
    command_log::announced,
    flags::{S3DataArgs, parse_replication},
};

/// Restore a backup into a new, empty cluster.
///
/// This restores the volumes, the S3 catalog and the access keys. The backup's access keys replace
/// those of the cluster. With --at, lifecycle rules come back disabled. If it is interrupted, run
/// it again.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster restore /mnt/backup\n  \
    dulse cluster restore /mnt/backup --at 2026-12-31\n  \
    dulse cluster restore /mnt/backup --replication 000")]
pub(crate) struct RestoreArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    generation: GenerationArgs,
    /// Replication of all restored volumes, such as 000 on one server [default: as in the backup].
    #[arg(long, value_name = "XYZ", value_parser = parse_replication)]
    replication: Option<ReplicaPlacement>,
    #[command(flatten)]
    data: S3DataArgs,
}

impl RestoreArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        let generation = self.generation.open(&self.dir)?;
        let mut contents = Contents::of(&generation).map_err(damaged)?;
        contents.check_files(&generation).map_err(damaged)?;
        contents.check_known_damage(&generation).map_err(damaged)?;
        let gaps = contents.gaps();
        let deleted = contents.deleted_note();
        let rules = contents.lifecycle_rules()?;
        if self.replication.is_some() {
            contents.forget_replication();
        }
        let admin = &self.data.admin;
        let mut restore = Restore::new(admin.cluster.connect()?, admin.catalog()?, contents);
        restore.disables_lifecycle = self.generation.is_given();
        if restore.import().state().await? == ImportState::Finished {
            let message = "nothing was restored: this cluster was already restored from this backup. To \
                           return to it, restore into a new cluster; for a lost volume, use `dulse volume \
                           restore`; if the restore was interrupted, run `dulse s3 check --quarantine`";
            return Err(Exit::Failed(message.to_owned()));
        }
        let requests = self.requests(&restore, &generation).await?;
        restore.begin().await?;
        if !restore.disables_lifecycle {
            for rules in &rules {
                println!(
                    "{rules} will be enabled again; if they are the mistake, restore with `--at {}`",
                    generation.number
                );
            }
        }
        for (volume, request) in restore.manifest.volumes.iter().zip(&requests) {
            send_volume(&restore.client, &generation, volume, request).await?;
        }
        for request in &requests {
            await_served(&restore.client, request.volume.id).await?;
        }
        let own_keys = announced("restore a backup", restore.import().complete()).await?;
        if own_keys > 0 {
            println!(
                "restored the backup's access keys, and removed the {own_keys} that this cluster had: see `dulse s3 key list`"
            );
        }
        if restore.manifest.catalog.is_some() {
            let orphans = quarantine_orphans(&self.data).await?;
            if orphans > 0 {
                println!("{orphans} needles that the catalog does not reference were quarantined");
            }
        }
        println!(
            "{} is restored, with {} volumes",
            self.dir.display(),
            restore.manifest.volumes.len()
        );
        if let Some(note) = deleted {
            println!("{note}: `dulse volume restore ID --from DIR` brings one back");
        }
        if restore.disables_lifecycle {
            report_disabled(&rules, &restore).await?;
        }
        gaps.iter().for_each(|gap| eprintln!("{gap}"));
        Ok(if gaps.is_empty() { Outcome::Done } else { Outcome::Partial })
    }

    /// Builds a restore request for each volume. Fails if the cluster has too few servers for a
    /// volume's replicas.
    async fn requests(
        &self,
        restore: &Restore,
        generation: &Generation,
    ) -> Result<Vec<RestoreVolume>, Exit> {
        let servers = restore.client.health().await.map_err(failed)?.alive();
        let requests = restore.manifest.volumes.iter().map(|volume| {
            let mut request = request_for(generation, volume)?;
            let placement = self.replication.unwrap_or(request.volume.placement);
            request.volume.placement = placement;
            if placement.copies() > servers {
                return Err(Exit::Failed(format!(
                    "volume {} needs {} volume servers for replication {placement}, and {servers} are \
                     up: add servers, or pass --replication",
                    volume.id,
                    placement.copies()
                )));
            }
            Ok(request)
        });
        requests.collect()
    }
}

/// Prints whether each bucket's lifecycle rules are now disabled. It checks the catalog, because an
/// interrupted run without `--at` may have restored them enabled.
async fn report_disabled(all_rules: &[EnabledRules], restore: &Restore) -> Result<(), Exit> {
    for rules in all_rules {
        if rules.are_enabled_in(restore.import().catalog).await? {
            println!(
                "{rules} are enabled, because an earlier run had restored them: review them now"
            );
        } else {
            println!("{rules} were disabled: review them, and enable those that are right");
        }
    }
    Ok(())
}
