//! Erasure coding on a master. Every master polls the volume servers, and the leader acts on what
//! they report. The safety decisions are in [`crate::plan::coding`].
//!
//! - `poll`: collects the reports. `tolerance`, `status`, `metrics`: what operators see.
//! - `sites`: chooses codes and servers for shards. `begin`: the first step of an encoding or
//!   decoding.
//! - `schedule`, `recycle`, `repair`, `balance`, `stalled_decoding`: find the work that is due.
//! - `planner`: one round's decisions. `coordinator`: the loop.

mod balance;
mod begin;
mod cluster_view;
pub mod conversion;
mod coordinator;
mod metrics;
mod planner;
mod poll;
mod recycle;
mod repair;
mod schedule;
mod sites;
mod stalled_decoding;
mod status;
mod tolerance;

pub(crate) use balance::{has_shard_work, movable_shards, shard_targets};
pub use balance::{moves_under_way, plan_shard_moves};
pub use cluster_view::ClusterView;
pub(crate) use coordinator::Coordinator;
pub(crate) use metrics::register_metrics;
#[cfg(test)]
pub(crate) use planner::CodingPlanner;
pub(crate) use planner::is_short_of;
pub(crate) use repair::drain_obstacle;
pub(crate) use schedule::is_membership_stable;
pub use sites::needs_narrower_code;
pub(crate) use stalled_decoding::StalledDecoding;
pub use status::coding_status;
pub(crate) use status::{findings, notices};
pub(crate) use tolerance::{
    DomainKind, DomainMap, VolumeHoldings, has_unrecorded_data, may_hold_data,
};
