//! The cluster's feature level: which formats and rules all of its servers understand.

use std::fmt;

use serde::{Deserialize, Serialize};

/// New formats and rules start at a level, so that mixed versions cannot diverge. It never decreases.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The level of a cluster or server that states none.
    pub const INITIAL: Self = Self(1);
    /// Checksummed and versioned catalog rows, fenced garbage collection, and private S3 needles.
    pub const PROTECTED_S3: Self = Self(2);
    /// The highest level that this build supports.
    pub const HIGHEST: Self = Self::PROTECTED_S3;
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self::INITIAL
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
