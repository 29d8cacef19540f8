//! What masters and volume servers report about the clients of their ports.

use serde::{Deserialize, Serialize};

use crate::net::refusals::RefusalCount;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessReport {
    /// The untrusted clients that the server has refused most often, or would have.
    pub refusals: Vec<RefusalCount>,
    /// Whether the server takes every user of its machine for its own.
    pub admits_all_local_users: bool,
}

impl AccessReport {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
