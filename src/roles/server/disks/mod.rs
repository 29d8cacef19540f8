//! `dulse server` with several directories: each disk is a failure domain.
//!
//! Every disk has a volume server of its own, and three of them a master each (one, with `--peers`). These
//! roles start and fail independently. The usual ports belong to the process, and lead to those that run.
//!
//! - [`plan`], [`ports`], [`survey`]: what is checked before anything starts.
//! - [`roster`], [`ownership`], [`state`]: which disk is which, and where the masters belong. Pure.
//! - [`directory`], [`watch`]: whether a disk works, and when an empty one is a replacement.
//! - [`keepers`]: the life of a role.
//! - [`evacuation`]: how a master leaves a drained disk.
//! - [`routing`]: which role gets a request.
//! - [`upkeep`]: what an operator would otherwise do.

mod directory;
mod evacuation;
mod keepers;
mod machine;
mod ownership;
mod plan;
mod ports;
mod roster;
mod routing;
mod start;
mod state;
mod survey;
mod upkeep;
mod watch;

pub(super) use plan::DiskPlan;
pub(super) use start::SeveralDisks;
pub(super) use survey::refuse_one_of_several;
