//! Operator commands, which only the leader serves. A command validates its request and commits the intent. The
//! loops in `control` and `coding` then copy the data, so the work survives a change of leader.
//!
//! `dispatch` is the entry point for commands on replicas, servers and collections. `actions` adds previews
//! and progress to them, for the admin pages.

pub(crate) mod actions;
pub(crate) mod announcement;
pub mod colocation;
mod copies;
pub(crate) mod dispatch;
mod lowering;
mod maintenance;
mod moves;
pub(crate) mod removal;
mod repair;
mod replication;
mod reset;
pub(crate) mod response;
pub(crate) mod restore;
