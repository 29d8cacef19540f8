//! Restores the catalog of a server that starts on a copy of a backup, before the server is ready.
//!
//! The volumes are already in place, and are admitted like any others from outside the cluster. The
//! manifest is renamed only once the catalog is complete, so an interrupted start resumes the
//! restore.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use dulse_backup::{
    directory::{BackupDir, GENERATIONS, Generation},
    rounds::{Contents, Restore, await_served},
};
use dulse_shared::{
    net::address::ServerAddress,
    plural::counted,
    process::{Exit, failed},
};
use dulse_volume::DirConfig;
use tokio::time::sleep;

use crate::{
    admin::quarantine_orphans,
    command_log,
    flags::{AdminArgs, CatalogArgs, ListenArgs, S3AdminArgs, S3DataArgs},
};

const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The backups in a server's data directories whose catalogs are not restored yet. Usually there
/// are none.
pub(crate) struct InPlaceRestore(Vec<(PathBuf, Contents)>);

/// The in-place restores that have claimed the cluster and still have to restore their catalogs.
pub(crate) struct StartedRestore {
    restores: Vec<(PathBuf, Restore)>,
    data: S3DataArgs,
}

impl InPlaceRestore {
    /// Finds the data directories that are backups, and hands them over to the server. Call this
    /// before anything else opens them.
    pub fn find(dirs: &[DirConfig]) -> Result<Self, Exit> {
        let mut found = Vec::new();
        for path in dirs.iter().map(|dir| &dir.path).filter(|path| BackupDir::is_at(path)) {
            let dir = BackupDir::open(path).map_err(failed)?;
            let generation = Generation::open(path, None).map_err(failed)?;
            let damaged =
                |error| with_remedy(Exit::Failed(format!("the backup is damaged: {error}")));
            let contents = Contents::of(&generation).map_err(damaged)?;
            let has_catalog = contents.manifest.catalog.is_some();
            if !dir.is_served() {
                if has_catalog {
                    contents.check_files(&generation).map_err(damaged)?;
                }
                refuse_losing_generations(path, generation.others)?;
                log_consequences(path, &contents)?;
            }
            dir.hand_over().map_err(failed)?;
            found.extend(has_catalog.then(|| (path.clone(), contents)));
        }
        Ok(Self(found))
    }

    /// Waits for a leader, and claims the cluster for each backup. Call this before the volume
    /// server starts, so that a cluster that refuses the restore sees none of the volumes.
    pub async fn begin(
        self,
        listen: &ListenArgs,
        masters: &[ServerAddress],
        catalog: &CatalogArgs,
    ) -> Result<StartedRestore, Exit> {
        let admin =
            S3AdminArgs { cluster: AdminArgs::of_server(listen, masters), url: catalog.clone() };
        let mut restores = Vec::new();
        for (path, contents) in self.0 {
            tracing::info!("restoring the backup in {}", path.display());
            let restore = Restore::new(admin.cluster.connect()?, admin.catalog()?, contents);
            while let Err(error) = restore.client.inventory().await {
                tracing::warn!("the restore is waiting for a leader: {error}");
                sleep(LEADER_POLL_INTERVAL).await;
            }
            restore.begin().await.map_err(with_remedy)?;
            restores.push((path, restore));
        }
        Ok(StartedRestore { restores, data: S3DataArgs { tokens: listen.tokens.clone(), admin } })
    }
}

impl StartedRestore {
    /// Restores each backup's catalog, and quarantines unreferenced needles. Call this once the
    /// volume server is ready.
    pub async fn finish(self) -> Result<(), Exit> {
        for (path, restore) in &self.restores {
            // One volume that cannot be opened must not keep the others from being served.
            for volume in &restore.manifest.volumes {
                if let Err(Exit::Failed(message)) = await_served(&restore.client, volume.id).await {
                    tracing::error!("{message}");
                }
            }
            let completion = async {
                command_log::report_to(&restore.client);
                command_log::announced("restore a backup", restore.import().complete()).await
            };
            command_log::logged(Box::pin(completion)).await?;
            match quarantine_orphans(&self.data).await {
                Ok(orphans) => tracing::info!("{orphans} unreferenced needles were quarantined"),
                Err(error) => tracing::error!(
                    ?error,
                    "cannot quarantine unreferenced needles: run `dulse s3 check --quarantine`"
                ),
            }
            BackupDir::mark_restored(path).map_err(failed)?;
            tracing::info!("the backup is restored, with its S3 catalog and access keys");
        }
        Ok(())
    }
}

/// Refuses a backup that has older generations, because they share the files that the server would
/// change. The operator gives them up by deleting their directory.
fn refuse_losing_generations(path: &Path, older_generations: usize) -> Result<(), Exit> {
    let generations = path.join(GENERATIONS);
    if older_generations == 0 || !generations.exists() {
        return Ok(());
    }
    Err(Exit::Failed(format!(
        "cannot start on the backup in {}: the server would make its {} unreadable. If you may need \
         that history and have no other copy, copy the whole directory now. Then delete {}, and start \
         again",
        path.display(),
        counted(older_generations, "older generation"),
        generations.display()
    )))
}

fn log_consequences(path: &Path, contents: &Contents) -> Result<(), Exit> {
    contents.gaps().iter().for_each(|gap| tracing::warn!("{gap}"));
    if let Some(note) = contents.deleted_note() {
        tracing::warn!("{note}: their files are moved to backup.deleted in {}", path.display());
    }
    for rules in contents.lifecycle_rules()? {
        tracing::warn!("{rules} are enabled again, as they were at the time of the backup");
    }
    Ok(())
}

fn with_remedy(exit: Exit) -> Exit {
    let Exit::Failed(message) = exit else { return exit };
    Exit::Failed(format!(
        "{message}. To serve this directory's volumes without their S3 catalog, remove its files \
         `backup.json` and `master`; `dulse s3 rebuild` then recovers the objects"
    ))
}
