//! The name of a collection.

use std::{fmt, str::FromStr, sync::Arc};

/// A collection's name: empty for the default one, else up to 128 bytes of text without slashes.
///
/// The restrictions keep it safe to use in file names. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Collection(Arc<str>);

impl Collection {
    /// The longest name, in bytes.
    pub const MAX_LEN: usize = 128;

    /// The name, empty for the default collection.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether this is the default collection, whose name is empty.
    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this is the collection in which S3 stores its objects.
    pub fn is_s3(&self) -> bool {
        self.as_str() == "s3"
    }
}

impl Default for Collection {
    fn default() -> Self {
        Self(Arc::from(""))
    }
}

impl fmt::Display for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid collection name {0:?}: expected at most 128 bytes of text without slashes")]
pub struct ParseCollectionError(pub String);

impl FromStr for Collection {
    type Err = ParseCollectionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_slash = |c: char| c == '/' || c == '\\';
        let is_valid =
            text.len() <= Self::MAX_LEN && !text.contains(|c: char| c.is_control() || is_slash(c));
        if is_valid { Ok(Self(Arc::from(text))) } else { Err(ParseCollectionError(text.into())) }
    }
}

crate::json_text!(Collection);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_name_cannot_be_a_path() {
        for good in ["pics_2-a", "my.bucket", "a b", "..", "ü"] {
            assert!(
                good.parse::<Collection>().is_ok(),
                "{good:?}: a number follows it in file names"
            );
        }
        assert!("".parse::<Collection>().unwrap().is_default());
        for bad in ["a/b", "../b", "a\\b", "a\n", "\0", &"x".repeat(129)] {
            assert!(bad.parse::<Collection>().is_err(), "{bad:?}");
        }
    }
}
