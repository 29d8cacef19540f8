//! The built-in permissions that a user or an access key has on buckets, without any policy.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The bucket name that stands for all buckets.
pub const ALL_BUCKETS: &str = "*";

/// What a key may do in a bucket. Each permission includes the preceding ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// Read and list objects.
    Read,
    /// Store and delete objects.
    Write,
    /// Change the bucket, ACLs and locks.
    All,
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::All => "all",
        })
    }
}

/// Built-in permissions by bucket. An empty list allows creating buckets.
pub type Rights = Vec<(String, Permission)>;
