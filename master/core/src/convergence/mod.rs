//! What the leader does without an operator, beyond repair and erasure coding. It needs feature level 3.
//!
//! - `served`: which layouts are in use.
//! - `defaults`: records the default replication on which all voters agree.
//! - `raise`: gives the volumes of a lower default their replicas.
//! - `separation`: moves replicas that share a machine apart.
//! - `space`: moves replicas and shards when that lets a layout grow.
//! - `planner`: which of these is due, or the move of a stub that cannot be decoded.
//! - `controller`: the loop.

mod controller;
mod defaults;
mod planner;
mod raise;
mod separation;
mod served;
mod space;

pub(crate) use controller::run;
pub(crate) use defaults::DEFAULT_REPLICATION_ROUTE;
pub use defaults::{flags_of_others, record_default};
#[cfg(test)]
pub(crate) use planner::{ConvergencePlanner, Step};
pub(crate) use raise::{next_raise, pending_raises};
pub(crate) use separation::{crowded_volumes, machine_count};
pub(crate) use served::{ServedLayout, served_layouts};
#[cfg(test)]
pub(crate) use space::Movable;
pub(crate) use space::plan_space;
