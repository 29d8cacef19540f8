//! What describes an operation: how it is addressed, who may call it, and the inputs that it honours.
//!
//! An input that it does not list never reaches its handler. `members` refuses that unless it is harmless.

use dulse_s3_store::auth::policy::{action::Action, minio_actions::OnMinio};

use super::{
    copy_source::SOURCE,
    head::{Head, METADATA_PREFIX},
};

pub type Names = &'static [&'static str];

pub struct Operation {
    pub name: &'static str,
    pub method: &'static str,
    /// The query parameter that selects it; empty for the plain verb.
    pub subresource: &'static str,
    pub(crate) access: Access,
    /// What MinIO's handler asks for, if that is not the counterpart of the action.
    pub(crate) on_minio: OnMinio<'static>,
    pub body: BodyKind,
    pub parameters: Names,
    headers: &'static [Names],
}

/// How an operation is authorized.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// Any key may call it, and the handler shows what that may see.
    Signed,
    NewBucket,
    /// An action on the bucket.
    Bucket(Action),
    /// `s3:PutObject`, and an action for each setting in the headers.
    NewObject,
    /// An action on the key of a multipart upload.
    Upload(Action),
    /// An action on an existing version's metadata, or its variant for a named version.
    Version(Action),
    /// `s3:GetObject`, which the handler checks on the version that it reads.
    Read,
    /// `s3:DeleteObject`, on each key.
    Delete,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BodyKind {
    None,
    /// The data comes from another object.
    Copied,
    Data,
    Xml,
    /// A bucket policy.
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

    /// Whether its XML body has condition keys or settings, so that it is authorized once that is read.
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
