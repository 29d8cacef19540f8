//! The interface that replication needs from a destination bucket. Nothing in it can delete a
//! version or weaken a lock.

use dulse_s3_store::{
    error::Error,
    metadata::{
        keys::ObjectPath,
        object::object_lock::Governance,
        rows::{Object, Retention, Tags},
    },
    remote::{description::Description, error::RemoteError},
};

/// Why an attempt at replication failed.
#[derive(Debug)]
pub struct CopyError {
    /// The error message for the operator.
    pub cause: String,
    /// Whether the destination is up, but rejects this particular request.
    pub is_rejection: bool,
}

/// What a HEAD finds at the destination.
pub enum DestinationLookup {
    Version(Box<Replica>),
    /// A delete marker, with its version id.
    Marker(String),
    Absent,
    /// Unknown, because the target's access key may not read the object.
    Unknown,
}

/// A version at the destination.
pub struct Replica {
    pub(crate) version_id: String,
    pub description: Description,
}

/// A new version at the destination.
pub struct AddedCopy {
    pub(crate) version_id: String,
    /// The destination's error, if the copy lacks some attributes because the destination rejected
    /// them.
    pub(crate) refusal: Option<String>,
}

/// A change to the tags or locks of an existing copy.
#[derive(PartialEq, Eq, Debug)]
pub enum Edit<'a> {
    SetTags(&'a Tags),
    ExtendRetention(Retention, Governance),
    PlaceLegalHold,
}

#[expect(async_fn_in_trait, reason = "callers know the implementation")]
pub trait Destination {
    /// Checks that the destination can accept copies now.
    async fn verify(&self) -> Result<(), CopyError>;

    /// Looks up a key's version with this id at the destination, or its current version if `id` is
    /// `None`.
    async fn find(&self, key: &str, id: Option<&str>) -> Result<DestinationLookup, CopyError>;

    /// Adds a version or delete marker at the destination, as the newest of its key.
    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<AddedCopy, CopyError>;

    async fn edit(&self, key: &str, copy: &str, edit: Edit<'_>) -> Result<(), CopyError>;
}

impl CopyError {
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), is_rejection: false }
    }

    /// Converts the error of a request about one key. The destination must have just been verified,
    /// so that a rejection can be blamed on the key.
    pub(super) fn of_key(error: RemoteError) -> Self {
        Self { is_rejection: error.is_rejection(), cause: error.to_string() }
    }

    pub(super) fn about(self, subject: impl std::fmt::Display) -> Self {
        Self { cause: format!("{subject}: {}", self.cause), ..self }
    }
}

impl From<Error> for CopyError {
    fn from(error: Error) -> Self {
        Self::new(error.to_string())
    }
}

impl From<RemoteError> for CopyError {
    fn from(error: RemoteError) -> Self {
        Self::new(error.to_string())
    }
}
