//! The state machine that the masters replicate with Raft.
//!
//! It is pure and deterministic: [`ClusterState::apply`] reads no clock and draws no random number,
//! so masters that apply the same commands hold the same state. Soft state, such as liveness and
//! volume sizes, belongs to the topology. Changes of a volume's members are in `volume_change`.

mod command;
pub(crate) mod continuation;
mod deleted_ids;
pub(crate) mod desired;
pub(crate) mod lowering;
pub(crate) mod marks;
mod recoding;
mod recovery;
mod refusal;
mod restore;
pub(crate) mod roster;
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
