//! The actions that each operation needs in AWS's dialect, stated apart from the route table.

/// Any one of them suffices. A copy also needs what GetObject does.
pub(super) fn of_s3(operation: &str) -> Vec<String> {
    let names = match operation {
        "ListBuckets" => "ListAllMyBuckets ListBucket GetBucketLocation",
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => "ListBucket",
        "ListObjectVersions" => "ListBucketVersions",
        "ListMultipartUploads" => "ListBucketMultipartUploads",
        // Whoever may list a bucket may learn that it lacks a setting.
        "GetBucketAccelerateConfiguration" | "GetBucketLogging" | "GetBucketRequestPayment" => {
            "ListBucket"
        }
        "GetBucketWebsite" => "GetBucketWebsite ListBucket",
        "GetBucketNotificationConfiguration" => "GetBucketNotification ListBucket",
        "GetBucketReplication" => "GetReplicationConfiguration ListBucket",
        "PutBucketNotificationConfiguration" => "PutBucketNotification",
        "PutBucketReplication" | "DeleteBucketReplication" => "PutReplicationConfiguration",
        "GetBucketCors" => "GetBucketCORS",
        "PutBucketCors" | "DeleteBucketCors" => "PutBucketCORS",
        "GetBucketEncryption" => "GetEncryptionConfiguration",
        "PutBucketEncryption" | "DeleteBucketEncryption" => "PutEncryptionConfiguration",
        "GetBucketLifecycleConfiguration" => "GetLifecycleConfiguration",
        "PutBucketLifecycleConfiguration" | "DeleteBucketLifecycle" => "PutLifecycleConfiguration",
        "GetPublicAccessBlock" => "GetBucketPublicAccessBlock",
        "PutPublicAccessBlock" | "DeletePublicAccessBlock" => "PutBucketPublicAccessBlock",
        "GetObjectLockConfiguration" => "GetBucketObjectLockConfiguration",
        "PutObjectLockConfiguration" => "PutBucketObjectLockConfiguration",
        "DeleteBucketOwnershipControls" => "PutBucketOwnershipControls",
        "DeleteBucketTagging" => "PutBucketTagging",
        "PutBucketQuota" | "DeleteBucketQuota" => return vec!["admin:SetBucketQuota".to_owned()],
        "HeadObject" => "GetObject",
        "DeleteObjects" => "DeleteObject",
        "ListParts" => "ListMultipartUploadParts",
        "CopyObject"
        | "CreateMultipartUpload"
        | "UploadPart"
        | "UploadPartCopy"
        | "CompleteMultipartUpload" => "PutObject",
        same => same,
    };
    names.split(' ').map(|name| format!("s3:{name}")).collect()
}

/// Any one of them suffices.
pub(super) fn of_iam(operation: &str) -> Vec<String> {
    // `mc admin user info` shows these along with the user.
    let describes_user =
        ["ListGroupsForUser", "ListAttachedUserPolicies", "ListUserTags"].contains(&operation);
    let names = [operation].into_iter().chain(describes_user.then_some("GetUser"));
    names.map(|name| format!("iam:{name}")).collect()
}

/// The operation, and those whose permissions it needs too.
pub(super) fn with_implied(operation: &str) -> Vec<&str> {
    match operation {
        "CopyObject" | "UploadPartCopy" | "GetObjectAttributes" => vec![operation, "GetObject"],
        _ => vec![operation],
    }
}
