//! Connects to a cluster's S3 data, and scans it for needles that no object references.

use std::{cell::Cell, sync::Arc};

use dulse_catalog::Catalog;
use dulse_client::{Client, retry::repeat_read};
use dulse_s3::{Admin, COLLECTION, Gateway, KeyFile, NeedleInfo, OrphanAction};
use dulse_shared::{
    id::VolumeId,
    net::tasks::Tasks,
    process::{Exit, failed, request_failed},
};

use super::progress::with_progress;
use crate::{flags::S3DataArgs, routing::remote, s3_catalog::S3Catalog};

/// Access to a cluster's S3 catalog and needles, through an in-process gateway that serves no port.
pub struct S3Data {
    pub client: Client,
    pub catalog: S3Catalog,
    /// The catalog back end that is in use: the masters' embedded catalog, or the database.
    pub current_catalog: Arc<dyn Catalog>,
    pub gateway: Gateway,
    pub admin: Admin,
}

pub struct OrphanScanCounts {
    pub needles: usize,
    pub orphans: u64,
}

/// Quarantines every needle that the catalog does not reference, and returns their number.
pub async fn quarantine_orphans(args: &S3DataArgs) -> Result<u64, Exit> {
    S3Data::connect(args).await?.quarantine().await
}

impl S3Data {
    pub async fn connect(args: &S3DataArgs) -> Result<Self, Exit> {
        Self::connect_with(args, None, None).await
    }

    /// Connects to a cluster's S3 data. With `tasks`, the connection also follows servers that join
    /// or leave, and a migration of the catalog.
    pub async fn connect_with(
        S3DataArgs { tokens, admin }: &S3DataArgs,
        key_file: Option<KeyFile>,
        tasks: Option<&Tasks>,
    ) -> Result<Self, Exit> {
        let client = admin.cluster.connect()?;
        let mut config = remote::cluster(client.clone(), admin.cluster.masters(), tasks).await?;
        let current_catalog = match tasks {
            Some(_) => admin.catalog()?,
            None => admin.pinned_catalog()?,
        };
        config.catalog = current_catalog.clone();
        config.tokens = tokens.keys()?;
        config.key_file = key_file;
        let gateway = Gateway::open(config);
        Ok(Self {
            catalog: client.clone().into(),
            current_catalog,
            client,
            admin: Admin::new(gateway.clone()),
            gateway,
        })
    }

    pub async fn quarantine(&self) -> Result<u64, Exit> {
        Ok(self.scan(OrphanAction::Quarantine, drop).await?.orphans)
    }

    /// The S3 collection's volumes that are on running servers, each with those servers' addresses.
    pub async fn held_volumes(&self) -> Result<Vec<(VolumeId, Vec<String>)>, Exit> {
        let collection = COLLECTION.parse().map_err(|_| {
            Exit::Failed("internal error: the name of the S3 collection is invalid".to_owned())
        })?;
        repeat_read(|| self.catalog.held_volumes(&collection)).await.map_err(failed)
    }

    /// Searches all needles of S3's collection for orphans, a page at a time.
    pub async fn scan(
        &self,
        action: OrphanAction,
        visit: impl FnMut(NeedleInfo),
    ) -> Result<OrphanScanCounts, Exit> {
        // Masters that have not formed a cluster list no volumes, which must not look like a
        // successful scan.
        repeat_read(|| self.catalog.rows(&[])).await.map_err(failed)?;
        let volumes = self.held_volumes().await?;
        let position = Cell::new(0);
        let needles = Cell::new(0);
        let scan = async {
            let mut orphans = self.admin.scan(action, visit);
            for volume in &volumes {
                position.set(position.get() + 1);
                let mut first = None;
                loop {
                    let page = repeat_read(|| self.catalog.described_needles(volume, first))
                        .await
                        .map_err(failed)?;
                    needles.set(needles.get() + page.needles.len());
                    orphans.add(page.needles).await.map_err(request_failed)?;
                    first = page.next;
                    if first.is_none() {
                        break;
                    }
                }
            }
            let orphans = orphans.finish().await.map_err(request_failed)?;
            Ok(OrphanScanCounts { needles: needles.get(), orphans })
        };
        let describe = || {
            format!(
                "scanned {} needles so far, in volume {} of {}",
                needles.get(),
                position.get(),
                volumes.len()
            )
        };
        with_progress(scan, describe).await
    }
}
