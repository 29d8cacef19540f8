//! Exports the needles of a directory's volumes as files.
//!
//! Each volume gets a subdirectory of the output directory, which must be empty, and each live
//! needle a new file in it. Nothing is ever overwritten, whatever the needles' names. Every needle
//! is verified, and a corrupt one is reported and skipped.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{Collection, Fid, NeedleKey, VolumeId},
};

pub use super::export_coded::ShardOptions;
use super::{
    directory::{Directory, OfflineError},
    export_coded::{base_needles, connect, temporary_stub},
    export_name::{distinct_name, safe_name},
    export_search::find_needles,
    shards::LocalShards,
    volume_files::VolumeFiles,
};
use crate::{
    disk::{Disk, OpenMode, SectorDisk, VolumeFile, VolumeName, read_exact_at, write_all_at},
    engine::{
        findings::Findings,
        map::NeedleMap,
        open::{OpenError, Subject, read_sidecar},
    },
    erasure::BaseReader,
    format::{CURRENT_VERSION, GzipTable, Needle, RowSize, Version, record_len},
    io::gunzip,
};

/// The maximum number of file names that are tried for one needle.
const MAX_ATTEMPTS: u32 = 1000;

/// Which volumes to export, and how.
#[derive(Clone, Debug, Default)]
pub struct ExportOptions {
    pub collection: Option<Collection>,
    pub volume: Option<VolumeId>,
    /// Whether gzipped data is exported without decompression.
    pub is_raw: bool,
}

/// The result of an export.
#[derive(Debug, Default)]
pub struct ExportReport {
    /// The number of files that were written.
    pub files: u64,
    /// The total size of the files that were written.
    pub bytes: u64,
    /// The number of needles that were skipped because they have expired.
    pub expired: u64,
    /// The needles and volumes that could not be exported, each with its reason.
    pub problems: Findings<String>,
}

impl ExportOptions {
    fn wants(&self, name: &VolumeName) -> bool {
        self.volume.is_none_or(|id| id == name.id)
            && self.collection.as_ref().is_none_or(|wanted| *wanted == name.collection)
    }

    /// Describes the selected volumes, as text to follow the word "volume". `None` if all are
    /// selected.
    fn in_words(&self) -> Option<String> {
        let collection = |name: &Collection| format!("in collection {:?}", name.as_str());
        match (self.volume, &self.collection) {
            (None, None) => None,
            (Some(id), None) => Some(id.to_string()),
            (None, Some(name)) => Some(collection(name)),
            (Some(id), Some(name)) => Some(format!("{id} {}", collection(name))),
        }
    }
}

/// Writes the live needles of the directory `dir` into `out`. `progress` is called with the number
/// of additional bytes read: each volume file counts once for the search, and once for its needles.
/// The shards of erasure-coded volumes are also read from the directories in `shard_options`.
pub fn export_dir(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    out: &Path,
    options: &ExportOptions,
    shard_options: &ShardOptions,
    clock: &Clock,
    progress: &mut dyn FnMut(u64),
) -> Result<ExportReport, OfflineError> {
    let disk: &Arc<dyn Disk> = &(Arc::new(SectorDisk::new(disk.clone(), None)) as _);
    let directory = Directory::read(&**disk, dir)?;
    let _lock = disk.lock(dir).map_err(OfflineError::at(dir))?;
    let mut report = ExportReport::default();
    let dirs: Vec<&Path> = shard_options.dirs.iter().map(PathBuf::as_path).chain([dir]).collect();
    let shards = LocalShards::open(&**disk, &dirs, &mut |problem| report.problems.push(problem))?;
    let name_of = |base: &BaseReader| VolumeName {
        collection: base.descriptor.collection.clone(),
        id: base.descriptor.volume,
    };
    let mut stubless = if shard_options.without_stubs { shards.bases() } else { Vec::new() };
    stubless.retain(|base| {
        options.wants(&name_of(base)) && !directory.volumes.contains(&name_of(base))
    });
    let wanted: Vec<_> = directory.volumes.iter().filter(|name| options.wants(name)).collect();
    if wanted.is_empty()
        && stubless.is_empty()
        && let Some(wanted) = options.in_words()
    {
        return Err(OfflineError(format!(
            "{} contains no volume {wanted}: list its volumes with `dulse check --json`",
            dir.display()
        )));
    }
    disk.create_dir(out).map_err(OfflineError::at(out))?;
    if !disk.list(out).map_err(OfflineError::at(out))?.is_empty() {
        return Err(OfflineError(format!(
            "output directory {} is not empty: specify a new or empty directory",
            out.display()
        )));
    }
    let mut export =
        Export { disk, dir, out, options, shards, now_secs: clock.wall_secs(), report };
    for name in wanted {
        export.volume(name, progress)?;
    }
    for base in stubless {
        export.base(&name_of(&base), &base, progress)?;
    }
    Ok(export.report)
}

struct Export<'a> {
    disk: &'a Arc<dyn Disk>,
    dir: &'a Path,
    out: &'a Path,
    options: &'a ExportOptions,
    shards: Arc<LocalShards>,
    now_secs: u64,
    report: ExportReport,
}

/// The file that needles are read from.
#[derive(Clone, Copy)]
struct Source<'a> {
    dat: &'a dyn VolumeFile,
    dat_len: u64,
    version: Version,
    own_from: u64,
}

impl Export<'_> {
    fn volume(
        &mut self,
        name: &VolumeName,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), OfflineError> {
        let (files, found) = match self.search(name, progress) {
            Ok(searched) => searched,
            Err(error) => {
                self.report.problems.push(format!("cannot export volume {}: {error}", name.id));
                return Ok(());
            }
        };
        let Subject { dat, dat_len, superblock, facts, .. } = files.subject();
        let own_from = facts.map_or(u64::MAX, |facts| facts.own_from);
        let source = Source { dat, dat_len, version: superblock.version, own_from };
        self.needles(name, source, &found, progress)
    }

    /// Exports all needles of a coded volume that has no stub, including those deleted after its
    /// encoding.
    fn base(
        &mut self,
        name: &VolumeName,
        base: &BaseReader,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), OfflineError> {
        let opened = temporary_stub(&**self.disk, self.out, base, &self.shards).and_then(|dat| {
            Ok((dat.stub().map(base_needles).transpose()?.unwrap_or_default(), dat))
        });
        match opened {
            Ok((found, dat)) => {
                let source = Source {
                    dat: &*dat,
                    dat_len: base.descriptor.records_end,
                    version: CURRENT_VERSION,
                    own_from: base.descriptor.own_from,
                };
                self.needles(name, source, &found, progress)
            }
            Err(error) => {
                self.report.problems.push(format!("volume {}: {error}", name.id));
                Ok(())
            }
        }
    }

    fn needles(
        &mut self,
        name: &VolumeName,
        source: Source<'_>,
        found: &NeedleMap,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), OfflineError> {
        let mut live: Vec<(u64, u32, NeedleKey)> = Vec::new();
        for (key, entry) in found.iter() {
            if let RowSize::Live(size) = entry.size {
                live.push((entry.offset.as_bytes(), size, key));
            }
        }
        // Sort by offset, so that the disk is read sequentially.
        live.sort_unstable();
        let into = self.out.join(name.stem());
        self.disk.create_dir(&into).map_err(OfflineError::at(&into))?;
        for (offset, size, key) in live {
            let len = record_len(size, source.version);
            match read_needle(source, offset, len) {
                Ok(needle) if needle.key == key => self.needle(name, &needle, &into)?,
                Ok(_) => self.lost(name, key, "the index points to a different record"),
                Err(reason) => self.lost(name, key, &reason),
            }
            progress(len);
        }
        Ok(())
    }

    /// Opens a volume, and finds its live needles.
    fn search(
        &mut self,
        name: &VolumeName,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(VolumeFiles, NeedleMap), OpenError> {
        let path = name.dat(self.dir);
        let sidecar = read_sidecar(&**self.disk, self.dir, name)?;
        let files = VolumeFiles::open(self.disk, self.dir, name, sidecar.as_ref())?;
        if let Some(damage) = &files.damage {
            tracing::warn!("exporting volume {} despite this damage: {damage}", name.id);
        }
        if let Some(stub) = files.dat.stub() {
            connect(stub, &self.shards).map_err(OpenError::at(&path))?;
        }
        let mut on_gap = |gap| self.report.problems.push(format!("{}: {gap}", path.display()));
        let found = find_needles(&files.subject(), &mut on_gap, progress);
        Ok((files, found.map_err(OpenError::at(&path))?))
    }

    fn lost(&mut self, name: &VolumeName, key: NeedleKey, reason: &str) {
        self.report.problems.push(format!(
            "{}: cannot export needle {key}: {reason}",
            name.dat(self.dir).display()
        ));
    }

    fn needle(
        &mut self,
        name: &VolumeName,
        needle: &Needle,
        into: &Path,
    ) -> Result<(), OfflineError> {
        if needle.meta.is_draft() {
            return Ok(());
        }
        let expires_at = needle.meta.expires_at_secs(needle.ts);
        if expires_at.is_some_and(|expires_at| expires_at <= self.now_secs) {
            self.report.expired += 1;
            return Ok(());
        }
        let fid = Fid { volume: name.id, key: needle.key, cookie: needle.cookie };
        let mut file_name = safe_name(needle.meta.name.as_deref(), &fid);
        if needle.meta.is_chunk_manifest {
            file_name.push_str(".chunks.json");
        }
        let is_packed = needle.meta.is_gzipped && gunzip::is_gzip(&needle.data);
        // A raw export has the bytes that were uploaded, so dulse's own compression is always undone.
        let keeps_gzip = self.options.is_raw && !GzipTable::is_in(&needle.meta);
        let unpacked = is_packed && !keeps_gzip && self.can_unpack(&fid, &needle.data);
        if is_packed && !unpacked {
            file_name.push_str(".gz");
        }
        let (path, file) = self.create(into, &file_name, &fid)?;
        let written = write_data(&*file, &needle.data, unpacked);
        self.report.bytes += written.map_err(OfflineError::at(&path))?;
        self.report.files += 1;
        Ok(())
    }

    /// Whether gzipped data decompresses without an error. If not, reports that, and the caller
    /// exports it still compressed.
    fn can_unpack(&mut self, fid: &Fid, data: &Bytes) -> bool {
        match gunzip::measure(&data[..], |_| {}) {
            Ok(_) => true,
            Err(error) => {
                self.report.problems.push(format!("cannot decompress {fid}: {error}"));
                false
            }
        }
    }

    /// Creates the output file for a needle, under the first name that is not taken.
    fn create(
        &self,
        into: &Path,
        name: &str,
        fid: &Fid,
    ) -> Result<(PathBuf, Arc<dyn VolumeFile>), OfflineError> {
        let mut path = into.join(name);
        for attempt in 0..MAX_ATTEMPTS {
            match self.disk.open(&path, OpenMode::CreateNew) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    path = into.join(distinct_name(name, fid, attempt));
                }
                file => return Ok((path.clone(), file.map_err(OfflineError::at(&path))?)),
            }
        }
        Err(OfflineError::at(&path)(io::ErrorKind::AlreadyExists.into()))
    }
}

fn read_needle(source: Source<'_>, offset: u64, len: u64) -> Result<Needle, String> {
    if offset.saturating_add(len) > source.dat_len {
        return Err("the record extends past the end of the volume file".to_owned());
    }
    let capacity = usize::try_from(len).map_err(|error| error.to_string())?;
    let mut record = vec![0; capacity];
    read_exact_at(source.dat, &mut record, offset).map_err(|error| error.to_string())?;
    let needle = Needle::decode(record.into(), source.version, offset >= source.own_from);
    needle.map_err(|error| error.to_string())
}

/// Writes a needle's data to the file, decompressing it if `unpacked` is set. Returns the number of
/// bytes written.
fn write_data(file: &dyn VolumeFile, data: &Bytes, unpacked: bool) -> io::Result<u64> {
    if !unpacked {
        write_all_at(file, &mut [IoSlice::new(data)], 0)?;
        return Ok(data.len() as u64);
    }
    let mut position = 0;
    let mut outcome = Ok(());
    let len = gunzip::measure(&data[..], |piece| {
        if outcome.is_ok() {
            outcome = write_all_at(file, &mut [IoSlice::new(piece)], position);
            position += piece.len() as u64;
        }
    })?;
    outcome.map(|()| len)
}
