//! Failover and repair of replicated volumes: the leader's side of the replication protocol.
//!
//! - `controller`: the loop, and all of its I/O.
//! - `planner`: what the leader tracks between rounds, and the input for [`crate::plan::replication`].
//! - `degraded`, `staged_moves`: its state for one volume, and for the moves with a staged copy.
//! - `facts`: predicates on the replicas of one volume.

mod controller;
mod degraded;
mod facts;
mod planner;
mod staged_moves;

pub(crate) use controller::ReplicationController;
pub(crate) use facts::{awaited_member, is_being_created};
pub use facts::{configure_requests, is_move_complete, neighbours};
#[cfg(test)]
pub(crate) use planner::{RepairPlanner, Round};
