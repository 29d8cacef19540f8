//! Recovery from the loss of the masters' quorum. Both methods read the volumes' configurations
//! from the sidecars on the volume servers.
//!
//! - `takeover`: all masters are lost, and empty ones take the cluster over.
//! - `continuation`: one master has survived, and continues on a new timeline.

pub mod continuation;
pub(crate) mod takeover;
