//! The error response that all servers return.

use serde::{Deserialize, Serialize};

/// An error for a client: a stable code, and a message that says what failed and what to do.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// The error code, which determines the HTTP status.
    pub code: Code,
    /// What failed, on what, and what to do next.
    pub message: String,
}

impl Problem {
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

/// The JSON body of an error.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProblemBody {
    pub error: String,
    pub code: Code,
    /// The request's id, as in `X-Request-Id` and the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}

/// Stable, machine-readable error codes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// A parameter or header is invalid (400).
    BadRequest,
    /// The path is not a fid (400).
    BadFid,
    /// The multipart body is malformed (400).
    BadMultipart,
    /// The body does not match its `Content-MD5` (400).
    Md5Mismatch,
    /// The cookie does not match the stored needle's (403 on a write, 400 on a delete). Reads
    /// return [`Code::NotFound`] instead.
    CookieMismatch,
    /// The token is missing or invalid (401).
    Unauthorized,
    /// The request is not permitted (403).
    Forbidden,
    /// The request needs a trusted client, and nothing was changed (403).
    Untrusted,
    /// No such needle (404).
    NotFound,
    /// No such volume in the cluster (404).
    VolumeNotFound,
    /// No such route (404).
    NoRoute,
    /// The route exists, the method does not (405).
    MethodNotAllowed,
    /// The body arrived below the minimum transfer rate (408).
    TooSlow,
    /// Another write of the same fid is in progress (409).
    Conflict,
    /// The body exceeds the size limit (413).
    TooLarge,
    /// No requested range overlaps the content (416).
    RangeNotSatisfiable,
    /// An unexpected server error (500).
    Internal,
    /// The stored data failed verification (500).
    Corrupt,
    /// The volume is currently read-only; nothing was stored (503).
    VolumeReadOnly,
    /// The volume or its disk is full; nothing was stored (507).
    VolumeFull,
    /// No server with the volume is reachable, or its server cannot use its files (503).
    VolumeUnavailable,
    /// No writable volume is available; nothing was stored (503).
    NoWritableVolume,
    /// The masters have no leader; nothing was stored (503).
    NoLeader,
    /// A resource limit of the server is reached; nothing was stored (503).
    Overloaded,
    /// The write may or may not take effect (503).
    WriteUnknown,
    /// The server is starting or stopping (503).
    NotReady,
    /// The caller belongs to another cluster (409).
    OtherCluster,
}

impl Code {
    pub const fn status(self) -> u16 {
        match self {
            Self::BadRequest | Self::BadFid | Self::BadMultipart | Self::Md5Mismatch => 400,
            Self::Unauthorized => 401,
            Self::CookieMismatch | Self::Forbidden | Self::Untrusted => 403,
            Self::NotFound | Self::VolumeNotFound | Self::NoRoute => 404,
            Self::MethodNotAllowed => 405,
            Self::TooSlow => 408,
            Self::Conflict | Self::OtherCluster => 409,
            Self::TooLarge => 413,
            Self::RangeNotSatisfiable => 416,
            Self::Internal | Self::Corrupt => 500,
            Self::VolumeReadOnly
            | Self::VolumeUnavailable
            | Self::NoWritableVolume
            | Self::NoLeader
            | Self::Overloaded
            | Self::WriteUnknown
            | Self::NotReady => 503,
            Self::VolumeFull => 507,
        }
    }
}
