//! The state machine that the masters replicate with Raft. It is pure and deterministic.

pub use dulse_master_raft::cluster_state::{
    ClusterState, Command, DeletedIds, Deletion, Move, NextEpoch, Outcome, Recoding, Recovery,
    Refusal, RestoredVolume, VolumeChange,
};
