//! The managed policies that every cluster has, under the names that AWS and MinIO give them.
//!
//! They are not stored in the catalog, so a change here would change the permissions of existing
//! users.

use crate::metadata::access::identity::{Dialect, ManagedPolicy};

const S3: &str = "arn:aws:s3:::*";

/// One Allow statement: its space-separated actions, and its resource.
type Allow = (&'static str, &'static str);

/// The built-in policies, sorted by name.
const POLICIES: [(&str, Dialect, &[Allow]); 8] = [
    ("AdministratorAccess", Dialect::Aws, &[("*", "*")]),
    ("AmazonS3FullAccess", Dialect::Aws, &[("s3:*", "*")]),
    ("AmazonS3ReadOnlyAccess", Dialect::Aws, &[("s3:Get* s3:List*", "*")]),
    ("consoleAdmin", Dialect::Minio, &[("admin:*", "*"), ("s3:*", S3)]),
    ("diagnostics", Dialect::Minio, &[("admin:ServerInfo", "*")]),
    ("readonly", Dialect::Minio, &[("s3:GetBucketLocation s3:GetObject", S3)]),
    ("readwrite", Dialect::Minio, &[("s3:*", S3)]),
    ("writeonly", Dialect::Minio, &[("s3:PutObject", S3)]),
];

pub fn find(name: &str) -> Option<ManagedPolicy> {
    POLICIES
        .iter()
        .find(|(known, ..)| *known == name)
        .map(|(_, dialect, allows)| policy(*dialect, allows))
}

/// Returns the name under which an import stores a MinIO policy that differs from the built-in
/// policy of the same name.
pub fn name_of_edited(name: &str) -> String {
    format!("minio-{name}")
}

pub(crate) fn all() -> impl Iterator<Item = (String, ManagedPolicy)> {
    POLICIES.iter().map(|(name, dialect, allows)| ((*name).to_owned(), policy(*dialect, allows)))
}

fn policy(dialect: Dialect, allows: &[Allow]) -> ManagedPolicy {
    let statement = |(actions, resource): &Allow| {
        let actions: Vec<_> = actions.split(' ').collect();
        serde_json::json!({"Effect": "Allow", "Action": actions, "Resource": [resource]})
    };
    let statements: Vec<_> = allows.iter().map(statement).collect();
    let document =
        serde_json::json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    ManagedPolicy { document, dialect, version: 1, ..ManagedPolicy::default() }
}
