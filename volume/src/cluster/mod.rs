//! This server as part of the cluster: what it reports to the masters, and what they order it to
//! do.
//!
//! - `masters`: which masters it reports to. `heartbeat`: the reports. `orders`: what their
//!   responses cause.
//! - `access`: what the masters say about clients.
//! - `deltas`: the volumes that a master has yet to hear about.
//! - `upkeep`: the disk work before a heartbeat. `disk_work`: keeps heartbeats from waiting for it.
//! - `redundancy`: finds the volumes of a refused server whose records the cluster also has.
//! - `second_copies`: compares a second copy of an adopted volume with a member, and sets it aside.
//! - `watch`: the long poll that tells this server of configuration changes, and the master of a
//!   crash.
//! - `warnings`: early signs of trouble that heartbeats include.
//! - `periods`: what a raised feature level changes in open replicas.
//! - `saved_copies`: copies a drained server's saved files. `erase`: the routes of an erase.
//! - `admin`: the routes of the cluster port.

pub(crate) mod access;
pub mod admin;
mod corruption;
mod deltas;
mod disk_work;
pub(crate) mod erase;
pub mod heartbeat;
mod heartbeat_error;
mod heartbeat_request;
pub mod masters;
mod orders;
mod periods;
mod redundancy;
pub(crate) mod report_context;
pub(crate) mod report_numbers;
pub(crate) mod saved_copies;
mod second_copies;
pub(crate) mod tokens;
mod upkeep;
mod warnings;
mod watch;
#[cfg(test)]
mod worn_disk_tests;
