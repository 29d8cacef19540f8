//! The mark of a needle that is one chunk of a large file.
//!
//! A marked needle is no file in its own right. Listings leave it out, and an erase deletes it once no
//! manifest lists it. The mark can harm only the needle that carries it.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The parameter of an upload that sets the mark.
pub const PARAMETER: &str = "chunkOf";

/// The random id that the chunks of one upload share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UploadId(u64);

#[derive(Debug, thiserror::Error)]
#[error("expected the id of an upload, which has 16 hex digits")]
pub struct ParseUploadIdError;

impl UploadId {
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// The query parameter that marks a needle as a chunk of this upload.
    pub fn parameter(self) -> String {
        format!("{PARAMETER}={self}")
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for UploadId {
    type Err = ParseUploadIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let has_form = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = u64::from_str_radix(text, 16).ok().filter(|_| has_form);
        id.map(Self).ok_or(ParseUploadIdError)
    }
}
