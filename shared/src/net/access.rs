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
    /// Only masters have this flag.
    pub trusted_uploads_only: bool,
}

impl Protections {
    pub fn of(tokens: &TokenKeys, s3_only: bool) -> Self {
        Self {
            read_key: tokens.read.is_some(),
            write_key: tokens.write.is_some(),
            s3_only,
            trusted_uploads_only: false,
        }
    }

    /// The protections that both have.
    pub fn shared_with(self, other: Self) -> Self {
        Self {
            read_key: self.read_key && other.read_key,
            write_key: self.write_key && other.write_key,
            s3_only: self.s3_only && other.s3_only,
            trusted_uploads_only: self.trusted_uploads_only && other.trusted_uploads_only,
        }
    }

    /// The protections that either has.
    pub fn combined_with(self, other: Self) -> Self {
        Self {
            read_key: self.read_key || other.read_key,
            write_key: self.write_key || other.write_key,
            s3_only: self.s3_only || other.s3_only,
            trusted_uploads_only: self.trusted_uploads_only || other.trusted_uploads_only,
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
