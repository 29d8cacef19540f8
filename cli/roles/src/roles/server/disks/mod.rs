//! `dulse server` with several directories: each disk is a failure domain.
//!
//! Every disk has a volume server of its own, and three of them a master each (with `--peers`, one or
//! none). These roles start and fail independently. The usual ports belong to the process, which routes
//! their requests to running roles.
//!
//! - [`plan`], [`ports`], [`discovery`]: what is checked before anything starts.
//! - [`roster`], [`ownership`], [`state`]: which disk is which, and where the masters belong. Pure.
//! - [`directory`], [`monitor`]: whether a disk works, and when an empty one is a replacement.
//! - [`supervisor`]: starts, stops and restarts each role.
//! - [`evacuation`]: how a master leaves a drained disk.
//! - [`crate::routing::disks`]: which role gets a request.
//! - [`maintenance`]: reports failed disks, and refills replaced ones.

mod directory;
mod discovery;
mod evacuation;
mod machine;
mod maintenance;
mod monitor;
mod ownership;
mod plan;
mod ports;
mod roster;
mod start;
mod state;
mod supervisor;

pub use discovery::is_listed_on;
pub(super) use discovery::{is_one_of_several, lacks_master_disk, refuse_one_of_several};
pub(super) use plan::{DiskPlan, LOCAL_MASTERS};
pub(super) use start::SeveralDisks;
