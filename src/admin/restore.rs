//! The steps that `dulse cluster restore` shares with a server that starts on a copy of a backup.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_catalog::Catalog;
use dulse_client::{
    Client,
    backup::{CatalogRows, Manifest, inventory, reserve_ids},
};
use dulse_s3::backup::is_catalog_empty;
use dulse_shared::{
    clock::Clock,
    id::VolumeId,
    wire::{ChangeCopies, FeatureLevel, Inventory, NextIds},
};
use tokio::time::sleep;

use super::{
    catalog_import::{CatalogImport, ImportState},
    error::failed,
};
use crate::{flags::S3AdminArgs, process::Exit};

/// A volume is admitted within a few heartbeats.
const ADMISSION_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Far more than the volumes that the old cluster can have created since the backup, as in a recovery.
const VOLUME_ID_MARGIN: u32 = 10_000;
/// The same for needle keys.
const KEY_MARGIN: u64 = 1 << 32;

/// Checks what can be checked without reading the volumes.
pub(crate) fn check_files(manifest: &Manifest, dir: &Path) -> io::Result<()> {
    let catalog = manifest.catalog.iter().map(|catalog| CatalogRows::open(dir, catalog).map(drop));
    let volumes = manifest.volumes.iter().map(|volume| volume.check_lengths(dir));
    catalog.chain(volumes).collect()
}

/// What a restore of this backup does not bring back.
pub(crate) fn gaps(manifest: &Manifest) -> Vec<String> {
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
pub(crate) struct Restore {
    pub(crate) client: Client,
    pub(crate) manifest: Manifest,
    pub(crate) dir: PathBuf,
    catalog: Arc<dyn Catalog>,
}

impl Restore {
    pub(crate) fn new(admin: &S3AdminArgs, manifest: Manifest, dir: &Path) -> Result<Self, Exit> {
        let (client, catalog) = (admin.cluster.connect()?, admin.catalog()?);
        Ok(Self { client, catalog, manifest, dir: dir.to_owned() })
    }

    pub(crate) fn import(&self) -> CatalogImport<'_> {
        CatalogImport { catalog: &*self.catalog, manifest: &self.manifest, dir: &self.dir }
    }

    /// Claims the cluster. From then on, a volume with an id of the backup's is the backup's.
    pub(crate) async fn begin(&self) -> Result<(), Exit> {
        let claimed = async {
            self.check_cluster().await?;
            reserve_ids(&self.client, with_margin(self.next_ids())).await.map_err(failed)?;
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
    pub(crate) async fn apply_replication(&self) -> Vec<String> {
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

/// Clients may still have fids that were assigned after the backup. Those must never name another file.
fn with_margin(NextIds { needle_key, volume_id }: NextIds) -> NextIds {
    // 0 means that no id is left.
    let skipped = volume_id.checked_add(VOLUME_ID_MARGIN).filter(|_| volume_id != 0);
    NextIds {
        needle_key: needle_key.saturating_add(KEY_MARGIN),
        volume_id: skipped.unwrap_or(volume_id),
    }
}

pub(crate) async fn require_inventory(client: &Client) -> Result<Inventory, Exit> {
    let message =
        "the leader runs a version that cannot restore backups: upgrade the cluster first";
    inventory(client).await.map_err(failed)?.ok_or_else(|| Exit::Failed(message.to_owned()))
}

pub(crate) async fn await_served(client: &Client, id: VolumeId) -> Result<(), Exit> {
    let started = Clock::System.boot();
    while let Err(error) = client.lookup(id).await {
        if Clock::System.since(started) > ADMISSION_LIMIT {
            return Err(Exit::Failed(format!(
                "timed out waiting for the restored volume {id} to become available: {error}; see \
                 `dulse status`"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
