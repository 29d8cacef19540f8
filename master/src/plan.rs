//! The leader's planning decisions, as pure functions from the cluster's state to the actions to
//! take.

pub use dulse_master_core::plan::{coding, replication};
