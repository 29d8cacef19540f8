//! The kinds of changes, and their names at AWS and MinIO. Pure.

use serde::{Deserialize, Serialize};

/// `mc` asks for these by default, so rules may name them. They are never sent.
const NEVER_SENT: &[&str] = &[
    "s3:BucketCreated:*",
    "s3:BucketRemoved:*",
    "s3:ObjectAccessed:Attributes",
    "s3:ObjectAccessed:Get",
    "s3:ObjectAccessed:GetLegalHold",
    "s3:ObjectAccessed:GetRetention",
    "s3:ObjectAccessed:Head",
];

/// Whose names and JSON a subscriber expects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dialect {
    Aws,
    Minio,
}

/// The serialized names are a stored format.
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

    /// Whether a name in a rule selects it. A rule in MinIO's dialect can use AWS's names too.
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

/// Whether a rule may have this name.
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
