//! Leaves out the part of a policy, or of a list of policies or groups, that cannot be copied.
//!
//! Only what denies nothing is left out, so no key gains a permission.

use std::collections::BTreeSet;

use dulse_s3_store::{
    auth::managed_policies,
    error::{Error, Result},
    metadata::access::identity::Dialect,
};
use serde_json::Value;

pub(super) struct ReducedPolicy {
    /// The policy without the omitted statements. None if no statement is left.
    pub(super) document: Option<Value>,
    /// The position of each omitted statement, and why it was omitted.
    pub(super) omissions: Vec<String>,
}

/// Whether a policy may deny access. A document without a list of statements is assumed to.
pub(super) fn may_deny(document: &Value) -> bool {
    document["Statement"].as_array().is_none_or(|all| all.iter().any(|it| it["Effect"] != "Allow"))
}

/// Removes the Allow statements that dulse rejects from a policy. The remaining policy may still be
/// invalid.
pub(super) fn reduce(document: &Value) -> Result<ReducedPolicy> {
    let mut reduced = ReducedPolicy { document: Some(document.clone()), omissions: Vec::new() };
    let Some(statements) = document["Statement"].as_array() else { return Ok(reduced) };
    if refusal(document)?.is_none() {
        return Ok(reduced);
    }
    let with = |statements: Vec<Value>| {
        let mut document = document.clone();
        document["Statement"] = statements.into();
        document
    };
    let mut kept = Vec::new();
    for (statement, position) in statements.iter().zip(1..) {
        match refusal(&with(vec![statement.clone()]))? {
            Some(cause) if statement["Effect"] == "Allow" => {
                let cause = cause.strip_prefix("statement 1: ").unwrap_or(&cause);
                reduced.omissions.push(format!("statement {position}: {cause}"));
            }
            _ => kept.push(statement.clone()),
        }
    }
    reduced.document = (!kept.is_empty()).then(|| with(kept));
    Ok(reduced)
}

fn refusal(document: &Value) -> Result<Option<String>> {
    match managed_policies::check("imported", &document.to_string(), Dialect::Minio) {
        Err(Error::MalformedPolicy(cause)) => Ok(Some(cause)),
        checked => checked.map(|()| None),
    }
}

/// Shortens `names` towards `limit` by removing, from the end, only names that cannot deny access.
/// Returns the removed names.
pub(super) fn truncate(
    names: &mut BTreeSet<String>,
    limit: usize,
    may_deny: impl Fn(&str) -> bool,
) -> Vec<String> {
    let dispensable = names.iter().rev().filter(|name| !may_deny(name));
    let removed: Vec<String> =
        dispensable.take(names.len().saturating_sub(limit)).cloned().collect();
    names.retain(|name| !removed.contains(name));
    removed
}
