//! The kinds of object events, and their names in AWS's and MinIO's dialects.

use serde::{Deserialize, Serialize};

/// The event names that rules may contain but that are never sent. They are accepted because `mc`
/// subscribes to them by default.
const NEVER_SENT: &[&str] = &[
    "s3:BucketCreated:*",
    "s3:BucketRemoved:*",
    "s3:ObjectAccessed:Attributes",
    "s3:ObjectAccessed:Get",
    "s3:ObjectAccessed:GetLegalHold",
    "s3:ObjectAccessed:GetRetention",
    "s3:ObjectAccessed:Head",
];

/// Whether a subscriber expects AWS's or MinIO's event names and JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    Aws,
    Minio,
}

/// The kind of change to an object that an event reports. The serialized names are a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Put,
    Post,
    Copy,
    Multipart,
    Delete,
    Marker,
    Expiry,
    ExpiryMarker,
    PutTags,
    DeleteTags,
    Acl,
    Retention,
    LegalHold,
}

impl Kind {
    pub(crate) const ALL: [Self; 13] = [
        Self::Put,
        Self::Post,
        Self::Copy,
        Self::Multipart,
        Self::Delete,
        Self::Marker,
        Self::Expiry,
        Self::ExpiryMarker,
        Self::PutTags,
        Self::DeleteTags,
        Self::Acl,
        Self::Retention,
        Self::LegalHold,
    ];

    pub fn name(self, dialect: Dialect) -> &'static str {
        use Dialect::{Aws, Minio};
        match (self, dialect) {
            (Self::Put, _) => "s3:ObjectCreated:Put",
            (Self::Post, _) => "s3:ObjectCreated:Post",
            (Self::Copy, _) => "s3:ObjectCreated:Copy",
            (Self::Multipart, _) => "s3:ObjectCreated:CompleteMultipartUpload",
            (Self::Delete, _) | (Self::Expiry, Minio) => "s3:ObjectRemoved:Delete",
            (Self::Marker, _) | (Self::ExpiryMarker, Minio) => {
                "s3:ObjectRemoved:DeleteMarkerCreated"
            }
            (Self::Expiry, Aws) => "s3:LifecycleExpiration:Delete",
            (Self::ExpiryMarker, Aws) => "s3:LifecycleExpiration:DeleteMarkerCreated",
            (Self::PutTags, Aws) => "s3:ObjectTagging:Put",
            (Self::PutTags, Minio) => "s3:ObjectCreated:PutTagging",
            (Self::DeleteTags, Aws) => "s3:ObjectTagging:Delete",
            (Self::DeleteTags, Minio) => "s3:ObjectCreated:DeleteTagging",
            (Self::Acl, _) => "s3:ObjectAcl:Put",
            (Self::Retention, _) => "s3:ObjectCreated:PutRetention",
            (Self::LegalHold, _) => "s3:ObjectCreated:PutLegalHold",
        }
    }

    /// Whether an event name in a rule, which may end in a wildcard, selects this kind. A rule in
    /// MinIO's dialect can use AWS's names too.
    pub(crate) fn is_selected_by(self, pattern: &str, dialect: Dialect) -> bool {
        let is_minios = matches!(self, Self::Retention | Self::LegalHold);
        (!is_minios && selects(pattern, self.name(Dialect::Aws)))
            || (dialect == Dialect::Minio && selects(pattern, self.name(dialect)))
    }

    pub fn is_creation(self) -> bool {
        matches!(self, Self::Put | Self::Post | Self::Copy | Self::Multipart)
    }

    pub fn is_expiry(self) -> bool {
        matches!(self, Self::Expiry | Self::ExpiryMarker)
    }

    pub fn is_removal(self) -> bool {
        self.is_expiry() || matches!(self, Self::Delete | Self::Marker)
    }
}

/// Whether a rule in this dialect may contain this event name.
pub(crate) fn is_known(pattern: &str, dialect: Dialect) -> bool {
    Kind::ALL.iter().any(|kind| kind.is_selected_by(pattern, dialect))
        || NEVER_SENT.iter().any(|name| selects(pattern, name))
}

fn selects(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix(":*") {
        Some(family) => name.rsplit_once(':').is_some_and(|(start, _)| start == family),
        None => pattern == name,
    }
}
