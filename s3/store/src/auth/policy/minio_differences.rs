//! Finds the operations for which a policy in MinIO's dialect may deny a request here that MinIO
//! would allow.

use std::collections::BTreeSet;

use super::{
    action::Action::*,
    condition::Condition,
    document::Policy,
    key::Key,
    statement::{Effect, Statement},
};

/// Describes the requests that are checked more strictly than on MinIO under any policy. Earlier
/// MinIO releases do not require the permissions for the first two, and no release requires the
/// last unless a lock is in the way.
pub const ALWAYS_STRICTER: &str = "uploads with a legal hold, which need s3:PutObjectLegalHold, the lock headers of a read, which need s3:GetObjectRetention and s3:GetObjectLegalHold, and deletes of versions that ask to bypass governance, which need s3:BypassGovernanceRetention";

const UPLOADS: &[&str] = &[
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateMultipartUpload",
    "ListParts",
    "PostObject",
    "PutObject",
    "UploadPart",
    "UploadPartCopy",
];
const ON_VERSIONS: &[&str] = &[
    "CopyObject",
    "DeleteObjectTagging",
    "DeleteObjects",
    "GetObject",
    "GetObjectAttributes",
    "GetObjectLegalHold",
    "GetObjectRetention",
    "GetObjectTagging",
    "HeadObject",
    "ListObjectVersions",
    "ListObjectsV2",
    "PutObjectLegalHold",
    "PutObjectRetention",
    "PutObjectTagging",
    "UploadPartCopy",
];

/// Returns the operations, named as in the route table, for which this policy may be stricter here
/// than on MinIO.
pub fn stricter_operations(policy: &Policy) -> BTreeSet<&'static str> {
    let conditions = policy.statements.iter().flat_map(|statement| &statement.conditions);
    policy
        .statements
        .iter()
        .flat_map(of_statement)
        .chain(conditions.flat_map(of_condition))
        .collect()
}

/// Returns the operations in which the condition's key may have a different value on MinIO.
fn of_condition(condition: &Condition) -> Vec<&'static str> {
    match condition.key {
        Key::Parameter(_) => vec!["GetObjectAttributes", "ListObjectVersions", "ListObjectsV2"],
        Key::VersionId if condition.tells_empty_from_absent() => {
            vec!["every operation"]
        }
        Key::VersionId => {
            vec!["CopyObject", "DeleteObjects", "ListObjectVersions", "UploadPartCopy"]
        }
        Key::ExistingTag(_) | Key::RequestTag(_) | Key::RequestTagKeys => {
            [UPLOADS, ON_VERSIONS].concat()
        }
        Key::Header(_) => UPLOADS.to_vec(),
        Key::LockMode | Key::LegalHold | Key::RetainUntil | Key::RemainingRetentionDays => {
            [UPLOADS, &["PutObjectLegalHold"]].concat()
        }
        _ => Vec::new(),
    }
}

fn of_statement(statement: &Statement) -> Vec<&'static str> {
    let covers = |action| statement.actions.contains(action);
    let is_deny = statement.effect == Effect::Deny;
    // Where MinIO accepts either of two actions, only the first is accepted here.
    let relies_on_other = |first: bool, other: bool| first != other && first == is_deny;
    let cases: [(bool, &[&str]); 3] = [
        (is_deny && covers(ListBucket) != covers(ListBucketVersions), &["ListObjectVersions"]),
        (
            relies_on_other(covers(ListBucket), statement.covers_foreign("s3:headbucket")),
            &["HeadBucket"],
        ),
        (covers(PutObjectRetention) != covers(BypassGovernanceRetention), &["PutObjectRetention"]),
    ];
    cases.into_iter().filter(|(holds, _)| *holds).flat_map(|(_, names)| names).copied().collect()
}
