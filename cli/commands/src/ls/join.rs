//! Folds chunks into their files, and compares the files with an application's list.
//!
//! An *orphan* is a file that can be deleted: it is not in the list, is no chunk, is in a collection
//! that the list uses, is old enough, and has no chunk that another file needs.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    fmt, io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use dulse_shared::{
    id::{Collection, Fid, VolumeId},
    plural::counted,
    protocol::listing::ListedNeedle,
};

use super::{
    fetch::{ListedVolume, Listing},
    output::{Difference, Output},
    wanted::Wanted,
};
use crate::time_range::TimeRange;

pub(super) struct Join {
    listing: Listing,
}

#[derive(Default)]
pub(super) struct Counts {
    /// `None` if the listing is incomplete, since an unread manifest may need any needle.
    orphans: Option<u64>,
    missing: u64,
    with_missing_chunk: u64,
    /// Files that would be orphans, if they did not share a chunk.
    sharing: u64,
    /// Files that would be orphans, if they were older.
    recent: u64,
}

/// The manifests whose chunks are special.
#[derive(Default)]
struct Manifests {
    with_missing_chunk: HashSet<Fid>,
    sharing: HashSet<Fid>,
}

impl Join {
    pub(super) fn new(listing: Listing) -> Self {
        Self { listing }
    }

    pub(super) fn list(&self, range: TimeRange, output: &mut Output) -> io::Result<()> {
        for (id, volume) in &self.listing.volumes {
            let chunks = self.chunks_in(*id)?;
            volume.for_each(|needle| {
                if range.contains(needle.stamp) && !chunks.contains(&needle.fid) {
                    output.file(None, &volume.collection, &needle)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    pub(super) fn compare(
        &self,
        wanted: &Wanted,
        older_than: Duration,
        output: &mut Output,
    ) -> io::Result<Counts> {
        let Listing { volumes, problems, .. } = &self.listing;
        let manifests = self.examine_chunks(wanted)?;
        let collections = self.collections_used_by(wanted)?;
        let cutoff = wanted.time.checked_sub(older_than).unwrap_or(UNIX_EPOCH);
        let mut counts = Counts { orphans: problems.is_empty().then_some(0), ..Counts::default() };
        let ids: BTreeSet<_> = volumes.keys().chain(wanted.fids.volumes()).copied().collect();
        for id in ids {
            let mut unseen = wanted_in(wanted, id)?;
            let chunks = self.chunks_in(id)?;
            let volume = volumes.get(&id);
            if let Some(volume) = volume {
                volume.for_each(|needle| {
                    let fid = needle.fid;
                    let mut print =
                        |difference| output.file(Some(difference), &volume.collection, &needle);
                    if unseen.remove(&fid) {
                        if manifests.with_missing_chunk.contains(&fid) {
                            counts.with_missing_chunk += 1;
                            print(Difference::MissingChunk)?;
                        }
                    } else if chunks.contains(&fid) || !collections.contains(&volume.collection) {
                        // Its manifest, or another application, answers for it.
                    } else if manifests.sharing.contains(&fid) {
                        counts.sharing += 1;
                    } else if written(&needle) >= cutoff {
                        counts.recent += 1;
                    } else if let Some(orphans) = &mut counts.orphans {
                        *orphans += 1;
                        print(Difference::Orphan)?;
                    }
                    Ok(())
                })?;
            }
            if volume.is_none_or(|volume| volume.is_complete) {
                counts.missing += unseen.len() as u64;
                unseen.into_iter().try_for_each(|fid| output.missing(fid))?;
            }
        }
        Ok(counts)
    }

    /// The collections in which the list has a file. A stale or mistyped fid may name any volume.
    fn collections_used_by(&self, wanted: &Wanted) -> io::Result<HashSet<&Collection>> {
        let mut collections = HashSet::new();
        for id in wanted.fids.volumes() {
            if let Some(volume) = self.listing.volumes.get(id)
                && !collections.contains(&volume.collection)
            {
                let fids = wanted_in(wanted, *id)?;
                volume.for_each(|needle| {
                    if fids.contains(&needle.fid) {
                        collections.insert(&volume.collection);
                    }
                    Ok(())
                })?;
            }
        }
        Ok(collections)
    }

    fn examine_chunks(&self, wanted: &Wanted) -> io::Result<Manifests> {
        let mut manifests = Manifests::default();
        for id in self.listing.references.volumes() {
            let references = self.listing.references.read(*id)?;
            let files = wanted_in(wanted, *id)?;
            let mut owners = HashMap::new();
            for [chunk, manifest] in &references {
                let first = *owners.entry(*chunk).or_insert(*manifest);
                if first != *manifest || files.contains(chunk) {
                    manifests.sharing.extend([first, *manifest]);
                }
            }
            let volume = self.listing.volumes.get(id);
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

    fn chunks_in(&self, id: VolumeId) -> io::Result<HashSet<Fid>> {
        Ok(self.listing.references.read(id)?.into_iter().map(|[chunk, _]| chunk).collect())
    }
}

impl ListedVolume {
    fn for_each(&self, visit: impl FnMut(ListedNeedle) -> io::Result<()>) -> io::Result<()> {
        self.spool.as_ref().map_or(Ok(()), |spool| spool.for_each(visit))
    }
}

fn wanted_in(wanted: &Wanted, id: VolumeId) -> io::Result<HashSet<Fid>> {
    Ok(wanted.fids.read(id)?.into_iter().flatten().collect())
}

fn written(needle: &ListedNeedle) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(needle.stamp.0)
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { orphans, missing, with_missing_chunk, sharing, recent } = self;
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
