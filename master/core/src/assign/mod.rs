//! Fid assignment. `assigner` serves it on the leader, and `forward` takes a follower's requests there.

mod assigner;
mod fair_share;
pub mod forward;
mod newcomers;

pub use assigner::Assigner;
pub(crate) use assigner::{AssignRequest, Assignment};
