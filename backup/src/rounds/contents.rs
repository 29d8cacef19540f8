//! What a restore takes from a backup, whether it uploads the volumes or serves them in place.

use std::io;

use dulse_shared::{id::VolumeId, plural::counted, process::Exit, wire::RestoredSetting};

use super::lifecycle_rules::EnabledRules;
use crate::directory::{CatalogFiles, Generation, GenerationState, Manifest, VolumeEntry};

/// The maximum number of deleted volumes that a message lists.
const MAX_NAMED: usize = 20;

pub struct Contents {
    /// The generation's manifest, without the volumes that an operator had deleted.
    pub manifest: Manifest,
    pub settings: Vec<RestoredSetting>,
    pub(crate) catalog: Option<CatalogFiles>,
    deleted: Vec<VolumeId>,
}

impl Contents {
    /// Collects what a restore needs from a generation. Fails if a catalog file is missing or
    /// truncated.
    pub fn of(generation: &Generation) -> io::Result<Self> {
        Ok(Self::with_catalog(generation, generation.unverified_catalog()?))
    }

    /// Collects what a restore needs from a generation, with the catalog's files that the caller has
    /// opened. Without them, only the volumes are restored.
    pub fn with_catalog(generation: &Generation, catalog: Option<CatalogFiles>) -> Self {
        let mut manifest = generation.manifest.clone();
        manifest.catalog.take_if(|_| catalog.is_none());
        let intent = &generation.decisions.intent;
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
        Self { manifest, settings, catalog, deleted }
    }

    pub fn forget_replication(&mut self) {
        self.settings.clear();
    }

    /// Verifies the catalog's checksums and the lengths of the volume files, without reading the
    /// volumes.
    pub fn check_files(&self, generation: &Generation) -> io::Result<()> {
        generation.catalog()?;
        self.check_lengths(generation)
    }

    /// Checks that the volumes' files exist and have their lengths.
    pub fn check_lengths(&self, generation: &Generation) -> io::Result<()> {
        self.manifest
            .volumes
            .iter()
            .try_for_each(|volume| generation.volume_files(volume).map(drop))
    }

    /// Verifies the volumes' checksums if the generation is known to be damaged, so that a restore
    /// fails before it claims a cluster.
    pub fn check_known_damage(&self, generation: &Generation) -> io::Result<()> {
        if generation.state == GenerationState::Damaged {
            for volume in &self.manifest.volumes {
                generation
                    .volume_files(volume)?
                    .iter()
                    .try_for_each(|file| file.verify().map(drop))?;
            }
        }
        Ok(())
    }

    /// The buckets whose lifecycle rules were enabled at the time of the backup.
    pub fn lifecycle_rules(&self) -> Result<Vec<EnabledRules>, Exit> {
        self.catalog.as_ref().map_or(Ok(Vec::new()), EnabledRules::in_backup)
    }

    /// Returns a message for each part of the cluster's data that this backup cannot restore.
    pub fn gaps(&self) -> Vec<String> {
        let manifest = &self.manifest;
        let not_copied =
            |id| format!("volume {id} is absent, older or has corrupt files in this backup");
        let mut gaps: Vec<String> = manifest.failed_volumes.iter().map(not_copied).collect();
        if let Some(missing @ 1..) = manifest.catalog.map(|catalog| catalog.missing) {
            gaps.push(format!(
                "the backup lacks {missing} needles of S3 objects: `dulse s3 check` names those"
            ));
        }
        if manifest.lacks_catalog() {
            let gap = "the backup has no S3 catalog: `dulse s3 rebuild` recovers the objects, without access \
                       keys, bucket settings or later changes to ACLs, tags and locks";
            gaps.push(gap.to_owned());
        }
        gaps
    }

    /// A message that lists the deleted volumes which the restore omits. `None` if there are none.
    pub fn deleted_note(&self) -> Option<String> {
        let named: Vec<_> = self.deleted.iter().take(MAX_NAMED).map(VolumeId::to_string).collect();
        let count = self.deleted.len();
        let more = if self.deleted.len() > MAX_NAMED { ", ..." } else { "" };
        (count > 0).then(|| {
            let volumes = counted(count, "volume");
            let named = named.join(", ");
            format!("the restore leaves out {volumes} that an operator had deleted ({named}{more})")
        })
    }
}
