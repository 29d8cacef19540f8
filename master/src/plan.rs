//! The leader's decisions, as pure functions from what is known to what must be done.

pub use dulse_master_core::plan::{coding, replication};
