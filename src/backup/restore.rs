//! `dulse cluster restore`: claim an empty cluster → volumes → settings → catalog → quarantine.
//!
//! Every step can be repeated, so an interrupted restore resumes when it is run again.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use clap::Args;
use dulse_catalog::Catalog;
use dulse_client::{
    Client,
    backup::{CatalogRows, Manifest, inventory, reserve_ids},
    command::Outcome,
};
use dulse_s3::backup::is_catalog_empty;
use dulse_shared::{
    id::ReplicaPlacement,
    wire::{ChangeCopies, FeatureLevel, Inventory, NextIds, RestoreVolume},
};

use super::{
    catalog_import::{CatalogImport, ImportState},
    error::{damaged, failed},
    restore_volume::{await_served, request_for, send_volume},
    verify::open_backup,
};
use crate::{
    cli_values::parse_replication,
    cluster::TokenArgs,
    exit::Exit,
    s3::{S3AdminArgs, quarantine_orphans},
};

/// Restore a backup into a new, empty cluster: its volumes, S3 catalog and access keys.
///
/// The backup's access keys replace those of the cluster. If it is interrupted, run it again.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse cluster restore /mnt/backup\n  \
    dulse cluster restore /mnt/backup --replication 000")]
pub(crate) struct RestoreArgs {
    /// The backup directory.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Replication of all restored volumes, such as 000 on one server [default: as in the backup].
    #[arg(long, value_name = "XYZ", value_parser = parse_replication)]
    replication: Option<ReplicaPlacement>,
    #[command(flatten)]
    tokens: TokenArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl RestoreArgs {
    pub(crate) async fn run(&self) -> Result<Outcome, Exit> {
        let (dir, manifest) = open_backup(&self.dir)?;
        check_files(&manifest, dir.path()).map_err(damaged)?;
        let restore = Restore::new(&self.admin, manifest, dir.path())?;
        let mut gaps = gaps(&restore.manifest);
        if restore.import().state().await? == ImportState::Finished {
            let message = "nothing was restored: this cluster was already restored from this backup. To \
                           return to it, restore into a new cluster; for a lost volume, use `dulse volume \
                           restore`; if the restore was interrupted, run `dulse s3 check --quarantine`";
            return Err(Exit::Failed(message.to_owned()));
        }
        let requests = self.requests(&restore).await?;
        restore.begin().await?;
        for (volume, request) in restore.manifest.volumes.iter().zip(&requests) {
            send_volume(&restore.client, volume, dir.path(), request).await?;
        }
        for request in &requests {
            await_served(&restore.client, request.volume.id).await?;
        }
        if self.replication.is_none() {
            gaps.extend(restore.apply_replication().await);
        }
        let deleted = restore.import().complete().await?;
        if deleted > 0 {
            println!(
                "the backup's access keys replace {deleted} of this cluster: see `dulse s3 keys`"
            );
        }
        if restore.manifest.catalog.is_some() {
            let orphans = quarantine_orphans(&self.tokens, &self.admin).await?;
            println!("{orphans} needles that the catalog does not reference were quarantined");
        }
        println!(
            "{} is restored, with {} volumes",
            dir.path().display(),
            restore.manifest.volumes.len()
        );
        gaps.iter().for_each(|gap| eprintln!("{gap}"));
        Ok(if gaps.is_empty() { Outcome::Done } else { Outcome::Partial })
    }

    /// One for each volume, if the cluster has enough servers for their replicas.
    async fn requests(&self, restore: &Restore) -> Result<Vec<RestoreVolume>, Exit> {
        let servers = restore.client.health().await.map_err(failed)?.alive();
        let requests = restore.manifest.volumes.iter().map(|volume| {
            let mut request = request_for(volume, &restore.dir)?;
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

/// Checks what can be checked without reading the volumes.
pub(super) fn check_files(manifest: &Manifest, dir: &Path) -> io::Result<()> {
    let catalog = manifest.catalog.iter().map(|catalog| CatalogRows::open(dir, catalog).map(drop));
    let volumes = manifest.volumes.iter().map(|volume| volume.check_lengths(dir));
    catalog.chain(volumes).collect()
}

/// What a restore of this backup does not bring back.
pub(super) fn gaps(manifest: &Manifest) -> Vec<String> {
    let not_copied = |id| format!("volume {id} is absent, older or corrupt in this backup");
    let mut gaps: Vec<String> = manifest.failed_volumes.iter().map(not_copied).collect();
    if let Some(missing @ 1..) = manifest.catalog.map(|catalog| catalog.missing) {
        gaps.push(format!(
            "the backup lacks {missing} needles: `dulse s3 check` names their objects"
        ));
    }
    if manifest.lacks_catalog() {
        let gap = "the backup has no S3 catalog: `dulse s3 rebuild` recovers the objects, without access \
                   keys, bucket settings or later changes to ACLs, tags and locks";
        gaps.push(gap.to_owned());
    }
    gaps
}

/// The steps that do not depend on how the volumes reach their servers.
pub(super) struct Restore {
    pub(super) client: Client,
    pub(super) manifest: Manifest,
    pub(super) dir: PathBuf,
    catalog: Arc<dyn Catalog>,
}

impl Restore {
    pub(super) fn new(admin: &S3AdminArgs, manifest: Manifest, dir: &Path) -> Result<Self, Exit> {
        let (client, catalog) = (admin.cluster.connect()?, admin.catalog()?);
        Ok(Self { client, catalog, manifest, dir: dir.to_owned() })
    }

    pub(super) fn import(&self) -> CatalogImport<'_> {
        CatalogImport { catalog: &*self.catalog, manifest: &self.manifest, dir: &self.dir }
    }

    /// Claims the cluster. From then on, a volume with an id of the backup's is the backup's.
    pub(super) async fn begin(&self) -> Result<(), Exit> {
        let claimed = async {
            self.check_cluster().await?;
            reserve_ids(&self.client, self.next_ids()).await.map_err(failed)?;
            // A volume may have been created before the reservation.
            self.check_cluster().await?;
            self.import().begin().await
        };
        let claimed = claimed.await;
        // An earlier or parallel run of this restore is why the cluster may not be empty.
        if self.import().state().await? == ImportState::NotStarted { claimed } else { Ok(()) }
    }

    fn next_ids(&self) -> NextIds {
        let highest = self.manifest.volumes.last().map_or(0, |volume| volume.id.as_u32());
        let by_files = NextIds { needle_key: 1, volume_id: highest.wrapping_add(1) };
        self.manifest.settings.as_ref().map_or(by_files, |settings| settings.next_ids)
    }

    async fn check_cluster(&self) -> Result<(), Exit> {
        let refused = |why: String| Err(Exit::Failed(format!("nothing was restored: {why}")));
        let Inventory { settings, volumes, unknown, .. } = require_inventory(&self.client).await?;
        let of_backup = self.manifest.settings.as_ref().map(|settings| settings.feature_level);
        let needed = of_backup.unwrap_or_default().max(FeatureLevel::PROTECTED_S3);
        let level = settings.feature_level.min(FeatureLevel::HIGHEST);
        if level < needed {
            return refused(format!(
                "the backup needs feature level {needed}, not {level}: upgrade dulse, then run `dulse \
                 cluster finalize-upgrade`"
            ));
        }
        let advice = "restore into a new cluster, started without --s3-buckets, or restore one \
                      volume with `dulse volume restore`";
        if !is_catalog_empty(&*self.catalog).await.map_err(failed)? {
            return refused(format!("the cluster has S3 data of its own: {advice}"));
        }
        let highest = self.next_ids().volume_id.wrapping_sub(1);
        match volumes
            .iter()
            .map(|volume| volume.id)
            .chain(unknown)
            .find(|id| id.as_u32() <= highest)
        {
            Some(own) => refused(format!("the cluster has a volume {own} of its own: {advice}")),
            None => Ok(()),
        }
    }

    /// Sets the collections' replication. Returns a message for each that the cluster refuses.
    pub(super) async fn apply_replication(&self) -> Vec<String> {
        let mut refused = Vec::new();
        for (collection, &placement) in self.manifest.settings.iter().flat_map(|s| &s.replication) {
            let change = ChangeCopies::Replicate { collection: collection.clone(), placement };
            if let Err(error) = self.client.change_copies(&change).await {
                refused.push(format!(
                    "a collection's replication was not restored ({error}): run `dulse collection \
                     replication '{collection}' {placement}` later"
                ));
            }
        }
        refused
    }
}

pub(super) async fn require_inventory(client: &Client) -> Result<Inventory, Exit> {
    let message =
        "the leader runs a version that cannot restore backups: upgrade the cluster first";
    inventory(client).await.map_err(failed)?.ok_or_else(|| Exit::Failed(message.to_owned()))
}
