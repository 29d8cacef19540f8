//! The implemented operations: how each is addressed, who may call it, and the inputs that it honours.
//!
//! An input that is not listed here never reaches a handler. `members` refuses it unless it is harmless.

use s3s::{S3Result, s3_error};

use self::Access::{Bucket, Delete, NewBucket, NewObject, Read, Signed, Upload, Version};
use super::head::{Head, METADATA_PREFIX};
use crate::auth::policy::action::Action;

type Names = &'static [&'static str];

pub(crate) struct Operation {
    pub(crate) name: &'static str,
    pub(crate) method: &'static str,
    /// The query parameter that selects it; empty for the plain verb.
    pub(crate) subresource: &'static str,
    pub(crate) access: Access,
    pub(crate) body: BodyKind,
    pub(crate) parameters: Names,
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
pub(crate) enum BodyKind {
    None,
    /// The data comes from another object.
    Copied,
    Data,
    Xml,
    /// XML that only the handler reads, because `s3s` does not know all of it.
    XmlTree,
    /// A bucket policy.
    Policy,
}

const ACL: Names = &[
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];
const BYPASS: Names = &["x-amz-bypass-governance-retention"];
const CONDITIONS: Names = &["if-match", "if-none-match"];
/// Of the body, unless an operation lists them as its own.
pub(crate) const CHECKSUMS: Names = &[
    "x-amz-checksum-algorithm",
    "x-amz-checksum-crc32",
    "x-amz-checksum-crc32c",
    "x-amz-checksum-crc64nvme",
    "x-amz-checksum-sha1",
    "x-amz-checksum-sha256",
    "x-amz-checksum-type",
];
const COPY_SOURCE: Names = &[
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-copy-source-if-modified-since",
    "x-amz-copy-source-if-none-match",
    "x-amz-copy-source-if-unmodified-since",
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
    "x-amz-source-expected-bucket-owner",
];
const SSE: Names = &[
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
];
const NEW_OBJECT: Names = &[
    METADATA_PREFIX,
    "x-amz-object-lock-legal-hold",
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-tagging",
    "x-amz-website-redirect-location",
];
const READ_PARAMETERS: Names = &[
    "partNumber",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "versionId",
];

// In each table the first match wins.
pub(crate) const ON_SERVICE: &[Operation] = &[operation("ListBuckets", "GET", "", Signed)
    .parameters(&["bucket-region", "continuation-token", "max-buckets", "prefix"])];

pub(crate) const ON_BUCKET: &[Operation] = &[
    operation("GetBucketAcl", "GET", "acl", Bucket(Action::GetBucketAcl)),
    operation("PutBucketAcl", "PUT", "acl", Bucket(Action::PutBucketAcl))
        .body(BodyKind::XmlTree)
        .headers(&[ACL]),
    operation("GetBucketCors", "GET", "cors", Bucket(Action::GetBucketCORS)),
    operation("PutBucketCors", "PUT", "cors", Bucket(Action::PutBucketCORS)).body(BodyKind::Xml),
    operation("DeleteBucketCors", "DELETE", "cors", Bucket(Action::PutBucketCORS)),
    operation(
        "GetBucketEncryption",
        "GET",
        "encryption",
        Bucket(Action::GetEncryptionConfiguration),
    ),
    operation(
        "PutBucketEncryption",
        "PUT",
        "encryption",
        Bucket(Action::PutEncryptionConfiguration),
    )
    .body(BodyKind::Xml),
    operation(
        "DeleteBucketEncryption",
        "DELETE",
        "encryption",
        Bucket(Action::PutEncryptionConfiguration),
    ),
    operation("GetBucketTagging", "GET", "tagging", Bucket(Action::GetBucketTagging)),
    operation("PutBucketTagging", "PUT", "tagging", Bucket(Action::PutBucketTagging))
        .body(BodyKind::Xml),
    operation("DeleteBucketTagging", "DELETE", "tagging", Bucket(Action::PutBucketTagging)),
    operation(
        "GetBucketLifecycleConfiguration",
        "GET",
        "lifecycle",
        Bucket(Action::GetLifecycleConfiguration),
    ),
    operation(
        "PutBucketLifecycleConfiguration",
        "PUT",
        "lifecycle",
        Bucket(Action::PutLifecycleConfiguration),
    )
    .body(BodyKind::Xml)
    .headers(&[&["x-amz-transition-default-minimum-object-size"]]),
    operation(
        "DeleteBucketLifecycle",
        "DELETE",
        "lifecycle",
        Bucket(Action::PutLifecycleConfiguration),
    ),
    operation("GetBucketLocation", "GET", "location", Bucket(Action::GetBucketLocation)),
    operation("GetBucketPolicy", "GET", "policy", Bucket(Action::GetBucketPolicy)),
    operation("PutBucketPolicy", "PUT", "policy", Bucket(Action::PutBucketPolicy))
        .body(BodyKind::Policy),
    operation("DeleteBucketPolicy", "DELETE", "policy", Bucket(Action::DeleteBucketPolicy)),
    operation(
        "GetBucketOwnershipControls",
        "GET",
        "ownershipControls",
        Bucket(Action::GetBucketOwnershipControls),
    ),
    operation(
        "PutBucketOwnershipControls",
        "PUT",
        "ownershipControls",
        Bucket(Action::PutBucketOwnershipControls),
    )
    .body(BodyKind::Xml),
    operation(
        "DeleteBucketOwnershipControls",
        "DELETE",
        "ownershipControls",
        Bucket(Action::PutBucketOwnershipControls),
    ),
    operation(
        "GetPublicAccessBlock",
        "GET",
        "publicAccessBlock",
        Bucket(Action::GetBucketPublicAccessBlock),
    ),
    operation(
        "PutPublicAccessBlock",
        "PUT",
        "publicAccessBlock",
        Bucket(Action::PutBucketPublicAccessBlock),
    )
    .body(BodyKind::Xml),
    operation(
        "DeletePublicAccessBlock",
        "DELETE",
        "publicAccessBlock",
        Bucket(Action::PutBucketPublicAccessBlock),
    ),
    operation("GetBucketUsage", "GET", "usage", Bucket(Action::GetBucketUsage)),
    operation("PutBucketQuota", "PUT", "quota", Bucket(Action::SetBucketQuota))
        .body(BodyKind::XmlTree),
    operation("DeleteBucketQuota", "DELETE", "quota", Bucket(Action::SetBucketQuota)),
    operation(
        "GetBucketPolicyStatus",
        "GET",
        "policyStatus",
        Bucket(Action::GetBucketPolicyStatus),
    ),
    operation("GetBucketVersioning", "GET", "versioning", Bucket(Action::GetBucketVersioning)),
    operation("PutBucketVersioning", "PUT", "versioning", Bucket(Action::PutBucketVersioning))
        .body(BodyKind::Xml),
    operation(
        "GetObjectLockConfiguration",
        "GET",
        "object-lock",
        Bucket(Action::GetBucketObjectLockConfiguration),
    ),
    operation(
        "PutObjectLockConfiguration",
        "PUT",
        "object-lock",
        Bucket(Action::PutBucketObjectLockConfiguration),
    )
    .body(BodyKind::Xml),
    operation("GetBucketAccelerateConfiguration", "GET", "accelerate", Bucket(Action::ListBucket)),
    operation("GetBucketLogging", "GET", "logging", Bucket(Action::ListBucket)),
    operation(
        "GetBucketNotificationConfiguration",
        "GET",
        "notification",
        Bucket(Action::GetBucketNotification),
    ),
    operation(
        "PutBucketNotificationConfiguration",
        "PUT",
        "notification",
        Bucket(Action::PutBucketNotification),
    )
    .body(BodyKind::XmlTree)
    .headers(&[&["x-amz-skip-destination-validation"]]),
    operation(
        "ListenBucketNotification",
        "GET",
        "events",
        Bucket(Action::ListenBucketNotification),
    )
    .parameters(&["ping", "prefix", "suffix"]),
    operation(
        "GetBucketReplication",
        "GET",
        "replication",
        Bucket(Action::GetReplicationConfiguration),
    ),
    operation(
        "PutBucketReplication",
        "PUT",
        "replication",
        Bucket(Action::PutReplicationConfiguration),
    )
    .body(BodyKind::XmlTree),
    operation(
        "DeleteBucketReplication",
        "DELETE",
        "replication",
        Bucket(Action::PutReplicationConfiguration),
    ),
    operation("GetBucketRequestPayment", "GET", "requestPayment", Bucket(Action::ListBucket)),
    operation("GetBucketWebsite", "GET", "website", Bucket(Action::ListBucket)),
    operation("DeleteObjects", "POST", "delete", Delete).body(BodyKind::XmlTree).headers(&[BYPASS]),
    operation("ListMultipartUploads", "GET", "uploads", Bucket(Action::ListBucketMultipartUploads))
        .parameters(&[
            "delimiter",
            "encoding-type",
            "prefix",
            "key-marker",
            "max-uploads",
            "upload-id-marker",
        ]),
    operation("ListObjectVersions", "GET", "versions", Bucket(Action::ListBucketVersions))
        .parameters(&[
            "delimiter",
            "encoding-type",
            "prefix",
            "key-marker",
            "max-keys",
            "metadata",
            "version-id-marker",
        ]),
    operation("ListObjectsV2", "GET", "list-type", Bucket(Action::ListBucket)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "continuation-token",
        "fetch-owner",
        "max-keys",
        "metadata",
        "start-after",
    ]),
    operation("ListObjects", "GET", "", Bucket(Action::ListBucket)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "marker",
        "max-keys",
    ]),
    operation("HeadBucket", "HEAD", "", Bucket(Action::ListBucket)),
    operation("CreateBucket", "PUT", "", NewBucket).body(BodyKind::XmlTree).headers(&[
        ACL,
        &["x-amz-bucket-namespace", "x-amz-bucket-object-lock-enabled", "x-amz-object-ownership"],
    ]),
    operation("DeleteBucket", "DELETE", "", Bucket(Action::DeleteBucket)),
];

pub(crate) const ON_OBJECT: &[Operation] = &[
    operation("GetObjectAcl", "GET", "acl", Version(Action::GetObjectAcl))
        .parameters(&["versionId"]),
    operation("PutObjectAcl", "PUT", "acl", Version(Action::PutObjectAcl))
        .body(BodyKind::XmlTree)
        .parameters(&["versionId"])
        .headers(&[ACL]),
    operation("GetObjectAttributes", "GET", "attributes", Read).parameters(&["versionId"]).headers(
        &[SSE, &["x-amz-max-parts", "x-amz-object-attributes", "x-amz-part-number-marker"]],
    ),
    operation("GetObjectLegalHold", "GET", "legal-hold", Version(Action::GetObjectLegalHold))
        .parameters(&["versionId"]),
    operation("PutObjectLegalHold", "PUT", "legal-hold", Version(Action::PutObjectLegalHold))
        .body(BodyKind::Xml)
        .parameters(&["versionId"]),
    operation("GetObjectRetention", "GET", "retention", Version(Action::GetObjectRetention))
        .parameters(&["versionId"]),
    operation("PutObjectRetention", "PUT", "retention", Version(Action::PutObjectRetention))
        .body(BodyKind::Xml)
        .parameters(&["versionId"])
        .headers(&[BYPASS]),
    operation("GetObjectTagging", "GET", "tagging", Version(Action::GetObjectTagging))
        .parameters(&["versionId"]),
    operation("PutObjectTagging", "PUT", "tagging", Version(Action::PutObjectTagging))
        .body(BodyKind::Xml)
        .parameters(&["versionId"]),
    operation("DeleteObjectTagging", "DELETE", "tagging", Version(Action::DeleteObjectTagging))
        .parameters(&["versionId"]),
    operation("CreateMultipartUpload", "POST", "uploads", NewObject).headers(&[
        NEW_OBJECT,
        ACL,
        SSE,
        CONDITIONS,
        &["x-amz-checksum-algorithm", "x-amz-checksum-type"],
    ]),
    operation("UploadPartCopy", "PUT", "uploadId", Upload(Action::PutObject))
        .body(BodyKind::Copied)
        .parameters(&["partNumber"])
        .headers(&[COPY_SOURCE, SSE, &["x-amz-copy-source-range"]]),
    operation("UploadPart", "PUT", "uploadId", Upload(Action::PutObject))
        .body(BodyKind::Data)
        .parameters(&["partNumber"])
        .headers(&[SSE]),
    operation("CompleteMultipartUpload", "POST", "uploadId", Upload(Action::PutObject))
        .body(BodyKind::Xml)
        .headers(&[CONDITIONS, CHECKSUMS, SSE, &["x-amz-mp-object-size"]]),
    operation("AbortMultipartUpload", "DELETE", "uploadId", Upload(Action::AbortMultipartUpload)),
    operation("ListParts", "GET", "uploadId", Upload(Action::ListMultipartUploadParts))
        .parameters(&["max-parts", "part-number-marker"])
        .headers(&[SSE]),
    operation("GetObject", "GET", "", Read)
        .parameters(READ_PARAMETERS)
        .headers(&[SSE, &["x-amz-checksum-mode"]]),
    operation("HeadObject", "HEAD", "", Read)
        .parameters(READ_PARAMETERS)
        .headers(&[SSE, &["x-amz-checksum-mode"]]),
    operation("CopyObject", "PUT", "", NewObject).body(BodyKind::Copied).headers(&[
        NEW_OBJECT,
        ACL,
        SSE,
        CONDITIONS,
        COPY_SOURCE,
        &["x-amz-checksum-algorithm", "x-amz-metadata-directive", "x-amz-tagging-directive"],
    ]),
    operation("PutObject", "PUT", "", NewObject)
        .body(BodyKind::Data)
        .headers(&[NEW_OBJECT, ACL, SSE, CONDITIONS]),
    operation("DeleteObject", "DELETE", "", Delete)
        .parameters(&["versionId"])
        .headers(&[CONDITIONS, BYPASS]),
];

const fn operation(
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
        body: BodyKind::None,
        parameters: &[],
        headers: &[],
    }
}

impl Operation {
    const fn body(self, body: BodyKind) -> Self {
        Self { body, ..self }
    }

    const fn parameters(self, parameters: Names) -> Self {
        Self { parameters, ..self }
    }

    const fn headers(self, headers: &'static [Names]) -> Self {
        Self { headers, ..self }
    }

    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        [ON_SERVICE, ON_BUCKET, ON_OBJECT].into_iter().flatten()
    }

    pub(crate) fn of(head: &Head) -> S3Result<&'static Self> {
        let (table, target) = match (&*head.bucket, &*head.key) {
            ("", _) => (ON_SERVICE, "the service"),
            (_, "") => (ON_BUCKET, "a bucket"),
            _ => (ON_OBJECT, "an object"),
        };
        table.iter().find(|operation| operation.matches(head)).ok_or_else(|| {
            s3_error!(
                NotImplemented,
                "this {} request to {target} is not an implemented operation",
                head.method
            )
        })
    }

    fn matches(&self, head: &Head) -> bool {
        const SOURCE: &str = "x-amz-copy-source";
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
        self.access == NewBucket
            || (matches!(self.access, Version(_)) && self.body == BodyKind::Xml)
    }

    pub(crate) fn takes_parameter(&self, name: &str) -> bool {
        (!name.is_empty() && name == self.subresource) || self.parameters.contains(&name)
    }

    pub(crate) fn takes_header(&self, name: &str) -> bool {
        let name = if name.starts_with(METADATA_PREFIX) { METADATA_PREFIX } else { name };
        self.headers.iter().any(|names| names.contains(&name))
    }
}
