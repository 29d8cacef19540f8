//! The route table: every implemented S3 operation, with its handler.

use dulse_s3_store::auth::policy::{
    action::Action,
    minio_actions::OnMinio::{Asks, AsksForeign},
};
use futures_util::FutureExt;

use super::{
    authorization::{acl, bucket_access},
    bucket::{
        absent_settings,
        bucket_encryption::{self, ENCRYPTION},
        buckets,
        cors::CORS,
        lifecycle::{self, LIFECYCLE},
        notifications, quota, replication,
    },
    errors::{S3Result, s3_error},
    handler::Route,
    listing,
    object::{
        attributes::attributes,
        delete::delete_object,
        delete_objects::delete_objects,
        get, multipart,
        object_lock::{self, OBJECT_LOCK},
        put,
        tagging::{self, TAGGING},
    },
    request::{
        head::{Head, METADATA_PREFIX},
        operation::{
            Access::{Bucket, Delete, NewBucket, NewObject, Read, Signed, Upload, Version},
            Names, Operation, operation,
        },
    },
    website::configuration::WEBSITE,
};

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
/// The checksum headers. They describe the request's body, unless an operation lists them among its
/// own headers.
pub(super) const CHECKSUMS: Names = &[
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
pub const ON_SERVICE: &[Route] = &[operation("ListBuckets", "GET", "", Signed)
    .parameters(&["bucket-region", "continuation-token", "max-buckets", "prefix"])
    .plain(|cx| buckets::list(cx).boxed())];

pub const ON_BUCKET: &[Route] = &[
    operation("GetBucketAcl", "GET", "acl", Bucket(Action::GetBucketAcl))
        .plain(|cx| acl::bucket_acl(cx).boxed()),
    operation("PutBucketAcl", "PUT", "acl", Bucket(Action::PutBucketAcl))
        .headers(&[ACL])
        .xml(|cx| acl::put_bucket_acl(cx).boxed()),
    operation("GetBucketCors", "GET", "cors", Bucket(Action::GetBucketCORS))
        .plain(|cx| CORS.get(cx).boxed()),
    operation("PutBucketCors", "PUT", "cors", Bucket(Action::PutBucketCORS))
        .xml(|cx| CORS.put(cx).boxed()),
    operation("DeleteBucketCors", "DELETE", "cors", Bucket(Action::PutBucketCORS))
        .on_minio(AsksForeign("s3:deletebucketcors"))
        .plain(|cx| CORS.delete(cx).boxed()),
    operation(
        "GetBucketEncryption",
        "GET",
        "encryption",
        Bucket(Action::GetEncryptionConfiguration),
    )
    .plain(|cx| ENCRYPTION.get(cx).boxed()),
    operation(
        "PutBucketEncryption",
        "PUT",
        "encryption",
        Bucket(Action::PutEncryptionConfiguration),
    )
    .xml(|cx| bucket_encryption::put(cx).boxed()),
    operation(
        "DeleteBucketEncryption",
        "DELETE",
        "encryption",
        Bucket(Action::PutEncryptionConfiguration),
    )
    .plain(|cx| ENCRYPTION.delete(cx).boxed()),
    operation("GetBucketTagging", "GET", "tagging", Bucket(Action::GetBucketTagging))
        .plain(|cx| TAGGING.get(cx).boxed()),
    operation("PutBucketTagging", "PUT", "tagging", Bucket(Action::PutBucketTagging))
        .xml(|cx| TAGGING.put(cx).boxed()),
    operation("DeleteBucketTagging", "DELETE", "tagging", Bucket(Action::PutBucketTagging))
        .plain(|cx| TAGGING.delete(cx).boxed()),
    operation(
        "GetBucketLifecycleConfiguration",
        "GET",
        "lifecycle",
        Bucket(Action::GetLifecycleConfiguration),
    )
    .plain(|cx| lifecycle::get(cx).boxed()),
    operation(
        "PutBucketLifecycleConfiguration",
        "PUT",
        "lifecycle",
        Bucket(Action::PutLifecycleConfiguration),
    )
    .headers(&[&["x-amz-transition-default-minimum-object-size"]])
    .xml(|cx| lifecycle::put(cx).boxed()),
    operation(
        "DeleteBucketLifecycle",
        "DELETE",
        "lifecycle",
        Bucket(Action::PutLifecycleConfiguration),
    )
    .plain(|cx| LIFECYCLE.delete(cx).boxed()),
    operation("GetBucketLocation", "GET", "location", Bucket(Action::GetBucketLocation))
        .plain(|_| buckets::location().boxed()),
    operation("GetBucketPolicy", "GET", "policy", Bucket(Action::GetBucketPolicy))
        .plain(|cx| bucket_access::policy(cx).boxed()),
    operation("PutBucketPolicy", "PUT", "policy", Bucket(Action::PutBucketPolicy))
        .policy(|cx, body| bucket_access::put_policy(cx, body).boxed()),
    operation("DeleteBucketPolicy", "DELETE", "policy", Bucket(Action::DeleteBucketPolicy))
        .plain(|cx| bucket_access::delete_policy(cx).boxed()),
    operation(
        "GetBucketOwnershipControls",
        "GET",
        "ownershipControls",
        Bucket(Action::GetBucketOwnershipControls),
    )
    .plain(|cx| bucket_access::ownership(cx).boxed()),
    operation(
        "PutBucketOwnershipControls",
        "PUT",
        "ownershipControls",
        Bucket(Action::PutBucketOwnershipControls),
    )
    .xml(|cx| bucket_access::put_ownership(cx).boxed()),
    operation(
        "DeleteBucketOwnershipControls",
        "DELETE",
        "ownershipControls",
        Bucket(Action::PutBucketOwnershipControls),
    )
    .plain(|cx| bucket_access::delete_ownership(cx).boxed()),
    operation(
        "GetPublicAccessBlock",
        "GET",
        "publicAccessBlock",
        Bucket(Action::GetBucketPublicAccessBlock),
    )
    .plain(|cx| bucket_access::block(cx).boxed()),
    operation(
        "PutPublicAccessBlock",
        "PUT",
        "publicAccessBlock",
        Bucket(Action::PutBucketPublicAccessBlock),
    )
    .xml(|cx| bucket_access::put_block(cx).boxed()),
    operation(
        "DeletePublicAccessBlock",
        "DELETE",
        "publicAccessBlock",
        Bucket(Action::PutBucketPublicAccessBlock),
    )
    .plain(|cx| bucket_access::delete_block(cx).boxed()),
    operation("GetBucketUsage", "GET", "usage", Bucket(Action::GetBucketUsage))
        .plain(|cx| quota::usage(cx).boxed()),
    operation("PutBucketQuota", "PUT", "quota", Bucket(Action::SetBucketQuota))
        .xml(|cx| quota::put(cx).boxed()),
    operation("DeleteBucketQuota", "DELETE", "quota", Bucket(Action::SetBucketQuota))
        .plain(|cx| quota::set(cx, None).boxed()),
    operation(
        "GetBucketPolicyStatus",
        "GET",
        "policyStatus",
        Bucket(Action::GetBucketPolicyStatus),
    )
    .plain(|cx| bucket_access::policy_status(cx).boxed()),
    operation("GetBucketVersioning", "GET", "versioning", Bucket(Action::GetBucketVersioning))
        .plain(|cx| buckets::versioning(cx).boxed()),
    operation("PutBucketVersioning", "PUT", "versioning", Bucket(Action::PutBucketVersioning))
        .xml(|cx| buckets::put_versioning(cx).boxed()),
    operation(
        "GetObjectLockConfiguration",
        "GET",
        "object-lock",
        Bucket(Action::GetBucketObjectLockConfiguration),
    )
    .plain(|cx| OBJECT_LOCK.get(cx).boxed()),
    operation(
        "PutObjectLockConfiguration",
        "PUT",
        "object-lock",
        Bucket(Action::PutBucketObjectLockConfiguration),
    )
    .xml(|cx| object_lock::put_configuration(cx).boxed()),
    operation("GetBucketAccelerateConfiguration", "GET", "accelerate", Bucket(Action::ListBucket))
        .on_minio(Asks(Action::GetBucketPolicy))
        .plain(|_| absent_settings::acceleration().boxed()),
    operation("GetBucketLogging", "GET", "logging", Bucket(Action::ListBucket))
        .on_minio(Asks(Action::GetBucketPolicy))
        .plain(|_| absent_settings::logging().boxed()),
    operation(
        "GetBucketNotificationConfiguration",
        "GET",
        "notification",
        Bucket(Action::GetBucketNotification),
    )
    .plain(|cx| notifications::get(cx).boxed()),
    operation(
        "PutBucketNotificationConfiguration",
        "PUT",
        "notification",
        Bucket(Action::PutBucketNotification),
    )
    .headers(&[&["x-amz-skip-destination-validation"]])
    .xml(|cx| notifications::put(cx).boxed()),
    operation(
        "ListenBucketNotification",
        "GET",
        "events",
        Bucket(Action::ListenBucketNotification),
    )
    .parameters(&["ping", "prefix", "suffix"])
    .listener(),
    operation(
        "GetBucketReplication",
        "GET",
        "replication",
        Bucket(Action::GetReplicationConfiguration),
    )
    .plain(|cx| replication::get(cx).boxed()),
    operation(
        "PutBucketReplication",
        "PUT",
        "replication",
        Bucket(Action::PutReplicationConfiguration),
    )
    .xml(|cx| replication::put(cx).boxed()),
    operation(
        "DeleteBucketReplication",
        "DELETE",
        "replication",
        Bucket(Action::PutReplicationConfiguration),
    )
    .plain(|cx| replication::delete(cx).boxed()),
    operation("GetBucketRequestPayment", "GET", "requestPayment", Bucket(Action::ListBucket))
        .on_minio(Asks(Action::GetBucketPolicy))
        .plain(|_| absent_settings::request_payment().boxed()),
    operation("GetBucketWebsite", "GET", "website", Bucket(Action::GetBucketWebsite))
        .plain(|cx| WEBSITE.get(cx).boxed()),
    operation("PutBucketWebsite", "PUT", "website", Bucket(Action::PutBucketWebsite))
        .xml(|cx| WEBSITE.put(cx).boxed()),
    operation("DeleteBucketWebsite", "DELETE", "website", Bucket(Action::DeleteBucketWebsite))
        .plain(|cx| WEBSITE.delete(cx).boxed()),
    operation("DeleteObjects", "POST", "delete", Delete)
        .headers(&[BYPASS])
        .xml(|cx| delete_objects(cx).boxed()),
    operation("ListMultipartUploads", "GET", "uploads", Bucket(Action::ListBucketMultipartUploads))
        .parameters(&[
            "delimiter",
            "encoding-type",
            "prefix",
            "key-marker",
            "max-uploads",
            "upload-id-marker",
        ])
        .plain(|cx| listing::list_uploads(cx).boxed()),
    operation("ListObjectVersions", "GET", "versions", Bucket(Action::ListBucketVersions))
        .parameters(&[
            "delimiter",
            "encoding-type",
            "prefix",
            "key-marker",
            "max-keys",
            "metadata",
            "version-id-marker",
        ])
        .plain(|cx| listing::list_versions(cx).boxed()),
    operation("ListObjectsV2", "GET", "list-type", Bucket(Action::ListBucket))
        .parameters(&[
            "delimiter",
            "encoding-type",
            "prefix",
            "continuation-token",
            "fetch-owner",
            "max-keys",
            "metadata",
            "start-after",
        ])
        .plain(|cx| listing::list_v2(cx).boxed()),
    operation("ListObjects", "GET", "", Bucket(Action::ListBucket))
        .parameters(&["delimiter", "encoding-type", "prefix", "marker", "max-keys"])
        .plain(|cx| listing::list_v1(cx).boxed()),
    operation("HeadBucket", "HEAD", "", Bucket(Action::ListBucket))
        .plain(|_| buckets::head().boxed()),
    operation("CreateBucket", "PUT", "", NewBucket)
        .headers(&[
            ACL,
            &[
                "x-amz-bucket-namespace",
                "x-amz-bucket-object-lock-enabled",
                "x-amz-object-ownership",
            ],
        ])
        .xml(|cx| buckets::create(cx).boxed()),
    operation("DeleteBucket", "DELETE", "", Bucket(Action::DeleteBucket))
        .plain(|cx| buckets::delete(cx).boxed()),
];

pub const ON_OBJECT: &[Route] = &[
    operation("GetObjectAcl", "GET", "acl", Version(Action::GetObjectAcl))
        .parameters(&["versionId"])
        .plain(|cx| acl::object_acl(cx).boxed()),
    operation("PutObjectAcl", "PUT", "acl", Version(Action::PutObjectAcl))
        .parameters(&["versionId"])
        .headers(&[ACL])
        .xml(|cx| acl::put_object_acl(cx).boxed()),
    operation("GetObjectAttributes", "GET", "attributes", Read)
        .parameters(&["versionId"])
        .headers(&[
            SSE,
            &["x-amz-max-parts", "x-amz-object-attributes", "x-amz-part-number-marker"],
        ])
        .plain(|cx| attributes(cx).boxed()),
    operation("GetObjectLegalHold", "GET", "legal-hold", Version(Action::GetObjectLegalHold))
        .parameters(&["versionId"])
        .plain(|cx| object_lock::legal_hold(cx).boxed()),
    operation("PutObjectLegalHold", "PUT", "legal-hold", Version(Action::PutObjectLegalHold))
        .parameters(&["versionId"])
        .xml(|cx| object_lock::put_legal_hold(cx).boxed()),
    operation("GetObjectRetention", "GET", "retention", Version(Action::GetObjectRetention))
        .parameters(&["versionId"])
        .plain(|cx| object_lock::retention(cx).boxed()),
    operation("PutObjectRetention", "PUT", "retention", Version(Action::PutObjectRetention))
        .parameters(&["versionId"])
        .headers(&[BYPASS])
        .xml(|cx| object_lock::put_retention(cx).boxed()),
    operation("GetObjectTagging", "GET", "tagging", Version(Action::GetObjectTagging))
        .parameters(&["versionId"])
        .plain(|cx| tagging::get(cx).boxed()),
    operation("PutObjectTagging", "PUT", "tagging", Version(Action::PutObjectTagging))
        .parameters(&["versionId"])
        .xml(|cx| tagging::put(cx).boxed()),
    operation("DeleteObjectTagging", "DELETE", "tagging", Version(Action::DeleteObjectTagging))
        .parameters(&["versionId"])
        .plain(|cx| tagging::delete(cx).boxed()),
    operation("CreateMultipartUpload", "POST", "uploads", NewObject)
        .headers(&[
            NEW_OBJECT,
            ACL,
            SSE,
            CONDITIONS,
            &["x-amz-checksum-algorithm", "x-amz-checksum-type"],
        ])
        .plain(|cx| multipart::create(cx).boxed()),
    operation("UploadPartCopy", "PUT", "uploadId", Upload(Action::PutObject))
        .parameters(&["partNumber"])
        .headers(&[COPY_SOURCE, SSE, &["x-amz-copy-source-range"]])
        .copy(|cx| multipart::copy_part(cx).boxed()),
    operation("UploadPart", "PUT", "uploadId", Upload(Action::PutObject))
        .parameters(&["partNumber"])
        .headers(&[SSE])
        .upload(|cx, payload| multipart::upload_part(cx, payload).boxed()),
    operation("CompleteMultipartUpload", "POST", "uploadId", Upload(Action::PutObject))
        .headers(&[CONDITIONS, CHECKSUMS, SSE, &["x-amz-mp-object-size"]])
        .xml(|cx| multipart::complete(cx).boxed()),
    operation("AbortMultipartUpload", "DELETE", "uploadId", Upload(Action::AbortMultipartUpload))
        .plain(|cx| multipart::abort(cx).boxed()),
    operation("ListParts", "GET", "uploadId", Upload(Action::ListMultipartUploadParts))
        .parameters(&["max-parts", "part-number-marker"])
        .headers(&[SSE])
        .plain(|cx| multipart::list_parts(cx).boxed()),
    operation("GetObject", "GET", "", Read)
        .parameters(READ_PARAMETERS)
        .headers(&[SSE, &["x-amz-checksum-mode"]])
        .plain(|cx| get::respond(cx).boxed()),
    operation("HeadObject", "HEAD", "", Read)
        .parameters(READ_PARAMETERS)
        .headers(&[SSE, &["x-amz-checksum-mode"]])
        .plain(|cx| get::respond(cx).boxed()),
    operation("CopyObject", "PUT", "", NewObject)
        .headers(&[
            NEW_OBJECT,
            ACL,
            SSE,
            CONDITIONS,
            COPY_SOURCE,
            &["x-amz-checksum-algorithm", "x-amz-metadata-directive", "x-amz-tagging-directive"],
        ])
        .copy(|cx| put::copy_object(cx).boxed()),
    operation("PutObject", "PUT", "", NewObject)
        .headers(&[NEW_OBJECT, ACL, SSE, CONDITIONS])
        .upload(|cx, payload| put::put_object(cx, payload).boxed()),
    operation("DeleteObject", "DELETE", "", Delete)
        .parameters(&["versionId"])
        .headers(&[CONDITIONS, BYPASS])
        .plain(|cx| delete_object(cx).boxed()),
];

pub fn operations() -> impl Iterator<Item = &'static Operation> {
    [ON_SERVICE, ON_BUCKET, ON_OBJECT].into_iter().flatten().map(|route| &route.operation)
}

pub(super) fn find(head: &Head) -> S3Result<&'static Route> {
    match (&*head.bucket, &*head.key) {
        ("", _) => find_in(ON_SERVICE, "the service", head),
        (_, "") => find_in(ON_BUCKET, "a bucket", head),
        _ => find_on_object(head),
    }
}

/// Finds the route of an object request. Unlike `find`, it accepts an empty key, which on a website
/// stands for the index document.
pub(super) fn find_on_object(head: &Head) -> S3Result<&'static Route> {
    find_in(ON_OBJECT, "an object", head)
}

fn find_in(table: &'static [Route], target: &str, head: &Head) -> S3Result<&'static Route> {
    table.iter().find(|route| route.operation.matches(head)).ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "this {} request to {target} is not an implemented operation",
            head.method
        )
    })
}
