//! Lists a server's corrupt needles for its heartbeats.

use dulse_shared::wire::corruption::CorruptReplica;

use crate::store::{ReportTable, Store};

/// The maximum number of replicas in the list, which bounds a heartbeat's size.
const MAX_REPLICAS: usize = 1_000;
/// The maximum number of keys in the list. The replicas get equal shares.
const MAX_KEYS: usize = 4 * MAX_REPLICAS;

pub(super) fn corrupt_replicas(store: &Store) -> Vec<CorruptReplica> {
    let mut volumes = ReportTable::corrupt_volumes(store);
    volumes.truncate(MAX_REPLICAS);
    let replicas = volumes.iter().map(|volume| {
        let mut keys = volume.scrubbed().bad_keys();
        keys.sort_unstable();
        keys.dedup();
        let count = keys.len();
        keys.truncate(MAX_KEYS / volumes.len());
        let dir = volume.dir().path().display().to_string();
        CorruptReplica { volume: volume.id(), dir, count, keys }
    });
    replicas.filter(|replica| replica.count > 0).collect()
}
