//! The cookie of a needle.

use std::fmt;

use serde::{Deserialize, Serialize};

/// 32 random bits that prevent guessing a fid from adjacent ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Cookie(pub u32);

impl Cookie {
    /// Generates a cookie with the thread's cryptographically secure generator.
    pub fn random() -> Self {
        Self(rand::random())
    }
}

impl fmt::Display for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}
