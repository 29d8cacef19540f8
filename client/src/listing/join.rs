//! Compares the listed files with an application's list.
//!
//! An *orphan* is a needle that can be deleted: it is not in the list, is no file's chunk, is in a
//! collection that the list uses, is old enough, and has no chunk that another file needs.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt, io,
};

use dulse_shared::{
    id::{Collection, Fid, Ts, VolumeId},
    plural::counted,
    wire::listing::ListedNeedle,
};

use super::{fetch::Spooled, files::ListedFile, wanted::Wanted};

/// How a file differs from an application's list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Difference {
    /// The file, or the leftover chunk, is not in the list, and can be deleted.
    Orphan(ListedFile),
    /// The fid is in the list, but has no file.
    Missing(Fid),
    MissingChunk(ListedFile),
}

pub(super) struct Join<'a> {
    pub(super) spooled: &'a Spooled,
    pub(super) wanted: &'a Wanted,
    /// The first stamp at which a file is too new to be an orphan.
    pub(super) cutoff: Ts,
    pub(super) counts: Counts,
}

#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// `None` if the listing is incomplete, since an unread manifest may need any needle.
    pub orphans: Option<u64>,
    /// The orphans that are newer than every file of the list, which may therefore be outdated.
    pub newer_than_list: u64,
    pub missing: u64,
    pub with_missing_chunk: u64,
    /// Files that would be orphans, if they did not share a chunk.
    pub sharing: u64,
    /// Files that would be orphans, if they were older.
    pub recent: u64,
}

/// The manifests whose chunks are special.
#[derive(Default)]
struct Manifests {
    with_missing_chunk: HashSet<Fid>,
    sharing: HashSet<Fid>,
}

impl Join<'_> {
    pub(super) fn run(
        &mut self,
        collections: &HashSet<Collection>,
        mut visit: impl FnMut(Difference) -> io::Result<()>,
    ) -> io::Result<()> {
        let Self { spooled, wanted, cutoff, .. } = *self;
        let manifests = self.examine_chunks()?;
        let counts = &mut self.counts;
        counts.orphans = spooled.problems.is_empty().then_some(0);
        let mut newest_wanted = Ts::default();
        let mut orphan_stamps = Vec::new();
        let ids: BTreeSet<_> =
            spooled.volumes.keys().chain(wanted.fids.volumes()).copied().collect();
        for id in ids {
            let mut unseen = wanted_in(wanted, id)?;
            let chunks = spooled.chunks_in(id)?;
            let volume = spooled.volumes.get(&id);
            if let Some(volume) = volume {
                let is_in_scope = collections.contains(&volume.collection);
                volume.for_each(|needle| {
                    let ListedNeedle { fid, stamp, .. } = needle;
                    let is_being_uploaded = spooled.is_being_uploaded(&needle);
                    let file = || ListedFile::new(&volume.collection, needle);
                    if unseen.remove(&fid) {
                        newest_wanted = newest_wanted.max(stamp);
                        if manifests.with_missing_chunk.contains(&fid) {
                            counts.with_missing_chunk += 1;
                            visit(Difference::MissingChunk(file()))?;
                        }
                    } else if chunks.contains(&fid) || is_being_uploaded || !is_in_scope {
                        // Its manifest, or another application, answers for it.
                    } else if manifests.sharing.contains(&fid) {
                        counts.sharing += 1;
                    } else if stamp >= cutoff {
                        counts.recent += 1;
                    } else if let Some(orphans) = &mut counts.orphans {
                        *orphans += 1;
                        orphan_stamps.push(stamp);
                        visit(Difference::Orphan(file()))?;
                    }
                    Ok(())
                })?;
            }
            if volume.is_none_or(|volume| volume.is_complete) {
                counts.missing += unseen.len() as u64;
                unseen.into_iter().try_for_each(|fid| visit(Difference::Missing(fid)))?;
            }
        }
        counts.newer_than_list =
            orphan_stamps.iter().filter(|stamp| **stamp > newest_wanted).count() as u64;
        Ok(())
    }

    /// The collections in which the list has a file. A stale or mistyped fid may name any volume.
    pub(super) fn collections_used(&self) -> io::Result<HashSet<Collection>> {
        let wanted = self.wanted;
        let mut collections = HashSet::new();
        for id in wanted.fids.volumes() {
            if let Some(volume) = self.spooled.volumes.get(id)
                && !collections.contains(&volume.collection)
            {
                let fids = wanted_in(wanted, *id)?;
                volume.for_each(|needle| {
                    if fids.contains(&needle.fid) && !collections.contains(&volume.collection) {
                        collections.insert(volume.collection.clone());
                    }
                    Ok(())
                })?;
            }
        }
        Ok(collections)
    }

    fn examine_chunks(&self) -> io::Result<Manifests> {
        let mut manifests = Manifests::default();
        for id in self.spooled.references.volumes() {
            let references = self.spooled.references.read(*id)?;
            let files = wanted_in(self.wanted, *id)?;
            let mut owners = HashMap::new();
            for [chunk, manifest] in &references {
                let first = *owners.entry(*chunk).or_insert(*manifest);
                if first != *manifest || files.contains(chunk) {
                    manifests.sharing.extend([first, *manifest]);
                }
            }
            let volume = self.spooled.volumes.get(id);
            if let Some(volume) = volume {
                volume.for_each(|needle| {
                    owners.remove(&needle.fid);
                    Ok(())
                })?;
            }
            if volume.is_none_or(|volume| volume.is_complete) {
                let absent = references.iter().filter(|[chunk, _]| owners.contains_key(chunk));
                manifests.with_missing_chunk.extend(absent.map(|[_, manifest]| *manifest));
            }
        }
        Ok(manifests)
    }
}

fn wanted_in(wanted: &Wanted, id: VolumeId) -> io::Result<HashSet<Fid>> {
    Ok(wanted.fids.read(id)?.into_iter().flatten().collect())
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { orphans, missing, with_missing_chunk, sharing, recent, .. } = self;
        let orphans =
            orphans.map_or("orphans unknown".to_owned(), |count| counted(count, "orphan"));
        write!(f, "{orphans}, {missing} missing, {with_missing_chunk} with a missing chunk")?;
        if *sharing > 0 {
            write!(f, "; {sharing} not in the list, but sharing a chunk with another file")?;
        }
        if *recent > 0 {
            write!(f, "; {recent} not in the list, but newer than --older-than")?;
        }
        Ok(())
    }
}
