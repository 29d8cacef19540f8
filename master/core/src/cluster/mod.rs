//! This master's knowledge of the cluster, which every loop and route shares as a [`Cluster`].
//!
//! - `handle`: the replicated state, the topology and the layouts built from both, within `rebuild_budget`.
//! - `revision`: lets loops skip their rounds while none of those change.
//! - `forward`: takes a request to the leader.
//! - `deaths`: ends the wait for a volume server that was declared dead.
//! - `leases`: the read leases that the leader grants from memory.
//! - `boards`, `events`, `activity`: what the loops publish.
//! - `upgrade`: raises the feature level. `rollback`, `tenure`: detect masters that lost history.
//! - `volume_ids`: skips the ids that a lost history may have used.

pub mod activity;
pub mod boards;
pub(crate) mod deaths;
mod events;
pub mod forward;
mod handle;
mod leases;
mod names;
mod rebuild_budget;
pub(crate) mod revision;
pub mod rollback;
mod tenure;
pub mod upgrade;
pub(crate) mod volume_ids;

pub use handle::Cluster;
