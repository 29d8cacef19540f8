//! The description of an S3 operation: how it is addressed, how it is authorized, and which inputs
//! it honours.
//!
//! An input that an operation does not list never reaches its handler. `members` rejects such an
//! input unless it is harmless.

use dulse_s3_store::auth::policy::{action::Action, minio_actions::OnMinio};

use super::{
    copy_source::SOURCE,
    head::{Head, METADATA_PREFIX},
};

pub type Names = &'static [&'static str];

pub struct Operation {
    pub name: &'static str,
    pub method: &'static str,
    /// The query parameter that selects the operation. Empty if the HTTP method alone selects it.
    pub subresource: &'static str,
    pub(crate) access: Access,
    /// The permission that MinIO requires for this operation, if it differs from the usual
    /// counterpart of the AWS action.
    pub(crate) on_minio: OnMinio<'static>,
    pub body: BodyKind,
    pub parameters: Names,
    headers: &'static [Names],
}

/// How an operation is authorized.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Any signed request may call the operation. The handler returns only what the caller may see.
    Signed,
    NewBucket,
    /// Requires this action on the bucket.
    Bucket(Action),
    /// Requires `s3:PutObject`, and a further action for each setting in the headers, such as tags
    /// or an ACL.
    NewObject,
    /// Requires this action on the key of a multipart upload.
    Upload(Action),
    /// Requires this action on an existing version's metadata, or the action's `Version` variant if
    /// the request has a version id.
    Version(Action),
    /// Requires `s3:GetObject`, which the handler checks on the version that it reads.
    Read,
    /// Requires `s3:DeleteObject` on each key.
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BodyKind {
    None,
    /// No body: the data is copied from another object.
    Copied,
    Data,
    Xml,
    /// The body is a bucket policy in JSON.
    Policy,
}

pub(crate) const fn operation(
    name: &'static str,
    method: &'static str,
    subresource: &'static str,
    access: Access,
) -> Operation {
    Operation {
        name,
        method,
        subresource,
        access,
        on_minio: OnMinio::Usual,
        body: BodyKind::None,
        parameters: &[],
        headers: &[],
    }
}

impl Operation {
    pub const fn body(self, body: BodyKind) -> Self {
        Self { body, ..self }
    }

    pub(crate) const fn on_minio(self, on_minio: OnMinio<'static>) -> Self {
        Self { on_minio, ..self }
    }

    pub(crate) const fn parameters(self, parameters: Names) -> Self {
        Self { parameters, ..self }
    }

    pub const fn headers(self, headers: &'static [Names]) -> Self {
        Self { headers, ..self }
    }

    pub fn matches(&self, head: &Head) -> bool {
        let has_source = || {
            head.headers.contains_key(SOURCE)
                || head.query.pairs().any(|(name, _)| name.eq_ignore_ascii_case(SOURCE))
        };
        let is_selected = || match self.subresource {
            "" => true,
            "list-type" => head.query.get("list-type") == Some("2"),
            "uploadId" if self.method == "PUT" => {
                head.query.has("uploadId") && head.query.has("partNumber")
            }
            name => head.query.has(name),
        };
        head.method == self.method
            && is_selected()
            && (self.body != BodyKind::Copied || has_source())
    }

    /// Whether the operation is authorized only after its XML body is read, because the body has
    /// condition keys or settings that need permissions.
    pub(crate) fn is_authorized_with_body(&self) -> bool {
        use Action::{PutObjectLegalHold, PutObjectRetention, PutObjectTagging};
        matches!(
            self.access,
            Access::NewBucket
                | Access::Version(PutObjectLegalHold | PutObjectRetention | PutObjectTagging)
        )
    }

    pub fn takes_parameter(&self, name: &str) -> bool {
        (!name.is_empty() && name == self.subresource) || self.parameters.contains(&name)
    }

    pub fn takes_header(&self, name: &str) -> bool {
        let name = if name.starts_with(METADATA_PREFIX) { METADATA_PREFIX } else { name };
        self.headers.iter().any(|names| names.contains(&name))
    }
}
