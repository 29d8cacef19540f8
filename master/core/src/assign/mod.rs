//! Assignment of fids to clients. `assigner` serves requests on the leader, and `forward` sends a
//! follower's requests there.

mod assigner;
mod fair_share;
pub mod forward;
mod large_uploads;
mod newcomers;
mod request;
mod stalls;
mod substitutes;
mod waiting;

pub use assigner::Assigner;
pub(crate) use assigner::Assignment;
pub(crate) use request::AssignRequest;
pub(crate) use stalls::has_detour;
