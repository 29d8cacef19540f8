//! Fid assignment. `assigner` serves it on the leader, and `forward` takes a follower's requests there.

mod assigner;
mod combiner;
mod fair_share;
pub(crate) mod forward;
mod newcomers;

pub(crate) use assigner::{AssignRequest, Assigner, Assignment};
pub(crate) use combiner::Combiner;
