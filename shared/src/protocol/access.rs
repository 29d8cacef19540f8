//! What masters and volume servers tell each other about the clients of their ports.

use serde::{Deserialize, Serialize};

use crate::net::{refusals::RefusalCount, token::TokenKeys};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessReport {
    /// The untrusted clients that the server has refused most often.
    pub refusals: Vec<RefusalCount>,
    /// Whether the server takes every user of its machine for its own.
    pub admits_all_local_users: bool,
}

impl AccessReport {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The settings that close a server's fid API to anonymous clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Protections {
    pub read_key: bool,
    pub write_key: bool,
    pub s3_only: bool,
}

impl Protections {
    pub fn of(tokens: &TokenKeys, s3_only: bool) -> Self {
        Self { read_key: tokens.read.is_some(), write_key: tokens.write.is_some(), s3_only }
    }
}
