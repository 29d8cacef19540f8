//! The errors of S3 operations. They know nothing of HTTP: the gateway's `api` module maps them to
//! S3's error codes.

use dulse_shared::wire::{Code, Problem};

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an S3 operation failed. After any error but [`Error::OutcomeUnknown`], the failed commit was
/// not applied and never will be.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("the bucket does not exist")]
    NoSuchBucket,
    #[error("the object does not exist")]
    NoSuchKey { delete_marker: Option<String> },
    #[error("the version does not exist")]
    NoSuchVersion,
    #[error("the requested version is a delete marker, which can only be deleted")]
    DeleteMarker { version_id: String, stored_ms: u64 },
    #[error("the multipart upload does not exist: it may have been completed or aborted")]
    NoSuchUpload,
    #[error("the bucket has objects or noncurrent versions: delete them first")]
    BucketNotEmpty,
    #[error("cannot create the bucket: another owner has one with this name")]
    BucketAlreadyExists,
    #[error("cannot create the bucket: you already own it, with different settings")]
    BucketAlreadyOwned,
    #[error("the object does not meet the {0} condition")]
    PreconditionFailed(&'static str),
    #[error("the object version cannot be deleted or changed: it is protected by object lock")]
    Locked,
    #[error("{0}")]
    InvalidArgument(&'static str),
    #[error("{0}")]
    InvalidRequest(&'static str),
    #[error("{0}")]
    InvalidBucketState(&'static str),
    #[error("invalid part {number} of the multipart upload: {cause}")]
    InvalidPart { number: u32, cause: &'static str },
    #[error("parts must be listed in ascending order")]
    InvalidPartOrder,
    #[error("every part but the last must be at least 5 MiB")]
    PartTooSmall { number: u32, etag: String, size: u64, min_size: u64 },
    #[error("{algorithm} mismatch: expected {expected:?}, computed {computed:?}")]
    BadDigest { algorithm: String, expected: String, computed: String },
    #[error("invalid request body: {0}")]
    IncompleteBody(String),
    #[error("{0}")]
    QuotaExceeded(String),
    #[error("access denied: {0}")]
    BlockedPublicAccess(&'static str),
    #[error("the bucket does not allow ACLs: its object ownership is BucketOwnerEnforced")]
    AclsDisabled,
    #[error("BucketOwnerEnforced disables ACLs, so the bucket's ACL must be private")]
    AclInUse,
    #[error("invalid policy: {0}")]
    MalformedPolicy(String),
    #[error("{1}")]
    Account(AccountFault, String),
    #[error("{1}")]
    WebIdentity(TokenFault, String),
    #[error(
        "master key {0} does not exist: add it with `dulse s3 master-key add`, and start the gateways with --s3-key-file"
    )]
    NoSuchMasterKey(String),
    #[error("{0}")]
    MasterKeyUnavailable(String),
    /// An invalid notification rule or target.
    #[error("{0}")]
    EventSetting(String),
    #[error("the queue of one of the bucket's event targets is full: try again later")]
    QueueFull,
    #[error("a bucket can have at most {0} listeners at once: close one, or use a target")]
    TooManyListeners(usize),
    #[error("too many concurrent changes to the same resource: try again")]
    Contention,
    #[error("another request is completing this multipart upload")]
    CompletionSuperseded,
    #[error(
        "the upload was not stored, because a catalog check or garbage collection reclaimed its storage: retry it"
    )]
    BatchSealed,
    #[error("the change may or may not have been applied: {0}")]
    OutcomeUnknown(Problem),
    #[error("{0}")]
    Corrupt(String),
    #[error("catalog row {key:?} has format {format}, which this build cannot read: upgrade it")]
    NewerFormat { key: String, format: u32 },
    #[error(transparent)]
    Cluster(Problem),
}

/// Why a change of identities, keys or policies was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AccountFault {
    NotFound,
    Exists,
    InUse,
    OverLimit,
    InvalidInput,
}

/// Why an identity token was not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenFault {
    Invalid,
    Expired,
    ProviderUnreachable,
}

impl Error {
    /// Whether stored data is damaged, so that trying again will not help.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::Corrupt(_) | Self::Cluster(Problem { code: Code::Corrupt, .. }))
    }

    /// Whether the error means that the requested object is absent: its bucket, key or version does
    /// not exist, or it is a delete marker.
    pub fn is_absence(&self) -> bool {
        matches!(
            self,
            Self::NoSuchBucket
                | Self::NoSuchKey { .. }
                | Self::NoSuchVersion
                | Self::DeleteMarker { .. }
        )
    }

    pub fn internal(cause: impl std::fmt::Display) -> Self {
        Problem::new(Code::Internal, cause.to_string()).into()
    }
}

/// Returns [`Error::NoSuchBucket`] as a `Problem`, which is the error type that a catalog can
/// return. `Problem` and its codes are closed, so this whole value stands for a code: it is created
/// and recognized only through this function, and its wording is free.
pub(crate) fn bucket_gone() -> Problem {
    Problem::new(Code::Conflict, "the bucket that the request was authorized for was deleted")
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        if problem == bucket_gone() { Self::NoSuchBucket } else { Self::Cluster(problem) }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let code = match &error {
            Error::Cluster(problem) => problem.code,
            Error::OutcomeUnknown(_) => Code::WriteUnknown,
            Error::Corrupt(_) => Code::Corrupt,
            Error::NewerFormat { .. } => Code::Internal,
            _ => Code::Conflict,
        };
        Self::new(code, error.to_string())
    }
}
