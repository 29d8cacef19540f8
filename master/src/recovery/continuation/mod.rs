//! How one surviving master continues a cluster whose quorum is lost.
//!
//! `raft::survivor` begins a new timeline offline. The survivor may lack commits that the lost masters
//! acknowledged, so it does not lead until it has caught up from the volume servers. The changes to the
//! replicated state are in `cluster_state::continuation`.
//!
//! - `plan`: which servers are still awaited, or what is adopted from them. Pure.
//! - `controller`: the loop that asks them, and `dulse cluster forget` meanwhile.
//! - `model`: random histories against the properties of `plan`.

mod controller;
#[cfg(test)]
mod model;
mod plan;

pub(crate) use controller::forget;
pub use controller::spawn;
