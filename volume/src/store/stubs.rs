//! Connects the stubs among a server's volumes to their shards.

use std::{io, sync::Arc};

use super::{Neighbours, Store};
use crate::{
    disk::{OpenMode, Stub, VolumeFile, staged_path},
    engine::{
        base::{base_of, holds_data, stub_file},
        volume::Volume,
    },
    erasure::{ShardAccess, confirm_shards},
};

/// Makes all present and future stubs of `store` read their shards through `access`.
pub(crate) fn connect_stubs(store: &Store, access: Arc<dyn ShardAccess>) {
    store.0.shard_access.get_or_init(|| access);
    store.open_volumes().iter().for_each(|volume| connect_stub(store, volume));
}

pub(super) fn connect_stub(store: &Store, volume: &Volume) {
    let file = stub_file(volume);
    let stub = file.as_deref().and_then(VolumeFile::stub);
    if let Some((stub, access)) = stub.zip(store.0.shard_access.get()) {
        stub.connect(access);
    }
}

/// The addresses of other servers, for a reader of shards that must not keep the store and its
/// locks alive.
pub(crate) fn shared_neighbours(store: &Store) -> Arc<Neighbours> {
    store.0.neighbours.clone()
}

/// Fails if a received stub would replace the data in `old` while some shard of that stub is not
/// intact.
pub(super) fn check_staged_stub(store: &Store, old: &Volume) -> io::Result<()> {
    let path = staged_path(&old.name().dat(old.dir().path()));
    let staged = Stub::wrap(old.dir().files().open(&path, OpenMode::Read)?)?;
    let Some(new) = staged.stub().map(Stub::generation) else { return Ok(()) };
    if old.report().live_needles == 0 || base_of(old) == Some(new) || !holds_data(old) {
        return Ok(());
    }
    let config = old.config();
    let coding = config.coding.as_deref();
    let generation = coding.and_then(|coding| coding.generation(new).or(coding.active()));
    let (generation, access) = generation
        .zip(store.0.shard_access.get())
        .ok_or_else(|| io::Error::other("the received replica refers to unknown shards"))?;
    access.runtime().block_on(confirm_shards(&**access, old.id(), generation)).map(drop)
}
