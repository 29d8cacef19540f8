//! The built-in permissions that a user or an access key has on buckets, without any policy.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The bucket name that stands for all buckets.
pub const ALL_BUCKETS: &str = "*";

/// A built-in permission on a bucket. Each permission includes the preceding ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Permission {
    /// The permission to read and list objects.
    Read,
    /// The permission to also store and delete objects.
    Write,
    /// The permission to also change the bucket, ACLs and object locks.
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

/// Built-in permissions by bucket name. An empty list lets its holder create and use its own
/// buckets.
pub type Rights = Vec<(String, Permission)>;
