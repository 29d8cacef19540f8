//! The implemented operations: how each is addressed, who may call it, and the inputs that it honours.
//!
//! An input that is not listed here never reaches a handler. `members` refuses it unless it is harmless.

use s3s::{S3Result, s3_error};

use self::Access::{BucketAcl, Key, NewBucket, ObjectAcl, Signed, Upload};
use super::head::{Head, METADATA_PREFIX};
use crate::metadata::access_keys::Permission::{self, All, Read, Write};

type Names = &'static [&'static str];

pub(crate) struct Operation {
    pub(crate) name: &'static str,
    method: &'static str,
    /// The query parameter that selects it; empty for the plain verb.
    pub(crate) subresource: &'static str,
    pub(crate) access: Access,
    pub(crate) body: BodyKind,
    pub(crate) parameters: Names,
    headers: &'static [Names],
}

/// Who may call an operation. An ACL grants only what AWS's table of ACL permissions lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Signed,
    NewBucket,
    /// The bucket's owner, or a key with this permission.
    Key(Permission),
    /// The same, or a grantee of the bucket's ACL.
    BucketAcl(Permission),
    /// The same, or the upload's initiator while the bucket's ACL lets it write.
    Upload(Permission),
    /// The handler decides, by the ACL of the version that it reads.
    ObjectAcl,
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
}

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
    "x-amz-source-expected-bucket-owner",
];
const NEW_OBJECT: Names = &[
    METADATA_PREFIX,
    "x-amz-acl",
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
const ON_SERVICE: &[Operation] = &[operation("ListBuckets", "GET", "", Signed).parameters(&[
    "bucket-region",
    "continuation-token",
    "max-buckets",
    "prefix",
])];

const ON_BUCKET: &[Operation] = &[
    operation("GetBucketAcl", "GET", "acl", Key(All)),
    operation("PutBucketAcl", "PUT", "acl", Key(All))
        .body(BodyKind::XmlTree)
        .headers(&[&["x-amz-acl"]]),
    operation("GetBucketCors", "GET", "cors", Key(Read)),
    operation("PutBucketCors", "PUT", "cors", Key(All)).body(BodyKind::Xml),
    operation("DeleteBucketCors", "DELETE", "cors", Key(All)),
    operation("GetBucketTagging", "GET", "tagging", Key(Read)),
    operation("PutBucketTagging", "PUT", "tagging", Key(All)).body(BodyKind::Xml),
    operation("DeleteBucketTagging", "DELETE", "tagging", Key(All)),
    operation("GetBucketLifecycleConfiguration", "GET", "lifecycle", Key(Read)),
    operation("PutBucketLifecycleConfiguration", "PUT", "lifecycle", Key(All))
        .body(BodyKind::Xml)
        .headers(&[&["x-amz-transition-default-minimum-object-size"]]),
    operation("DeleteBucketLifecycle", "DELETE", "lifecycle", Key(All)),
    operation("GetBucketLocation", "GET", "location", Key(Read)),
    operation("GetBucketPolicy", "GET", "policy", Key(Read)),
    operation("GetBucketPolicyStatus", "GET", "policyStatus", Key(Read)),
    operation("GetBucketVersioning", "GET", "versioning", Key(Read)),
    operation("PutBucketVersioning", "PUT", "versioning", Key(All)).body(BodyKind::Xml),
    operation("GetObjectLockConfiguration", "GET", "object-lock", Key(Read)),
    operation("PutObjectLockConfiguration", "PUT", "object-lock", Key(All)).body(BodyKind::Xml),
    operation("DeleteObjects", "POST", "delete", BucketAcl(Write))
        .body(BodyKind::Xml)
        .headers(&[BYPASS]),
    operation("ListMultipartUploads", "GET", "uploads", BucketAcl(Read)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "key-marker",
        "max-uploads",
        "upload-id-marker",
    ]),
    operation("ListObjectVersions", "GET", "versions", BucketAcl(Read)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "key-marker",
        "max-keys",
        "metadata",
        "version-id-marker",
    ]),
    operation("ListObjectsV2", "GET", "list-type", BucketAcl(Read)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "continuation-token",
        "fetch-owner",
        "max-keys",
        "metadata",
        "start-after",
    ]),
    operation("ListObjects", "GET", "", BucketAcl(Read)).parameters(&[
        "delimiter",
        "encoding-type",
        "prefix",
        "marker",
        "max-keys",
    ]),
    operation("HeadBucket", "HEAD", "", BucketAcl(Read)),
    operation("CreateBucket", "PUT", "", NewBucket).body(BodyKind::XmlTree).headers(&[&[
        "x-amz-acl",
        "x-amz-bucket-namespace",
        "x-amz-bucket-object-lock-enabled",
        "x-amz-object-ownership",
    ]]),
    operation("DeleteBucket", "DELETE", "", Key(All)),
];

const ON_OBJECT: &[Operation] = &[
    operation("GetObjectAcl", "GET", "acl", Key(All)).parameters(&["versionId"]),
    operation("PutObjectAcl", "PUT", "acl", Key(All))
        .body(BodyKind::XmlTree)
        .parameters(&["versionId"])
        .headers(&[&["x-amz-acl"]]),
    operation("GetObjectAttributes", "GET", "attributes", ObjectAcl)
        .parameters(&["versionId"])
        .headers(&[&["x-amz-max-parts", "x-amz-object-attributes", "x-amz-part-number-marker"]]),
    operation("GetObjectLegalHold", "GET", "legal-hold", Key(Read)).parameters(&["versionId"]),
    operation("PutObjectLegalHold", "PUT", "legal-hold", Key(All))
        .body(BodyKind::Xml)
        .parameters(&["versionId"]),
    operation("GetObjectRetention", "GET", "retention", Key(Read)).parameters(&["versionId"]),
    operation("PutObjectRetention", "PUT", "retention", Key(All))
        .body(BodyKind::Xml)
        .parameters(&["versionId"])
        .headers(&[BYPASS]),
    operation("GetObjectTagging", "GET", "tagging", Key(Read)).parameters(&["versionId"]),
    operation("PutObjectTagging", "PUT", "tagging", Key(Write))
        .body(BodyKind::Xml)
        .parameters(&["versionId"]),
    operation("DeleteObjectTagging", "DELETE", "tagging", Key(Write)).parameters(&["versionId"]),
    operation("CreateMultipartUpload", "POST", "uploads", BucketAcl(Write)).headers(&[
        NEW_OBJECT,
        CONDITIONS,
        &["x-amz-checksum-algorithm", "x-amz-checksum-type"],
    ]),
    operation("UploadPartCopy", "PUT", "uploadId", Upload(Write))
        .body(BodyKind::Copied)
        .parameters(&["partNumber"])
        .headers(&[COPY_SOURCE, &["x-amz-copy-source-range"]]),
    operation("UploadPart", "PUT", "uploadId", Upload(Write))
        .body(BodyKind::Data)
        .parameters(&["partNumber"]),
    operation("CompleteMultipartUpload", "POST", "uploadId", Upload(Write))
        .body(BodyKind::Xml)
        .headers(&[CONDITIONS, CHECKSUMS, &["x-amz-mp-object-size"]]),
    operation("AbortMultipartUpload", "DELETE", "uploadId", Upload(Write)),
    operation("ListParts", "GET", "uploadId", Upload(Read))
        .parameters(&["max-parts", "part-number-marker"]),
    operation("GetObject", "GET", "", ObjectAcl)
        .parameters(READ_PARAMETERS)
        .headers(&[&["x-amz-checksum-mode"]]),
    operation("HeadObject", "HEAD", "", ObjectAcl)
        .parameters(READ_PARAMETERS)
        .headers(&[&["x-amz-checksum-mode"]]),
    operation("CopyObject", "PUT", "", BucketAcl(Write)).body(BodyKind::Copied).headers(&[
        NEW_OBJECT,
        CONDITIONS,
        COPY_SOURCE,
        &["x-amz-checksum-algorithm", "x-amz-metadata-directive", "x-amz-tagging-directive"],
    ]),
    operation("PutObject", "PUT", "", BucketAcl(Write))
        .body(BodyKind::Data)
        .headers(&[NEW_OBJECT, CONDITIONS]),
    operation("DeleteObject", "DELETE", "", BucketAcl(Write))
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

    pub(crate) fn takes_parameter(&self, name: &str) -> bool {
        (!name.is_empty() && name == self.subresource) || self.parameters.contains(&name)
    }

    pub(crate) fn takes_header(&self, name: &str) -> bool {
        let name = if name.starts_with(METADATA_PREFIX) { METADATA_PREFIX } else { name };
        self.headers.iter().any(|names| names.contains(&name))
    }
}
