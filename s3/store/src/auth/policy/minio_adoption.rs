//! Converts a MinIO bucket policy for an import. The result never allows more than the original.

use serde_json::Value;

use super::{
    action::Action, document::Policy, minio_differences::stricter_operations, validation::validate,
};
use crate::metadata::access::identity::Dialect;

/// The operations that a MinIO policy can allow to anonymous callers, but that always need a
/// signature here.
const ONLY_SIGNED: [(Action, &str); 2] = [
    (Action::CreateBucket, "CreateBucket"),
    (Action::ListenBucketNotification, "ListenBucketNotification"),
];

/// The operations that need the permission `s3:GetObject`. A listing needs it to show metadata.
const READS: [&str; 7] = [
    "CopyObject",
    "GetObject",
    "GetObjectAttributes",
    "HeadObject",
    "ListObjectVersions",
    "ListObjectsV2",
    "UploadPartCopy",
];

/// A MinIO bucket policy as an import stores it. It never allows more than the original.
#[derive(PartialEq, Eq, Debug)]
pub struct ImportedPolicy {
    /// The policy's text, which is the original unless a statement had to change. `None` if no
    /// statement is left.
    pub text: Option<String>,
    pub warnings: Vec<String>,
}

/// Converts a MinIO bucket policy, omitting as little as possible of what cannot be evaluated here.
/// An error says why the bucket must stay private.
pub fn adopt(text: &str, bucket: &str) -> Result<ImportedPolicy, String> {
    if text.to_ascii_lowercase().contains("aws:sourceip") {
        return Err(
            "it tests aws:SourceIp, which MinIO takes from any proxy's headers, and dulse only from \
             those of --trusted-proxies. The bucket is private until you set a policy"
                .to_owned(),
        );
    }
    let mut document: serde_json::Map<String, Value> =
        serde_json::from_str(text).map_err(|cause| format!("it is invalid: {cause}"))?;
    let original = match document.remove("Statement").unwrap_or_default() {
        Value::Array(statements) => statements,
        Value::Null => Vec::new(),
        statement => vec![statement],
    };
    let text_of = |statements: &[Value]| {
        let mut document = document.clone();
        document.insert("Statement".to_owned(), statements.into());
        Value::Object(document).to_string()
    };
    let check = |statement: &Value| load(&text_of(std::slice::from_ref(statement)), bucket);
    let mut warnings = Vec::new();
    let mut kept = Vec::new();
    for (statement, position) in original.iter().zip(1..) {
        let Err(cause) = check(statement) else {
            kept.push(statement.clone());
            continue;
        };
        let cause = cause.trim_start_matches("statement 1: ");
        if statement["Effect"] == "Allow" {
            warnings.push(format!("statement {position} of the policy is left out: {cause}"));
            continue;
        }
        let mut unconditional = statement.as_object().cloned().unwrap_or_default();
        unconditional.remove("Condition");
        let unconditional = Value::Object(unconditional);
        check(&unconditional).map_err(|_| format!("statement {position}: {cause}"))?;
        kept.push(unconditional);
        warnings.push(format!(
            "statement {position} of the policy denies without its conditions: {cause}"
        ));
    }
    if kept.is_empty() {
        return Ok(ImportedPolicy { text: None, warnings });
    }
    let text = if kept == original { text.to_owned() } else { text_of(&kept) };
    let policy = load(&text, bucket)?;
    let mut operations = stricter_operations(&policy);
    let allowed = ONLY_SIGNED.iter().filter(|(action, _)| policy.may_allow(*action));
    operations.extend(allowed.map(|(_, operation)| *operation));
    if kept.iter().any(names_only_versions) {
        operations.extend(READS);
    }
    let operations = Vec::from_iter(operations).join(", ");
    if !operations.is_empty() {
        warnings.push(format!("the policy is stricter than on MinIO for {operations}"));
    }
    Ok(ImportedPolicy { text: Some(text), warnings })
}

/// Whether a statement names GetObjectVersion without GetObject. MinIO's releases disagree on
/// whether the first includes the second.
fn names_only_versions(statement: &Value) -> bool {
    let actions = [&statement["Action"], &statement["NotAction"]].map(Value::to_string).concat();
    actions.contains("\"s3:GetObjectVersion\"") && !actions.contains("\"s3:GetObject\"")
}

fn load(text: &str, bucket: &str) -> Result<Policy, String> {
    let policy = Policy::for_bucket_in(text, bucket, Dialect::Minio)?;
    validate(&policy)?;
    Ok(policy)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn statement(effect: &str, condition_key: Option<&str>) -> Value {
        let mut statement = json!({
            "Effect": effect,
            "Principal": {"AWS": ["*"]},
            "Action": ["s3:GetObject"],
            "Resource": ["arn:aws:s3:::bucket/*"],
        });
        if let Some(key) = condition_key {
            statement["Condition"] = json!({"StringEquals": {key: ["a"]}});
        }
        statement
    }

    fn document(statements: &[Value]) -> String {
        json!({"Version": "2012-10-17", "Statement": statements}).to_string()
    }

    #[test]
    fn an_import_omits_only_what_cannot_be_evaluated_and_allows_no_more() {
        let allow = statement("Allow", None);
        let deny = statement("Deny", None);
        let whole = format!(" {}", document(&[allow.clone(), deny.clone()]));
        assert_eq!(
            adopt(&whole, "bucket"),
            Ok(ImportedPolicy { text: Some(whole), warnings: vec![] })
        );

        let [odd_allow, odd_deny] = ["Allow", "Deny"].map(|it| statement(it, Some("ldap:user")));
        let adopted = adopt(&document(&[odd_allow, allow.clone(), odd_deny]), "bucket").unwrap();
        assert_eq!(adopted.text, Some(document(&[allow, deny])));
        assert!(adopted.warnings[0].starts_with("statement 1 of the policy is left out"));
        assert!(adopted.warnings[1].starts_with("statement 3 of the policy denies without"));

        let mut negated = statement("Deny", None);
        negated["NotResource"] = std::mem::replace(&mut negated["Resource"], json!([]));
        assert_eq!(adopt(&document(&[negated]), "bucket").unwrap().warnings, [""; 0]);

        let mut versions = statement("Allow", None);
        versions["Action"] = json!(["s3:GetObjectVersion"]);
        let adopted = adopt(&document(&[versions]), "bucket").unwrap();
        assert!(adopted.warnings[0].contains(" GetObject, "), "{adopted:?}");
        assert!(!load(&adopted.text.unwrap(), "bucket").unwrap().may_allow(Action::GetObject));

        let by_address = document(&[statement("Allow", Some("aws:SourceIp"))]);
        assert!(adopt(&by_address, "bucket").unwrap_err().contains("aws:SourceIp"));
    }
}
