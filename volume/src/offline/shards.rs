//! The shards in directories that no server has open.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use dulse_shared::{id::ServerId, wire::ShardId};
use futures_util::{FutureExt, future::BoxFuture};
use tokio::runtime::{Builder, Handle, Runtime};

use super::directory::OfflineError;
use crate::{
    disk::{Disk, OpenMode, ShardFile, parse_shard_name},
    engine::check::Finding,
    erasure::{BaseReader, Descriptor, ShardAccess, ShardProximity, Trailer},
};

/// The shard files of a directory.
pub(super) fn list_shards(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Vec<(ShardId, PathBuf)>, OfflineError> {
    let entries = disk.list(dir).map_err(OfflineError::at(dir))?;
    Ok(entries
        .iter()
        .filter_map(|entry| Some((parse_shard_name(&entry.name)?, dir.join(&entry.name))))
        .collect())
}

fn open_shard(disk: &dyn Disk, id: ShardId, path: &Path) -> io::Result<ShardFile> {
    ShardFile::open(disk.open(path, OpenMode::Read)?, id)
}

/// Verifies every page of the shards in a directory. `progress` is called with the number of
/// additional bytes read.
pub(super) fn check_shards(
    disk: &dyn Disk,
    dir: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<Vec<Finding>, OfflineError> {
    let mut findings = Vec::new();
    for (id, path) in list_shards(disk, dir)? {
        let problem = match open_shard(disk, id, &path).and_then(|shard| shard.verify_all(progress))
        {
            Ok(corrupt) if corrupt.is_empty() => continue,
            Ok(corrupt) => format!("{} pages are corrupt", corrupt.len()),
            Err(error) => error.to_string(),
        };
        findings.push(Finding::Unreadable(format!(
            "{}: {problem}; start the server and run `dulse volume scrub` to have the shard rebuilt",
            path.display()
        )));
    }
    Ok(findings)
}

/// Shards from any number of directories, read like those of a cluster.
#[derive(Debug)]
pub(super) struct LocalShards {
    shards: BTreeMap<ShardId, ShardFile>,
    runtime: Handle,
    /// The runtime behind `runtime`. It is shut down without blocking, because the caller may
    /// itself run on a runtime.
    owned_runtime: Option<Runtime>,
}

impl LocalShards {
    /// Opens the shards in `dirs`. A shard that cannot be opened is skipped, and `note` is called
    /// with the reason.
    pub(super) fn open(
        disk: &dyn Disk,
        dirs: &[&Path],
        note: &mut dyn FnMut(String),
    ) -> Result<Arc<Self>, OfflineError> {
        let mut shards = BTreeMap::new();
        for dir in dirs {
            for (id, path) in list_shards(disk, dir)? {
                match open_shard(disk, id, &path) {
                    Ok(shard) => drop(shards.insert(id, shard)),
                    Err(error) => note(format!("{}: {error}", path.display())),
                }
            }
        }
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_time().build();
        let runtime =
            runtime.map_err(|error| OfflineError(format!("cannot start a thread: {error}")))?;
        Ok(Arc::new(Self {
            shards,
            runtime: runtime.handle().clone(),
            owned_runtime: Some(runtime),
        }))
    }

    /// The number of this base's shards that were found.
    pub(super) fn count(&self, descriptor: &Descriptor) -> usize {
        let numbers = 0..descriptor.code.total_shards();
        numbers.filter(|number| self.shards.contains_key(&descriptor.shard_id(*number))).count()
    }

    /// Returns one base for each volume: the newest that has enough shards, or else the newest of
    /// all.
    pub(super) fn bases(self: &Arc<Self>) -> Vec<BaseReader> {
        let mut trailers: Vec<&Trailer> =
            self.shards.values().map(|shard| &shard.trailer).collect();
        trailers.sort_by_cached_key(|Trailer { descriptor, .. }| {
            let is_readable = self.count(descriptor) >= descriptor.code.data_shards();
            (descriptor.volume, !is_readable, Reverse(descriptor.encoded_in))
        });
        trailers.dedup_by_key(|trailer| trailer.descriptor.volume);
        let base = |trailer: &Trailer| BaseReader {
            descriptor: trailer.descriptor.clone(),
            holders: Arc::default(),
            access: self.clone(),
        };
        trailers.into_iter().map(base).collect()
    }

    fn shard(&self, id: ShardId) -> io::Result<&ShardFile> {
        self.shards
            .get(&id)
            .ok_or_else(|| io::Error::other(format!("shard {} is missing", id.number)))
    }
}

impl Drop for LocalShards {
    fn drop(&mut self) {
        if let Some(runtime) = self.owned_runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl ShardAccess for LocalShards {
    fn fetch(
        &self,
        _: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Bytes>> {
        async move { Ok(self.shard(shard)?.read(pages)?.into()) }.boxed()
    }

    fn describe(&self, _: ServerId, shard: ShardId) -> BoxFuture<'_, io::Result<Trailer>> {
        async move { Ok(self.shard(shard)?.describe()) }.boxed()
    }

    fn scrub(
        &self,
        _: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Vec<u64>>> {
        async move {
            let shard = self.shard(shard)?;
            Ok(shard.verify(pages.start, &shard.read_from_disk(pages)?))
        }
        .boxed()
    }

    fn distance(&self, _: ServerId, _: ShardId) -> ShardProximity {
        ShardProximity::Local
    }

    fn note_slow(&self, _: ServerId) {}

    fn runtime(&self) -> &Handle {
        &self.runtime
    }
}
