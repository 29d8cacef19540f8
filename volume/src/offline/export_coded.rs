//! Opens erasure-coded volumes for an export: a stub with any k shards, or the shards alone.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::id::{ReplicaPlacement, Ttl};

use super::shards::LocalShards;
use crate::{
    disk::{Disk, Stub, VolumeFile},
    engine::map::{Entry, NeedleMap},
    erasure::{BaseReader, Descriptor, ShardAccess},
    format::{CURRENT_VERSION, RowSize, Superblock},
};

/// Where an export finds shards.
#[derive(Clone, Debug, Default)]
pub struct ShardOptions {
    /// Directories with shards, besides the exported one.
    pub dirs: Vec<PathBuf>,
    /// Whether to also export the volumes that have shards but no stub. That revives the needles
    /// which were deleted after the encoding.
    pub without_stubs: bool,
}

/// Connects a stub to `shards`. Fails if there are too few to read it.
pub(super) fn connect(stub: &Stub, shards: &Arc<LocalShards>) -> io::Result<()> {
    check_count(stub.descriptor(), shards)?;
    stub.connect(&(shards.clone() as Arc<dyn ShardAccess>));
    Ok(())
}

fn check_count(descriptor: &Descriptor, shards: &LocalShards) -> io::Result<()> {
    let found = shards.count(descriptor);
    let needed = descriptor.code.data_shards();
    if found >= needed {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "the volume is erasure-coded, and only {found} of the {needed} required shards were found: \
         add the data directories of the other holders with --shards"
    )))
}

/// Creates a stub with an empty log for `base`, in an unnamed file in `dir`.
pub(super) fn temporary_stub(
    disk: &dyn Disk,
    dir: &Path,
    base: &BaseReader,
    shards: &LocalShards,
) -> io::Result<Arc<dyn VolumeFile>> {
    check_count(&base.descriptor, shards)?;
    let placement = ReplicaPlacement::default();
    let ttl = Ttl::NONE;
    let superblock = Superblock {
        version: CURRENT_VERSION,
        placement,
        ttl,
        compaction_revision: 0,
        extra_len: 0,
    };
    Stub::create(disk.spool(dir)?, superblock, base)
}

/// Builds the needle map of a stub's base. Corrupt index rows are an error, because the needles
/// cannot be listed without them.
pub(super) fn base_needles(stub: &Stub) -> io::Result<NeedleMap> {
    let mut map = NeedleMap::default();
    stub.rows(|row| {
        map.insert(row.key, Entry { offset: row.offset, size: RowSize::Live(row.size) });
        Ok(())
    })?;
    Ok(map)
}
