//! What heartbeats say about the copies of replicas: how much of each has arrived, and why one has
//! failed.

use std::{collections::BTreeMap, fmt::Display, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{bounded_sentence, pending_copies::CopyState},
};
use parking_lot::Mutex;

use super::Store;

/// How long an error is reported. The leader tries a failed target again well within this time.
const ERROR_LIFETIME: Duration = Duration::from_secs(600);
/// The maximum number of errors that are kept, to bound the size of a heartbeat.
const MAX_ERRORS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct CopyStates {
    received_bytes: Mutex<BTreeMap<VolumeId, u64>>,
    errors: Mutex<BTreeMap<VolumeId, (String, BootTime)>>,
}

/// Records how many bytes of a copy's `.dat` have arrived. `None` ends the copy.
pub(crate) fn note_received(store: &Store, id: VolumeId, bytes: Option<u64>) {
    let mut received = store.0.copy_states.received_bytes.lock();
    match bytes {
        Some(bytes) => received.insert(id, bytes),
        None => received.remove(&id),
    };
}

/// Records why a volume could not be received or sent. It may displace the oldest error.
pub(crate) fn note_copy_error(store: &Store, id: VolumeId, error: &dyn Display) {
    let mut errors = store.0.copy_states.errors.lock();
    errors.insert(id, (bounded_sentence(&error.to_string()), store.shared().clock.boot()));
    if errors.len() > MAX_ERRORS
        && let Some(oldest) = errors.iter().min_by_key(|(_, (_, at))| *at).map(|(id, _)| *id)
    {
        errors.remove(&oldest);
    }
}

pub(crate) fn copy_states(store: &Store) -> Vec<CopyState> {
    let mut received = store.0.copy_states.received_bytes.lock().clone();
    let mut errors = store.0.copy_states.errors.lock();
    errors.retain(|_, (_, at)| store.shared().clock.since(*at) < ERROR_LIFETIME);
    let mut states = Vec::new();
    for (&volume, (error, _)) in errors.iter() {
        let received_bytes = received.remove(&volume);
        states.push(CopyState { volume, received_bytes, error: Some(error.clone()) });
    }
    for (volume, bytes) in received {
        states.push(CopyState { volume, received_bytes: Some(bytes), error: None });
    }
    states
}
