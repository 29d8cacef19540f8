//! The bucket settings that only an import from MinIO's directory copies: the policy, the quota,
//! and at a cut-over the lifecycle and notification rules.

use dulse_s3_store::{
    auth::{admission, policy::minio_adoption},
    error::Error,
    metadata::{
        access::{bucket_policies, identity::Dialect},
        bucket::{buckets, lifecycle, usage},
        rows::{Bucket, Quota},
    },
};
use serde_json::{Value, json};

use super::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    lifecycle_rules, notification_rules,
    report::Subject,
    settings::adapted,
};
use crate::api::bucket::setting_table::LIFECYCLE;

/// The condition keys, in lower case, whose values do not depend on who signs a request.
/// `aws:SourceIp` is excluded, because behind a proxy MinIO sees the client's address and dulse may
/// see the proxy's.
const ANONYMOUS_KEYS: [&str; 8] = [
    "aws:currenttime",
    "aws:epochtime",
    "aws:referer",
    "aws:securetransport",
    "aws:useragent",
    "s3:delimiter",
    "s3:max-keys",
    "s3:prefix",
];

/// Runs a step that copies one setting, and reports its failure as a finding. Only an outage fails
/// the bucket's import.
async fn copy(
    job: &Job<'_>,
    name: &str,
    step: impl AsyncFn() -> ImportResult<()>,
) -> ImportResult<()> {
    match job.retry(async |_| step().await).await {
        Err(failure @ ImportFailure::RetriesExhausted(_)) => return Err(failure),
        Err(cause) if name == "policy" => {
            job.lose_protection(format!("the policy setting is not copied: {cause}"));
        }
        Err(cause) => {
            job.warn(Subject::Bucket, format!("the {name} setting is not copied: {cause}"))
        }
        Ok(()) => {}
    }
    Ok(())
}

/// Copies the bucket policy, but only if `is_unused`: a bucket that clients have used may have
/// private objects, or a policy that was deleted on purpose.
pub(super) async fn copy_policy(job: &Job<'_>, is_unused: bool) -> ImportResult<()> {
    let store = job.store();
    copy(job, "policy", async || {
        let theirs = job.source.subresource(job.bucket, "policy").await?;
        let mut theirs = theirs.map(|json| String::from_utf8_lossy(&json).into_owned());
        let ours = bucket_policies::find(store, job.bucket).await?.1.map(|row| row.text);
        if job.dialect == Dialect::Minio
            && let Some(text) = &theirs
        {
            let adopted = minio_adoption::adopt(text, job.bucket).map_err(ImportFailure::Refused)?;
            adopted.warnings.iter().for_each(|warning| job.warn(Subject::Bucket, warning));
            theirs = adopted.text;
        }
        let text = match (theirs, ours) {
            (theirs, ours) if theirs == ours => return Ok(()),
            (Some(text), None) => text,
            _ => {
                keep(job, "policy");
                return Ok(());
            }
        };
        if job.dialect == Dialect::Aws && !is_plainly_public(&text) {
            return Err(refused(
                "here it could allow more, because MinIO applies it only to anonymous requests, and \
                 takes aws:SourceIp from any proxy. The bucket is private until you set a policy",
            ));
        }
        if !is_unused {
            return Err(refused("the bucket existed before, and would become public"));
        }
        let (policy, row) = admission::for_bucket(store, &text, job.bucket).await?;
        let check = |bucket: &Bucket| admission::check_public_access_block(&policy, bucket);
        Ok(bucket_policies::set(store, job.bucket, Some(&row), check).await?)
    })
    .await
}

fn keep(job: &Job<'_>, name: &str) {
    job.warn(Subject::Bucket, format!("the {name} setting differs from the source's, and is kept"));
}

fn refused(cause: &str) -> ImportFailure {
    ImportFailure::Refused(cause.to_owned())
}

/// Whether a bucket policy has only Allow statements that apply equally to everyone, like the
/// policies of `mc anonymous set`.
fn is_plainly_public(text: &str) -> bool {
    let is_plain = |statement: &Value| {
        let operators = statement["Condition"].as_object().into_iter().flat_map(|it| it.values());
        let mut keys = operators.filter_map(Value::as_object).flat_map(|it| it.keys());
        statement["Effect"] == "Allow"
            && statement["Principal"] == json!({"AWS": ["*"]})
            && statement["NotAction"].is_null()
            && keys.all(|key| ANONYMOUS_KEYS.contains(&&*key.to_ascii_lowercase()))
    };
    let policy: Value = serde_json::from_str(text).unwrap_or_default();
    !text.contains("${") && policy["Statement"].as_array().is_some_and(|it| it.iter().all(is_plain))
}

/// Copies the bucket's quota. Runs after the objects are copied, because a MinIO bucket can exceed
/// its quota.
pub(super) async fn copy_quota(job: &Job<'_>) -> ImportResult<()> {
    copy(job, "quota", async || {
        let Some(json) = job.source.subresource(job.bucket, "quota").await? else { return Ok(()) };
        let stored: Value = serde_json::from_slice(&json).map_err(|_| refused("it is invalid"))?;
        let mut limits = ["size", "quota"].into_iter().filter_map(|name| stored[name].as_u64());
        let quota = Quota {
            max_bytes: limits.find(|bytes| *bytes > 0).filter(|_| stored["quotatype"] == "hard"),
            ..Quota::default()
        };
        let theirs = quota.max_bytes.is_some().then_some(quota);
        match buckets::find(job.store(), job.bucket).await?.quota {
            ours if ours == theirs => {}
            Some(_) => keep(job, "quota"),
            None => usage::set_quota(job.store(), job.bucket, theirs).await?,
        }
        Ok(())
    })
    .await
}

/// Reports every lifecycle and notification rule that cannot be copied, but installs none yet.
/// Lifecycle rules would delete versions that the next run copies again, and notification rules
/// would announce every copied object.
pub(super) async fn check_rules(job: &Job<'_>) -> ImportResult<()> {
    let warn = |omission: String| job.warn(Subject::Bucket, omission);
    copy(job, "lifecycle", async || lifecycle_xml(job, warn).await.map(drop)).await?;
    copy(job, "notification", async || {
        notification_rules::copy(job).await?.into_iter().for_each(warn);
        Ok(())
    })
    .await?;
    job.retry(async |_| notification_rules::remove(job).await).await
}

/// Copies the notification rules, after the objects. Skipped rules are not reported again, because
/// [`check_rules`] has done so.
pub(super) async fn copy_notifications(job: &Job<'_>) -> ImportResult<()> {
    match job.retry(async |_| notification_rules::copy(job).await).await {
        Err(failure @ ImportFailure::RetriesExhausted(_)) => Err(failure),
        _ => Ok(()),
    }
}

/// Installs the source's quota and lifecycle rules. Skipped rules are not reported again, because
/// [`check_rules`] has done so.
pub(super) async fn cut_over(job: &Job<'_>) -> ImportResult<()> {
    let bucket = match buckets::find(job.store(), job.bucket).await {
        Err(Error::NoSuchBucket) => return Ok(()),
        found => found?,
    };
    copy_quota(job).await?;
    let Ok(Some(xml)) = lifecycle_xml(job, drop).await else { return Ok(()) };
    if bucket.settings.contains_key(lifecycle::SETTING) {
        keep(job, "lifecycle");
    } else {
        buckets::configure(job.store(), job.bucket, lifecycle::SETTING, Some(&xml)).await?
    }
    Ok(())
}

async fn lifecycle_xml(job: &Job<'_>, omit: impl FnMut(String)) -> ImportResult<Option<String>> {
    let rules = job.source.setting(job.bucket, "lifecycle", lifecycle::SETTING).await?;
    let rules = rules.map(|rules| lifecycle_rules::supported(job, adapted(rules), omit));
    let rules = rules.filter(|it| !it.children.is_empty());
    rules
        .map(|rules| LIFECYCLE.admit(job.store(), rules).map_err(ImportFailure::Refused))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_that_could_allow_more_than_on_minio_is_not_plain() {
        let with = |name: &str, value: Value| {
            let mut statement = json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}});
            statement[name] = value;
            is_plainly_public(&json!({"Statement": [statement]}).to_string())
        };
        assert!(with("Condition", json!({"StringEquals": {"s3:prefix": ["public"]}})));
        assert!(!with("Condition", json!({"StringEquals": {"aws:username": ["app"]}})));
        assert!(!with("Condition", json!({"IpAddress": {"aws:SourceIp": ["10.0.0.0/8"]}})));
        assert!(!with("Principal", json!({"AWS": ["app"]})));
        assert!(!with("Effect", json!("Deny")));
        assert!(!with("NotAction", json!(["s3:GetObject"])));
        assert!(!with("Resource", json!(["arn:aws:s3:::a/${aws:username}/*"])));
    }
}
