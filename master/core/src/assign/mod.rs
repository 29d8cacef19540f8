//! Assignment of fids to clients. `assigner` serves requests on the leader, and `forward` sends a
//! follower's requests there.

mod assigner;
mod fair_share;
pub mod forward;
mod newcomers;
mod stalls;

pub use assigner::Assigner;
pub(crate) use assigner::{AssignRequest, Assignment};
pub(crate) use stalls::has_detour;
