//! The steps that `dulse backup restore-cluster` shares with a server that starts on a copy of a backup.

use std::{sync::Arc, time::Duration};

use dulse_catalog::Catalog;
use dulse_client::Client;
use dulse_s3::backup::is_catalog_empty;
use dulse_shared::{
    clock::Clock,
    id::VolumeId,
    process::{Exit, failed},
    wire::{FeatureLevel, Inventory, NextIds, RestoredSetting},
};
use tokio::time::sleep;

use super::{
    catalog_import::{CatalogImport, ImportState},
    contents::Contents,
};
use crate::directory::{CatalogFiles, Manifest, reserve_ids, restore_settings};

/// How long to wait for a restored volume to become available, which normally takes a few
/// heartbeats.
const ADMISSION_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The number of volume ids that a restore skips, as a recovery does. It far exceeds the volumes
/// that the old cluster can have created since the backup.
const VOLUME_ID_MARGIN: u32 = 10_000;
/// The number of needle keys that a restore skips, because the old cluster may have assigned them
/// after the backup.
const KEY_MARGIN: u64 = 1 << 32;

/// The steps of a restore that do not depend on how the volumes reach their servers.
pub struct Restore {
    pub client: Client,
    pub manifest: Manifest,
    /// Whether the buckets are restored with their lifecycle rules disabled.
    pub disables_lifecycle: bool,
    catalog_files: Option<CatalogFiles>,
    settings: Vec<RestoredSetting>,
    catalog: Arc<dyn Catalog>,
}

impl Restore {
    pub fn new(client: Client, catalog: Arc<dyn Catalog>, contents: Contents) -> Self {
        let Contents { manifest, settings, catalog: catalog_files, .. } = contents;
        Self { client, catalog, manifest, settings, catalog_files, disables_lifecycle: false }
    }

    pub fn import(&self) -> CatalogImport<'_> {
        CatalogImport {
            catalog: &*self.catalog,
            manifest: &self.manifest,
            files: self.catalog_files.as_ref(),
            disables_lifecycle: self.disables_lifecycle,
        }
    }

    /// Claims the cluster for this restore, and applies the backup's settings. From then on, any
    /// volume whose id occurs in the backup is known to come from the backup.
    pub async fn begin(&self) -> Result<(), Exit> {
        let claimed = async {
            self.check_cluster().await?;
            reserve_ids(&self.client, with_margin(self.next_ids())).await.map_err(failed)?;
            // A volume may have been created before the reservation.
            self.check_cluster().await?;
            self.import().begin().await
        };
        let claimed = claimed.await;
        // The claim may have failed only because an earlier or parallel run of this restore has
        // filled the cluster.
        match self.import().state().await? {
            ImportState::NotStarted => claimed,
            ImportState::Running { .. } => {
                restore_settings(&self.client, &self.settings).await.map_err(failed)
            }
            ImportState::Finished => Ok(()),
        }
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
        let needed = of_backup.unwrap_or_default();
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
}

/// Advances the ids by a safety margin. Clients may still have fids that were assigned after the
/// backup, and those must never name another file.
fn with_margin(NextIds { needle_key, volume_id }: NextIds) -> NextIds {
    // 0 means that no id is left.
    let skipped = volume_id.checked_add(VOLUME_ID_MARGIN).filter(|_| volume_id != 0);
    NextIds {
        needle_key: needle_key.saturating_add(KEY_MARGIN),
        volume_id: skipped.unwrap_or(volume_id),
    }
}

pub async fn require_inventory(client: &Client) -> Result<Inventory, Exit> {
    client.inventory().await.map_err(failed)
}

pub async fn await_served(client: &Client, id: VolumeId) -> Result<(), Exit> {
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
