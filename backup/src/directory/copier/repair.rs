//! Replaces the corrupt live records of a copy by intact ones, from any replica or from the
//! previous copy.
//!
//! A download is repaired in place before it is staged. After that a copy only grows, because
//! generations share it, so an intact record is appended and supersedes the corrupt one.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    eprintln,
    id::VolumeId,
    wire::{Epoch, VolumeSpec, mirror::TailCursor},
};
use tokio::task::spawn_blocking;

use super::{Copier, Transferred, Unchanged};
use crate::directory::{
    VolumeEntry,
    corrupt_records::{CorruptRecord, OlderCopy, RecordEngine, Scan},
    digest,
    download::{Download, replica_epoch},
    progress,
};

/// The replicas that are asked for a volume's records, each by its cluster URL and with its epoch.
struct Sources<'a> {
    copier: &'a Copier<'a>,
    volume: VolumeId,
    replicas: Vec<(&'a str, Epoch)>,
}

impl Sources<'_> {
    /// Writes an intact copy of `record` at `offset` of `dat`. Returns whether a replica had one.
    async fn fetch(&mut self, record: &CorruptRecord, dat: &Path, offset: u64) -> io::Result<bool> {
        let Some(mut download) = self.request(record).await else { return Ok(false) };
        download.write_at(dat, offset, record.len).await.map(|()| true)
    }

    /// Asks each replica in turn for `record`. One that does not respond is not asked again.
    async fn request(&mut self, record: &CorruptRecord) -> Option<Download> {
        for (url, epoch) in self.replicas.clone() {
            let sent = Download::record(self.copier.client, url, self.volume, epoch, record).await;
            progress::advance();
            match sent {
                Ok(Some(download)) => return Some(download),
                Ok(None) => {}
                Err(error) => {
                    eprintln!("cannot fetch a record of volume {}: {error}", self.volume);
                    self.replicas.retain(|(other, _)| *other != url);
                }
            }
        }
        None
    }
}

impl Copier<'_> {
    /// The replicas of a volume that have every record before `cursor`.
    async fn sources(&self, id: VolumeId, cursor: Option<TailCursor>) -> io::Result<Sources<'_>> {
        let mut replicas = Vec::new();
        for server in self.holders(id).await? {
            match replica_epoch(self.client, &server.cluster_url, id).await {
                Ok(epoch) if Some(epoch) < cursor.and_then(|cursor| cursor.epoch) => {}
                Ok(epoch) => replicas.push((&*server.cluster_url, epoch)),
                Err(error) => eprintln!("cannot fetch a record of volume {id}: {error}"),
            }
        }
        Ok(Sources { copier: self, volume: id, replicas })
    }

    /// Repairs a download that has failed verification, and updates its entry. Returns the records
    /// that remain corrupt, or `None` if the damage hides where the records lie.
    pub(super) async fn repair_download(
        &self,
        engine: RecordEngine,
        entry: &mut VolumeEntry,
        cursor: Option<TailCursor>,
    ) -> io::Result<Option<Vec<CorruptRecord>>> {
        let part = self.set.part();
        let [dat, ..] = entry.paths(&part);
        let corrupt = match scan(engine, (entry.clone(), part.clone()), Scan::default()).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(None),
            corrupt => corrupt?,
        };
        let mut sources = self.sources(entry.id, cursor).await?;
        let mut missing = Vec::new();
        for record in corrupt {
            if !sources.fetch(&record, &dat, record.offset).await? {
                missing.push(record);
            }
        }
        let older = if missing.is_empty() { None } else { self.older_copy(entry.id, cursor) };
        let saved = entry.clone();
        let completed = spawn_blocking(move || {
            if let Some(older) = older {
                (engine.take_from_older)(&saved, &part, &missing, &older)?;
            }
            File::open(&dat)?.sync_all()?;
            io::Result::Ok((digest::of_file(&dat)?, (engine.scan)(&saved, &part, Scan::default())?))
        });
        let (digest, corrupt) = completed.await??;
        entry.files[0] = digest.into();
        Ok(Some(corrupt))
    }

    /// The copy that a download with this `cursor` replaces.
    fn older_copy(&self, id: VolumeId, cursor: Option<TailCursor>) -> Option<OlderCopy> {
        let (entry, dir) = self.set.copies.get(&id)?.clone();
        let cursors = self.request(id, true).copy.zip(cursor);
        let later_records =
            cursors.and_then(|(older, cursor)| cursor.next.0.checked_sub(older.cursor.next.0));
        Some(OlderCopy { entry, dir, later_records })
    }

    /// Brings the scans up to date, and fetches their corrupt records again. A volume that could
    /// not be copied, or whose copy is damaged, is left for a later run.
    pub(super) async fn repair_copies(
        &mut self,
        specs: &[VolumeSpec],
        results: &mut BTreeMap<VolumeId, Transferred>,
    ) {
        let Some(engine) = self.options.engine else { return };
        let ids: Vec<VolumeId> =
            self.set.scans.keys().filter(|id| !self.set.damaged.contains(id)).copied().collect();
        for id in ids {
            let Ok(&bytes) = results.get(&id).map_or(Ok(&0), Result::as_ref) else { continue };
            let spec = specs.iter().find(|spec| spec.id == id);
            let repaired = self.repair_copy(engine, id, spec).await;
            results.insert(id, repaired.map(|fetched| bytes + fetched));
        }
        let known = self.set.copies.iter().map(|(id, (entry, _))| {
            (*id, self.set.scans.get(id).cloned().unwrap_or_else(|| Scan::of_intact(entry)))
        });
        *self.options.scans.lock() = known.collect();
    }

    async fn repair_copy(
        &mut self,
        engine: RecordEngine,
        id: VolumeId,
        spec: Option<&VolumeSpec>,
    ) -> Transferred {
        let corrupt = self.update_scan(engine, id).await?;
        let Some(spec) = spec else { return Ok(0) };
        if corrupt.is_empty() {
            return Ok(0);
        }
        let appender = self.options.index_tail.and_then(|index| self.set.appender(id, index));
        let mut sources = self.sources(id, self.set.cursors.get(&id).copied()).await?;
        for record in corrupt.iter().filter(|record| !record.is_own || appender.is_none()) {
            if sources.request(record).await.is_some() {
                return self.replace_from_any(spec, Unchanged::Download).await;
            }
        }
        let Some(appender) = appender else { return Ok(0) };
        let before = appender.entry.clone();
        let dir = appender.dir.clone();
        let appended = async {
            let [dat, ..] = before.paths(&dir);
            let mut end = before.files[0].bytes;
            for record in corrupt.iter().filter(|record| record.is_own) {
                self.set.require_space(record.len)?;
                end += if sources.fetch(record, &dat, end).await? { record.len } else { 0 };
            }
            if end == before.files[0].bytes {
                return Ok(before.clone());
            }
            appender.index_written().await
        };
        let appended: io::Result<VolumeEntry> = appended.await;
        let longer = appended.or_else(|error| before.truncate(&dir).and(Err(error)))?;
        let bytes = longer.files[0].bytes - before.files[0].bytes;
        self.set.copies.insert(id, (longer, dir));
        self.update_scan(engine, id).await.map(|_| bytes)
    }

    /// Extends a volume's scan to the records that its copy has gained. Returns the corrupt ones.
    async fn update_scan(
        &mut self,
        engine: RecordEngine,
        id: VolumeId,
    ) -> io::Result<Vec<CorruptRecord>> {
        let (Some(copy), Some(earlier)) = (self.set.intact(id), self.set.scans.get(&id)) else {
            self.set.scans.remove(&id);
            return Ok(Vec::new());
        };
        let files = copy.0.files;
        if files == earlier.files {
            return Ok(earlier.corrupt.clone());
        }
        let corrupt = scan(engine, copy.clone(), earlier.clone()).await?;
        self.set.scans.insert(id, Scan { files, corrupt: corrupt.clone() });
        Ok(corrupt)
    }

    /// Takes over the scans of this process's previous round, so that a mirror reads no copy twice.
    pub(super) fn resume_scans(&mut self) {
        let known = self.options.scans.lock();
        for (id, scan) in &mut self.set.scans {
            if let (Some(known), Some((entry, _))) = (known.get(id), self.set.copies.get(id))
                && known.files == entry.files
            {
                *scan = known.clone();
            }
        }
    }
}

async fn scan(
    engine: RecordEngine,
    (entry, dir): (VolumeEntry, PathBuf),
    earlier: Scan,
) -> io::Result<Vec<CorruptRecord>> {
    spawn_blocking(move || (engine.scan)(&entry, &dir, earlier)).await?
}
