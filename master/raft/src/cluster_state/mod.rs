//! The state machine that the masters replicate with Raft.
//!
//! It is pure and deterministic: [`ClusterState::apply`] reads no clock and draws no random number,
//! so masters that apply the same commands hold the same state. Soft state, such as liveness and
//! volume sizes, belongs to the topology. Changes of a volume's members are in `volume_change`.

mod command;
pub mod continuation;
mod deleted_ids;
pub mod desired;
pub mod lowering;
pub mod marks;
mod recoding;
mod recovery;
mod refusal;
mod restore;
pub mod roster;
mod state;
mod volume_change;

pub use self::{
    command::{Command, Deletion, Outcome},
    deleted_ids::DeletedIds,
    recoding::{Recoding, TWO_REPLICAS},
    recovery::{Recovery, ids_above},
    refusal::Refusal,
    restore::RestoredVolume,
    state::{ClusterState, Move},
    volume_change::{NextEpoch, VolumeChange},
};
