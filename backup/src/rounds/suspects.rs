//! Checks that a run has every referenced needle, at a cost proportional to what changed.
//!
//! If the previous backup had all its needles, only three kinds can be missing now: needles of
//! changed rows, needles deleted since then, and needles in volumes that were replaced or dropped.
//! If any of these suspects is missing, or a copy has corrupt records, every row is checked.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
};

use dulse_shared::{eprintln, id::VolumeId};

use super::{
    catalog_copy::CatalogCopy,
    needles::appended_needles,
    reference_index,
    references::{ReferenceCheck, ReferenceReport},
};
use crate::directory::{BackupWriter, Manifest, NeedleSet, ReferenceSpool, VolumeEntry};

/// The volumes that a run has copied, and the previous backup's manifest to compare them with. All
/// methods block.
pub(crate) struct CopiedVolumes {
    staging: PathBuf,
    previous: Manifest,
    /// Each volume's entry, with the directory that has its files.
    volumes: BTreeMap<VolumeId, (VolumeEntry, PathBuf)>,
    accepted: NeedleSet,
    /// The live needles of S3 volumes whose copies are corrupt.
    corrupt: NeedleSet,
}

impl CopiedVolumes {
    pub(crate) fn of(writer: &BackupWriter) -> Self {
        let mut corrupt = writer.corrupt_needles();
        corrupt
            .retain(|id, _| writer.volumes().any(|(it, _)| it.id == *id && it.collection.is_s3()));
        Self {
            corrupt,
            staging: writer.staging(),
            previous: writer.previous().cloned().unwrap_or_default(),
            volumes: writer.volumes().map(|volume| (volume.0.id, volume.clone())).collect(),
            accepted: writer.accepted_missing(),
        }
    }

    pub(crate) fn check(
        &self,
        copy: &mut CatalogCopy,
        accepts_missing: bool,
    ) -> io::Result<ReferenceReport> {
        match self.check_suspects(copy) {
            Ok(report)
                if report.newly_missing == 0
                    && !copy.summary.lacks_needles
                    && self.corrupt.is_empty() =>
            {
                return Ok(report);
            }
            Ok(_) => {}
            Err(error) => {
                eprintln!("the next run copies the whole S3 catalog again: {error}");
                copy.summary.position = None;
            }
        }
        let rows = copy.state.catalog.verified_rows().map_err(|error| {
            io::Error::new(error.kind(), format!("{error}: move that file away, and back up again"))
        })?;
        let mut check = ReferenceCheck::new(rows, &self.staging, self.accepted.clone())?;
        if accepts_missing {
            check.accept_all_missing();
        }
        self.run(check).inspect(|report| copy.summary.lacks_needles = report.newly_missing > 0)
    }

    fn run(&self, mut check: ReferenceCheck) -> io::Result<ReferenceReport> {
        for (volume, dir) in self.volumes.values() {
            check.check_copied(
                volume,
                dir,
                self.corrupt.get(&volume.id).unwrap_or(&BTreeSet::new()),
            )?;
        }
        check.finish()
    }

    fn check_suspects(&self, copy: &mut CatalogCopy) -> io::Result<ReferenceReport> {
        let mut suspects = ReferenceSpool::new_in(&self.staging)?;
        if copy.is_incremental {
            let earlier =
                self.previous.volumes.iter().filter(|it| it.collection.is_s3()).map(|it| it.id);
            let incomplete =
                self.previous.failed_volumes.iter().chain(self.accepted.keys()).copied();
            for id in earlier.chain(incomplete).chain(copy.added.volumes()).collect::<BTreeSet<_>>()
            {
                self.add_suspects(copy, id, &mut suspects)?;
            }
        } else {
            std::mem::swap(&mut suspects, &mut copy.added);
        }
        let mut report = self.run(ReferenceCheck::of(suspects, self.accepted.clone()))?;
        (report.references, report.master_keys) =
            (copy.summary.references, copy.summary.master_keys());
        Ok(report)
    }

    fn add_suspects(
        &self,
        copy: &CatalogCopy,
        id: VolumeId,
        suspects: &mut ReferenceSpool,
    ) -> io::Result<()> {
        let in_place = self
            .volumes
            .get(&id)
            .filter(|(now, dir)| now.snapshot.is_some() && *dir != self.staging);
        let Some(((now, dir), before)) = in_place.zip(self.previous.volume(id)) else {
            return reference_index::find_all(&copy.state.references, id, suspects);
        };
        let is_live = appended_needles(now, dir, before)?;
        let mut keys = self.accepted.get(&id).cloned().unwrap_or_default();
        keys.extend(is_live.iter().filter(|(_, is_live)| !**is_live).map(|(key, _)| key.as_u64()));
        for fids in copy.added.batches(id) {
            keys.extend(
                fids?
                    .iter()
                    .filter(|fid| !is_live.contains_key(&fid.key))
                    .map(|fid| fid.key.as_u64()),
            );
        }
        reference_index::find(&copy.state.references, id, &keys, suspects)
    }
}
