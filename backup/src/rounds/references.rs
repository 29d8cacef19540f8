//! Checks that a backup's volumes hold every needle that its catalog references, one volume at a time.

use std::{collections::BTreeSet, fmt, io, path::Path};

use dulse_s3::{KeyVersion, backup::References};
use dulse_shared::id::{Fid, VolumeId};

use super::{
    needles::{IndexedNeedles, KeyFilter, ScannedNeedles},
    volume_files::open_files,
};
use crate::directory::{CatalogRows, NeedleSet, ReferenceSpool, VolumeEntry};

/// The maximum number of missing needles that a report lists. The others are only counted.
const MAX_EXAMPLES: usize = 5;
/// The maximum number of missing needles whose loss can be accepted, because the manifest lists
/// each one.
const MAX_ACCEPTED: u64 = 1_000_000;

pub struct ReferenceCheck {
    spool: ReferenceSpool,
    unchecked: BTreeSet<VolumeId>,
    accepted: NeedleSet,
    accepts_more: bool,
    report: ReferenceReport,
}

#[derive(Default)]
pub struct ReferenceReport {
    pub references: u64,
    pub missing: u64,
    /// The number of missing needles whose loss had not been accepted before.
    pub newly_missing: u64,
    /// How many of the newly missing needles were copied, but are corrupt.
    pub(crate) newly_corrupt: u64,
    /// The missing needles whose loss is accepted from now on.
    pub(crate) accepted: NeedleSet,
    pub(crate) master_keys: Vec<KeyVersion>,
    examples: Vec<String>,
}

impl ReferenceCheck {
    /// Collects the references of an export, in a temporary file in `scratch`.
    pub fn new(rows: CatalogRows, scratch: &Path, accepted: NeedleSet) -> io::Result<Self> {
        let mut spool = ReferenceSpool::new_in(scratch)?;
        let mut references = References::default();
        for row in rows {
            let (key, value) = row?;
            let invalid =
                |problem| io::Error::other(format!("cannot read catalog row {key:?}: {problem}"));
            spool.add(references.add(&key, &value).map_err(invalid)?)?;
        }
        let report =
            ReferenceReport { master_keys: references.master_keys(), ..ReferenceReport::default() };
        spool.add(references.finish())?;
        Ok(Self { report, ..Self::of(spool, accepted) })
    }

    /// Creates a check of only the references in `spool`.
    pub(crate) fn of(spool: ReferenceSpool, accepted: NeedleSet) -> Self {
        let unchecked = spool.volumes().collect();
        let report = ReferenceReport::default();
        Self { spool, unchecked, accepted, accepts_more: false, report }
    }

    pub(crate) fn accept_all_missing(&mut self) {
        self.accepts_more = true;
    }

    /// Checks the references to one volume, whose needles with the keys `corrupt` count as missing.
    /// Its index suffices if the copy was verified and the index has every referenced needle.
    /// Otherwise the whole volume is scanned.
    pub(crate) fn check_copied(
        &mut self,
        volume: &VolumeEntry,
        dir: &Path,
        corrupt: &BTreeSet<u64>,
    ) -> io::Result<()> {
        if !self.unchecked.contains(&volume.id) {
            return Ok(());
        }
        if volume.snapshot.is_some() && self.is_indexed(volume, dir)? {
            return self.check_with(volume.id, corrupt, |_| Ok(true));
        }
        let needles = ScannedNeedles::read(volume, open_files(volume, dir)?)?;
        self.check_with(volume.id, corrupt, |fid| needles.contains(fid))
    }

    fn is_indexed(&self, volume: &VolumeEntry, dir: &Path) -> io::Result<bool> {
        let mut wanted = KeyFilter::new();
        for fids in self.spool.batches(volume.id) {
            fids?.iter().for_each(|fid| wanted.insert(fid.key));
        }
        let index = IndexedNeedles::read(volume, dir, &wanted)?;
        let mut batches = self.spool.batches(volume.id);
        batches
            .try_fold(true, |all, fids| Ok(all && fids?.into_iter().all(|fid| index.contains(fid))))
    }

    pub fn check(
        &mut self,
        volume: VolumeId,
        contains: impl Fn(Fid) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.check_with(volume, &BTreeSet::new(), contains)
    }

    fn check_with(
        &mut self,
        volume: VolumeId,
        corrupt: &BTreeSet<u64>,
        contains: impl Fn(Fid) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.unchecked.remove(&volume);
        for fids in self.spool.batches(volume) {
            let mut fids = fids?;
            // Key order roughly matches the order in the file.
            fids.sort_unstable_by_key(|fid| fid.key);
            for fid in fids {
                self.report.references += 1;
                let key = fid.key.as_u64();
                let is_corrupt = corrupt.contains(&key);
                if is_corrupt || !contains(fid)? {
                    let is_known =
                        self.accepted.get(&volume).is_some_and(|keys| keys.contains(&key));
                    if is_known || (self.accepts_more && self.report.missing < MAX_ACCEPTED) {
                        self.report.accepted.entry(volume).or_default().insert(key);
                    }
                    self.report.missing += 1;
                    if !is_known {
                        self.report.add_newly_missing(fid);
                        self.report.newly_corrupt += u64::from(is_corrupt);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the report. All references to volumes that were never checked count as missing.
    pub fn finish(mut self) -> io::Result<ReferenceReport> {
        while let Some(volume) = self.unchecked.pop_first() {
            self.check(volume, |_| Ok(false))?;
        }
        Ok(self.report)
    }
}

impl ReferenceReport {
    fn add_newly_missing(&mut self, fid: Fid) {
        self.newly_missing += 1;
        if self.examples.len() < MAX_EXAMPLES {
            // Omit the cookie, which is a secret.
            self.examples.push(format!("needle {} of volume {}", fid.key, fid.volume));
        }
    }
}

impl fmt::Display for ReferenceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let missing = self.newly_missing;
        let references = self.references;
        let examples = self.examples.join(", ");
        write!(
            f,
            "{missing} of {references} needles that the S3 catalog references are missing or corrupt, such as {examples}"
        )
    }
}
