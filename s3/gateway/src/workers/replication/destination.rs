//! What replication asks of a bucket that takes copies. Nothing here can delete a version or weaken a lock.

use dulse_s3_store::{
    error::Error,
    metadata::{
        keys::ObjectPath,
        object_lock::Governance,
        rows::{Object, Retention, Tags},
    },
    remote::{description::Description, error::RemoteError},
};

/// Why an attempt failed.
#[derive(Debug)]
pub struct CopyError {
    /// A sentence for the operator.
    pub cause: String,
    /// The destination works, but not for this request.
    pub is_rejection: bool,
}

/// What a HEAD finds at the destination.
pub enum Found {
    Version(Box<Replica>),
    /// A delete marker, with its version id.
    Marker(String),
    Absent,
    /// The target's access key may not read it.
    Unknown,
}

/// A version at the destination.
pub struct Replica {
    pub(crate) version_id: String,
    pub description: Description,
}

/// A new version at the destination.
pub struct Added {
    pub(crate) version_id: String,
    /// The refusal because of which it lacks some attributes.
    pub(crate) refusal: Option<String>,
}

/// A change of an existing copy.
#[derive(PartialEq, Eq, Debug)]
pub enum Edit<'a> {
    SetTags(&'a Tags),
    ExtendRetention(Retention, Governance),
    PlaceLegalHold,
}

#[expect(async_fn_in_trait, reason = "callers know the implementation")]
pub trait Destination {
    /// Fails unless it can take copies now.
    async fn verify(&self) -> Result<(), CopyError>;

    /// The version with this id, or the current one.
    async fn find(&self, key: &str, id: Option<&str>) -> Result<Found, CopyError>;

    /// Makes a version or delete marker the newest of its key.
    async fn add(&self, path: ObjectPath<'_>, version: &Object) -> Result<Added, CopyError>;

    async fn edit(&self, key: &str, copy: &str, edit: Edit<'_>) -> Result<(), CopyError>;
}

impl CopyError {
    pub(crate) fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), is_rejection: false }
    }

    /// For a request about one key, to a destination that has just been verified.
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
