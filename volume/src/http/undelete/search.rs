//! Searches a server's members and saved files for versions that were deleted or overwritten. Other
//! replicas and other trash may hold writes that were never acknowledged, and are not read.

use std::{
    collections::{BTreeMap, HashSet},
    io,
};

use dulse_shared::{
    id::{NeedleKey, Ts, VolumeId},
    wire::undelete::{Period, RecordPlace, Search, SearchLine},
};

use crate::{
    disk::{DataDir, OpenMode, SavedFile},
    engine::{
        deleted::{EndedVersion, EndedVersions, SavedVersions, is_exempt, is_kept, newest_stamp},
        records::RecordReader,
        volume::Volume,
    },
    erasure::UNAVAILABLE,
    http::{
        json_lines::JsonLines,
        listing::{is_part_of_large_file, version_of},
        manifest::MAX_STORED_BYTES,
    },
    replica::Reads,
    store::Store,
};

/// How often the search of a replica begins again after an error, such as that of a vacuum.
const MAX_RESTARTS: usize = 2;

/// An outer error ends the search, because the client is gone. An inner one concerns one file.
type Searched = io::Result<io::Result<()>>;

/// The file that has an ended version.
#[derive(Clone, Copy)]
enum Origin<'a> {
    Replica(&'a Volume),
    Saved(&'a SavedFile),
}

struct Searcher {
    since: Ts,
    /// The wanted keys, or `None` for all.
    keys: Option<BTreeMap<VolumeId, HashSet<NeedleKey>>>,
    /// Whether only manifests and marked chunks are wanted.
    only_large: bool,
    lines: JsonLines,
}

pub(super) fn search(store: &Store, request: Search, only_large: bool, lines: JsonLines) {
    // A stamp of 0 means that the time is unknown.
    let mut searcher = Searcher { since: Ts(1), keys: None, only_large, lines };
    match request {
        Search::Since(since) => searcher.since = since.max(searcher.since),
        Search::Fids(fids) => {
            let keys = searcher.keys.insert(BTreeMap::new());
            for fid in fids {
                keys.entry(fid.volume).or_default().insert(fid.key);
            }
        }
    }
    let last = match searcher.all(store) {
        Ok(()) => SearchLine::End,
        Err(error) => SearchLine::Failed(error.to_string()),
    };
    searcher.lines.finish(&last);
}

impl Searcher {
    /// Versions only move from a replica to a saved file, and from there to a lapse. In this order, none
    /// is missed.
    fn all(&mut self, store: &Store) -> io::Result<()> {
        for volume in store.volumes() {
            if self.wants_volume(volume.id()) && volume.config().has_member(store.server()) {
                self.member(&volume)?;
            }
        }
        for dir in store.data_dirs() {
            if let Err(error) = self.trash(dir)? {
                let dir = dir.path().display();
                self.lines.push(&SearchLine::Unread(format!(
                    "cannot list the trash of {dir}: {error}"
                )))?;
            }
        }
        self.lines.push(&SearchLine::KeepDeleted(store.shared().retention.keep_deleted().as_secs()))
    }

    fn trash(&mut self, dir: &DataDir) -> Searched {
        let files = match dir.space().trash().saved_files() {
            Ok(files) => files,
            Err(error) => return Ok(Err(error)),
        };
        for file in files {
            if self.wants_volume(file.volume.id)
                && file.at >= self.since
                && let Err(error) = self.saved_file(dir, &file)?
            {
                tracing::warn!("cannot read all of {}: {error}", file.path.display());
                self.lines.push(&SearchLine::Lapse { volume: file.volume.id, until: file.at })?;
            }
        }
        let lapses = match dir.trash().lapses() {
            Ok(lapses) => lapses,
            Err(error) => return Ok(Err(error)),
        };
        for lapse in lapses {
            self.lines.push(&SearchLine::Lapse { volume: lapse.volume.id, until: lapse.at })?;
        }
        Ok(Ok(()))
    }

    fn wants_volume(&self, id: VolumeId) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.contains_key(&id))
    }

    fn wants_key(&self, id: VolumeId, key: NeedleKey) -> bool {
        self.keys.as_ref().is_none_or(|keys| keys.get(&id).is_some_and(|keys| keys.contains(&key)))
    }

    fn member(&mut self, volume: &Volume) -> io::Result<()> {
        let mut searched = self.replica(volume)?;
        for _ in 0..MAX_RESTARTS {
            if searched.is_err() {
                searched = self.replica(volume)?;
            }
        }
        let problem = searched.err().map(|error| error.to_string());
        let device = volume.dir().space().pool_id();
        let newest_stamp = newest_stamp(volume);
        self.lines.push(&SearchLine::Member { volume: volume.id(), device, problem, newest_stamp })
    }

    /// Ends the search of one file, whose period counts only if all of it was read.
    fn conclude(
        &mut self,
        volume: VolumeId,
        period: Option<Period>,
        result: io::Result<()>,
    ) -> Searched {
        if let Some(period) = period.filter(|_| result.is_ok()) {
            self.lines.push(&SearchLine::Searched { volume, period })?;
        }
        Ok(result)
    }

    fn replica(&mut self, volume: &Volume) -> Searched {
        if volume.reads(false) == Reads::Refused {
            return Ok(Err(io::Error::other("the replica is not confirmed to be up to date")));
        }
        // The live versions come first, so that one which ends meanwhile is found as ended.
        let mut result = self.live_versions(volume)?;
        let id = volume.id();
        let mut versions = match EndedVersions::of(volume) {
            Ok(versions) => versions,
            Err(error) => return Ok(Err(error)),
        };
        let period = versions.period_start.map(|after| Period { after, until: Period::PRESENT });
        if !is_kept(volume) {
            return self.conclude(id, period, result);
        }
        loop {
            let batch = match versions.next_batch(&|key| self.wants_key(id, key)) {
                Ok(Some(batch)) => batch,
                Ok(None) => return self.conclude(id, period, result),
                Err(error) => return Ok(Err(error)),
            };
            self.lines.step()?;
            for version in &batch {
                match self.ended_version(Origin::Replica(volume), &mut versions.records, version)? {
                    Err(error) if error.kind() == UNAVAILABLE => return Ok(Err(error)),
                    found => result = result.and(found),
                }
            }
        }
    }

    fn live_versions(&mut self, volume: &Volume) -> Searched {
        let keys = self.keys.as_ref().and_then(|keys| keys.get(&volume.id()));
        let mut result = Ok(());
        for &key in keys.into_iter().flatten() {
            let Some(live) = volume.locate(key) else { continue };
            let needle = RecordReader::of(volume, &live).describe(
                live.offset,
                key,
                live.body_len(),
                MAX_STORED_BYTES as u64,
            );
            let expiry =
                needle.as_ref().ok().and_then(|needle| needle.meta.expires_at_secs(needle.ts));
            let is_draft = needle.as_ref().is_ok_and(|needle| needle.meta.is_draft());
            if is_draft || expiry.is_some_and(|at| at <= volume.clock().wall_secs()) {
                continue;
            }
            match needle.and_then(|needle| version_of(volume.id(), needle)) {
                Ok(version) => self.lines.push(&SearchLine::Live(version))?,
                Err(error) if error.kind() == UNAVAILABLE => return Ok(Err(error)),
                Err(error) => result = Err(unreadable(key, &error)),
            }
            self.lines.step()?;
        }
        Ok(result)
    }

    fn saved_file(&mut self, dir: &DataDir, file: &SavedFile) -> Searched {
        let opened = dir.files().open(&file.path, OpenMode::Read).and_then(SavedVersions::open);
        let mut versions = match opened {
            Ok(versions) => versions,
            Err(error) => return Ok(Err(error)),
        };
        let mut result = Ok(());
        loop {
            let version = match versions.next_version() {
                Ok(Some(version)) => version,
                Ok(None) => return self.conclude(file.volume.id, versions.period, result),
                Err(error) => return Ok(Err(error)),
            };
            if self.wants_key(file.volume.id, version.key) {
                let records = &mut versions.records;
                result = result.and(self.ended_version(Origin::Saved(file), records, &version)?);
            }
            if versions.records.take_cost() > 0 {
                self.lines.step()?;
            }
        }
    }

    fn ended_version(
        &mut self,
        origin: Origin<'_>,
        records: &mut RecordReader,
        &EndedVersion { key, offset, size, ended, is_overwritten }: &EndedVersion,
    ) -> Searched {
        let Some(ended) = ended else {
            return Ok(Err(unreadable(
                key,
                &io::Error::other("the record of its delete is damaged"),
            )));
        };
        if ended < self.since {
            return Ok(Ok(()));
        }
        let needle = records.describe(offset, key, size, MAX_STORED_BYTES as u64);
        let (id, saved_at) = match (origin, &needle) {
            (_, Ok(needle)) if self.only_large && !is_part_of_large_file(&needle.meta) => {
                return Ok(Ok(()));
            }
            (Origin::Replica(volume), Ok(needle))
                if is_exempt(volume, &needle.meta, needle.ts, ended) =>
            {
                return Ok(Ok(()));
            }
            (Origin::Replica(volume), _) => (volume.id(), None),
            (Origin::Saved(file), _) => (file.volume.id, Some(file.at)),
        };
        let place = RecordPlace { saved_at, offset };
        match needle.and_then(|needle| version_of(id, needle)) {
            Ok(version) => self
                .lines
                .push(&SearchLine::Ended { version, ended, place, is_overwritten })
                .map(Ok),
            Err(error) => Ok(Err(unreadable(key, &error))),
        }
    }
}

fn unreadable(key: NeedleKey, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read a version of needle {key}: {error}"))
}
