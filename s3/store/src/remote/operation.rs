//! Names a request to another store in its errors, which are shown to people who cannot see it.

use http::Method;

use crate::protocol::query::Query;

/// The subresources of a bucket: each with its read operation, and the action that permits it.
const OF_BUCKETS: [(&str, &str, &str); 17] = [
    ("accelerate", "GetBucketAccelerateConfiguration", "GetAccelerateConfiguration"),
    ("acl", "GetBucketAcl", "GetBucketAcl"),
    ("cors", "GetBucketCors", "GetBucketCORS"),
    ("encryption", "GetBucketEncryption", "GetEncryptionConfiguration"),
    ("lifecycle", "GetBucketLifecycleConfiguration", "GetLifecycleConfiguration"),
    ("list-type", "ListObjectsV2", "ListBucket"),
    ("logging", "GetBucketLogging", "GetBucketLogging"),
    ("notification", "GetBucketNotificationConfiguration", "GetBucketNotification"),
    ("object-lock", "GetObjectLockConfiguration", "GetBucketObjectLockConfiguration"),
    ("ownershipControls", "GetBucketOwnershipControls", "GetBucketOwnershipControls"),
    ("policy", "GetBucketPolicy", "GetBucketPolicy"),
    ("replication", "GetBucketReplication", "GetReplicationConfiguration"),
    ("tagging", "GetBucketTagging", "GetBucketTagging"),
    ("uploads", "ListMultipartUploads", "ListBucketMultipartUploads"),
    ("versioning", "GetBucketVersioning", "GetBucketVersioning"),
    ("versions", "ListObjectVersions", "ListBucketVersions"),
    ("website", "GetBucketWebsite", "GetBucketWebsite"),
];
/// The same for an object, with the action for a named version last.
const OF_OBJECTS: [(&str, &str, &str); 4] = [
    ("acl", "GetObjectAcl", "GetObjectVersionAcl"),
    ("legal-hold", "GetObjectLegalHold", "GetObjectLegalHold"),
    ("retention", "GetObjectRetention", "GetObjectRetention"),
    ("tagging", "GetObjectTagging", "GetObjectVersionTagging"),
];

/// What a read asks for. It names no bucket and no key, because the status is public.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Operation {
    pub(super) name: String,
    /// The action that a policy must allow, without `s3:`. `None` if it is not known.
    pub(super) action: Option<&'static str>,
}

impl Operation {
    /// Identifies a read by its encoded path. `None` for a write, and for MinIO's admin API.
    pub(super) fn of(method: &Method, path: &str, query: &Query) -> Option<Self> {
        if ![Method::GET, Method::HEAD].contains(method) || path.starts_with("/minio/") {
            return None;
        }
        let has = |name: &str| query.get(name).is_some();
        let known = |name: &str, action| Some(Self { name: name.to_owned(), action: Some(action) });
        if path == "/" {
            return known("ListBuckets", "ListAllMyBuckets");
        }
        if path.matches('/').count() > 1 {
            let whole = if method == Method::HEAD { "HeadObject" } else { "GetObject" };
            let (name, of_current, of_version) = match OF_OBJECTS.iter().find(|it| has(it.0)) {
                Some(&(_, name, of_version)) => (name, name, of_version),
                None => (whole, "GetObject", "GetObjectVersion"),
            };
            return known(name, if has("versionId") { of_version } else { of_current });
        }
        match (OF_BUCKETS.iter().find(|it| has(it.0)), query.pairs().next()) {
            (Some(&(_, name, action)), _) => known(name, action),
            (None, Some((name, _))) => Some(Self { name: format!("GET ?{name}"), action: None }),
            (None, None) => known("HeadBucket", "ListBucket"),
        }
    }
}
