//! What a restore is asked to do, and how it tells what it has done.

use std::{fmt, str::FromStr};

use crate::api::{check_bucket_name, foreign::check_key};

/// The objects to restore, written as `s3://BUCKET`, `s3://BUCKET/PREFIX/` or `s3://BUCKET/KEY`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObjectTarget {
    pub bucket: String,
    pub scope: KeyScope,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyScope {
    Bucket,
    /// The keys that begin with this text, which ends in a slash.
    Prefix(String),
    Key(String),
}

pub struct RestoreRequest {
    pub target: ObjectTarget,
    /// The bucket that receives a private copy. `None` for the target's own bucket.
    pub destination: Option<String>,
    /// The user who owns the receiving bucket, if that is not its owner in the backup.
    pub owner: Option<String>,
    pub overwrites: bool,
    pub is_dry_run: bool,
    /// Whether the backup is of an unrelated cluster, in which the same names are other identities.
    pub is_foreign: bool,
}

/// What a restore did with one object version or file, or would do in a dry run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It was missing or corrupt, and is back.
    Restored,
    /// Other content was overwritten.
    Replaced,
    /// The cluster already has it.
    Unchanged,
    /// The cluster has other content, which is left alone.
    Differs,
    /// An enabled lifecycle rule would have expired it.
    Expired,
    /// It is not restored, for this reason.
    Failed(String),
}

/// Something that a restore leaves out, although it does not fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Omission {
    /// A version has returned without some grants of its ACL.
    Acl,
    /// The cluster lacks a noncurrent version, which an existing bucket does not take.
    NoncurrentVersion,
    /// An unchanged object was not read, so unknown damage in it is not repaired.
    Read,
}

/// A number of keys, and the bytes of their versions that a restore compares or copies.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Amount {
    pub keys: u64,
    pub bytes: u64,
}

/// Receives the results of a restore as they occur.
pub trait RestoreReport {
    /// Reports how much of the target is done.
    fn progress(&self, done: Amount, total: Amount);

    fn omitted(&self, omission: Omission);

    /// Reports an outcome. `version_id` is set if the version returns under that id.
    fn object(&self, bucket: &str, key: &str, version_id: Option<&str>, outcome: Outcome);

    /// Reports that the bucket is created for this owner, or for an administrator.
    fn new_bucket(&self, bucket: &str, owner: Option<&str>);

    fn note(&self, text: String);
}

impl KeyScope {
    pub(super) fn text(&self) -> &str {
        match self {
            Self::Bucket => "",
            Self::Prefix(text) | Self::Key(text) => text,
        }
    }
}

impl FromStr for ObjectTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let path = text.strip_prefix("s3://").ok_or("expected s3://BUCKET/KEY")?;
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        check_bucket_name(bucket)?;
        let scope = if key.is_empty() {
            KeyScope::Bucket
        } else {
            check_key(key)?;
            let scope = if key.ends_with('/') { KeyScope::Prefix } else { KeyScope::Key };
            scope(key.to_owned())
        };
        Ok(Self { bucket: bucket.to_owned(), scope })
    }
}

impl ObjectTarget {
    /// The target as a command takes it, without the escapes of its `Display`.
    pub fn argument(&self) -> String {
        format!("s3://{}/{}", self.bucket, self.scope.text())
    }
}

impl fmt::Display for ObjectTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.scope.text().escape_debug())
    }
}

impl RestoreRequest {
    /// The name of the bucket that receives the objects.
    pub(super) fn bucket(&self) -> &str {
        self.destination.as_deref().unwrap_or(&self.target.bucket)
    }

    /// Whether the backup's owner, ACLs and policy are left behind.
    pub(super) fn is_private(&self) -> bool {
        self.destination.is_some() || self.is_foreign
    }

    /// Whether the receiving bucket has another name than the backup's.
    pub(super) fn is_renamed(&self) -> bool {
        self.bucket() != self.target.bucket
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_final_slash_makes_a_prefix() {
        let scope = |text: &str| text.parse::<ObjectTarget>().map(|target| target.scope);
        assert_eq!(scope("s3://photos"), Ok(KeyScope::Bucket));
        assert_eq!(scope("s3://photos/"), Ok(KeyScope::Bucket));
        assert_eq!(scope("s3://photos/users/1"), Ok(KeyScope::Key("users/1".to_owned())));
        assert_eq!(scope("s3://photos/users/"), Ok(KeyScope::Prefix("users/".to_owned())));
        for text in ["photos/cat", "s3://", "s3:///cat", "s3://photos/a\0"] {
            assert!(scope(text).is_err(), "{text}");
        }
    }
}
