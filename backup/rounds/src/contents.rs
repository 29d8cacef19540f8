//! What a restore takes from a backup, whether it uploads the volumes or serves them in place.

use std::{io, path::Path};

use dulse_client::backup::{BackupDir, CatalogRows, Manifest, VolumeEntry};
use dulse_shared::{id::VolumeId, plural::counted, wire::RestoredSetting};

/// Deleted volumes that a message names.
const MAX_NAMED: usize = 20;

pub struct Contents {
    /// Without the deleted volumes.
    pub manifest: Manifest,
    pub settings: Vec<RestoredSetting>,
    deleted: Vec<VolumeId>,
}

impl Contents {
    pub fn of(dir: &BackupDir) -> io::Result<Self> {
        let (mut manifest, intent) = (dir.manifest()?, dir.decisions()?.intent);
        let deleted = manifest.volumes.extract_if(.., |volume| intent.deleted.contains(&volume.id));
        let deleted = deleted.map(|volume| volume.id).collect();
        let of_volume = |volume: &VolumeEntry| {
            let code = intent.codes.get(&volume.id).copied();
            Some(RestoredSetting::Volume(volume.id, volume.placement?, code))
        };
        let collections =
            manifest.settings.iter().flat_map(|settings| settings.replication.clone());
        let settings = (intent.default_replication.map(RestoredSetting::Default).into_iter())
            .chain(
                collections.map(|(name, placement)| RestoredSetting::Collection(name, placement)),
            )
            .chain(manifest.volumes.iter().filter_map(of_volume))
            .collect();
        Ok(Self { manifest, settings, deleted })
    }

    pub fn forget_replication(&mut self) {
        self.settings.clear();
    }

    /// Checks what can be checked without reading the volumes.
    pub fn check_files(&self, dir: &Path) -> io::Result<()> {
        let Manifest { catalog, volumes, .. } = &self.manifest;
        let catalog = catalog.iter().map(|catalog| CatalogRows::open(dir, catalog).map(drop));
        catalog.chain(volumes.iter().map(|volume| volume.check_lengths(dir))).collect()
    }

    /// What the cluster had, and a restore does not bring back.
    pub fn gaps(&self) -> Vec<String> {
        let manifest = &self.manifest;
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

    /// Names the volumes that are left out, if there are any.
    pub fn deleted_note(&self) -> Option<String> {
        let named: Vec<_> = self.deleted.iter().take(MAX_NAMED).map(VolumeId::to_string).collect();
        let (count, more) =
            (self.deleted.len(), if self.deleted.len() > MAX_NAMED { ", ..." } else { "" });
        (count > 0).then(|| {
            let (volumes, named) = (counted(count, "volume"), named.join(", "));
            format!("the restore leaves out {volumes} that an operator had deleted ({named}{more})")
        })
    }
}
