//! The replicated state machine: what the masters agree on.
//!
//! Pure and deterministic: [`ClusterState::apply`] reads no clock and draws no random number, so
//! every master that applies the same commands holds the same state. Soft facts (who is alive,
//! how full a volume is) live in the topology, never here.
//! What changes the members of a volume is in the module `volume_change`.

mod command;
pub(crate) mod continuation;
mod deleted_ids;
pub(crate) mod desired;
mod recoding;
mod recovery;
mod refusal;
mod restore;
mod state;
mod volume_change;

pub use self::{
    command::{Command, Deletion, Outcome},
    deleted_ids::DeletedIds,
    recoding::Recoding,
    recovery::Recovery,
    refusal::Refusal,
    restore::RestoredVolume,
    state::{ClusterState, Move},
    volume_change::{NextEpoch, VolumeChange},
};
pub(crate) use self::{recoding::TWO_REPLICAS, recovery::ids_above};
