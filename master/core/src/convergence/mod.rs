//! The leader's automatic data movement, other than repair and erasure coding. It needs feature
//! level 3.
//!
//! - `served`: finds the layouts that are in use.
//! - `defaults`: records the default replication on which all voters agree.
//! - `raise`: adds replicas to volumes that were created under a lower default.
//! - `separation`: separates replicas that are too close together.
//! - `space`: moves replicas and shards when that lets a layout grow.
//! - `planner`: decides which of these is due, and moves an unreadable replica, or a stub that has no
//!   space to be decoded.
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
pub(crate) use separation::{CrowdedVolume, Hindrance, crowded_volumes};
pub(crate) use served::{ServedLayout, served_layouts};
#[cfg(test)]
pub(crate) use space::Movable;
pub(crate) use space::plan_space;
