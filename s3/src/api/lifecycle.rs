//! Lifecycle configurations, and the expiration that responses show.
//!
//! A rule is stored only if it is complete and can be honoured.

use std::collections::BTreeSet;

use dulse_shared::net::conditional::http_date;
use percent_encoding::utf8_percent_encode;
use s3s::{S3Result, dto::*, s3_error};

use super::{
    context::Context,
    request::query::COMPONENT,
    response::additions::Additions,
    settings,
    xml_body::{document, from_xml, to_xml},
};
use crate::{
    error::{Error, Result},
    metadata::{
        buckets, lifecycle,
        rows::{Bucket, Object},
    },
};

const MAX_RULES: usize = 1_000;
const MAX_ID_CHARS: usize = 255;
const MAX_NEWER_VERSIONS: i32 = 100;
/// Has no effect without transitions, but Terraform waits until it reads back what it set.
const MINIMUM_SIZE: &str = "TransitionDefaultMinimumObjectSize";
const DEFAULT_MINIMUM_SIZE: &str = TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K;

pub(super) async fn put(
    cx: &Context,
    input: PutBucketLifecycleConfigurationInput,
) -> S3Result<PutBucketLifecycleConfigurationOutput> {
    let mut configuration = document(cx, input.lifecycle_configuration)?;
    if configuration.rules.len() > MAX_RULES {
        return Err(s3_error!(InvalidRequest, "a bucket can have at most 1000 lifecycle rules"));
    }
    let mut ids = BTreeSet::new();
    for rule in &mut configuration.rules {
        check_actions(rule)?;
        check_filter(rule)?;
        let id = rule.id.get_or_insert_with(|| format!("{:016x}", cx.store().random()));
        if id.chars().count() > MAX_ID_CHARS || !ids.insert(id.clone()) {
            return Err(s3_error!(
                InvalidArgument,
                "lifecycle rule IDs must be unique and at most 255 characters long"
            ));
        }
    }
    let minimum = input.transition_default_minimum_object_size;
    let minimum = minimum.as_ref().map_or(DEFAULT_MINIMUM_SIZE, |it| it.as_str()).to_owned();
    let stored = [
        (lifecycle::SETTING, to_xml(lifecycle::SETTING, &configuration)?),
        (MINIMUM_SIZE, to_xml(MINIMUM_SIZE, &minimum)?),
    ];
    let change = |bucket: &mut Bucket| {
        bucket.settings.extend(stored.clone().map(|(name, xml)| (name.to_owned(), xml)));
        Ok(())
    };
    buckets::edit(cx.store(), &input.bucket, change).await?;
    Ok(PutBucketLifecycleConfigurationOutput {
        transition_default_minimum_object_size: Some(minimum.into()),
    })
}

pub(super) async fn get(
    cx: &Context,
    bucket: &str,
) -> S3Result<GetBucketLifecycleConfigurationOutput> {
    let BucketLifecycleConfiguration { rules } = settings::get(cx.store(), bucket).await?;
    let minimum = match buckets::find(cx.store(), bucket).await?.settings.get(MINIMUM_SIZE) {
        Some(xml) => from_xml(MINIMUM_SIZE, xml).map_err(Error::Corrupt)?,
        None => DEFAULT_MINIMUM_SIZE.to_owned(),
    };
    Ok(GetBucketLifecycleConfigurationOutput {
        rules: Some(rules),
        transition_default_minimum_object_size: Some(minimum.into()),
    })
}

/// The value of `x-amz-expiration` for a current version.
pub(super) fn expiration(
    rules: &lifecycle::RuleCache,
    bucket: &Bucket,
    key: &str,
    object: &Object,
) -> Option<String> {
    let rules = rules.of(bucket)?;
    let matching = rules.iter().filter(|rule| rule.matches(key, object));
    let (at_ms, id) =
        matching.filter_map(|rule| Some((rule.expiration_ms(object)?, &rule.id))).min()?;
    let (date, id) = (http_date(at_ms.div_ceil(1_000))?, utf8_percent_encode(id, COMPONENT));
    Some(format!("expiry-date=\"{date}\", rule-id=\"{id}\""))
}

pub(super) fn add_expiration(
    additions: &Additions,
    rules: &lifecycle::RuleCache,
    bucket: &Bucket,
    key: &str,
    object: &Object,
) -> Result<()> {
    additions.set_header("x-amz-expiration", expiration(rules, bucket, key, object).as_deref())
}

fn check_actions(rule: &LifecycleRule) -> S3Result<()> {
    if ![ExpirationStatus::ENABLED, ExpirationStatus::DISABLED].contains(&rule.status.as_str()) {
        return Err(s3_error!(
            MalformedXML,
            "a lifecycle rule's Status must be Enabled or Disabled"
        ));
    }
    if rule.transitions.is_some() || rule.noncurrent_version_transitions.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "lifecycle transitions are not implemented: there is one storage class"
        ));
    }
    if let Some(action) = &rule.noncurrent_version_expiration {
        check_days("NoncurrentDays", action.noncurrent_days)?;
        if action
            .newer_noncurrent_versions
            .is_some_and(|kept| !(0..=MAX_NEWER_VERSIONS).contains(&kept))
        {
            return Err(s3_error!(
                InvalidArgument,
                "NewerNoncurrentVersions must be between 0 and 100"
            ));
        }
    }
    if let Some(action) = &rule.abort_incomplete_multipart_upload {
        check_days("DaysAfterInitiation", action.days_after_initiation)?;
    }
    match rule.expiration.as_ref().map(|action| (action.days, action.date.clone())) {
        Some((Some(_), Some(_))) => Err(s3_error!(
            MalformedXML,
            "a lifecycle rule's Expiration takes Days or Date, not both"
        )),
        Some((days @ Some(_), None)) => check_days("Days", days),
        Some((None, Some(date))) => {
            match time::OffsetDateTime::from(date).unix_timestamp() % 86_400 {
                0 => Ok(()),
                _ => {
                    Err(s3_error!(InvalidArgument, "a lifecycle rule's Date must be midnight UTC"))
                }
            }
        }
        Some((None, None)) | None => Ok(()),
    }
}

fn check_days(name: &str, days: Option<i32>) -> S3Result<()> {
    match days {
        Some(1..) => Ok(()),
        Some(_) => {
            Err(s3_error!(InvalidArgument, "invalid lifecycle rule: {name} must be positive"))
        }
        None => Err(s3_error!(MalformedXML, "invalid lifecycle rule: {name} is required")),
    }
}

fn check_filter(rule: &LifecycleRule) -> S3Result<()> {
    let Some(filter) = &rule.filter else { return Ok(()) };
    let and = filter.and.clone().unwrap_or_default();
    let tags: Vec<&Tag> = filter.tag.iter().chain(and.tags.iter().flatten()).collect();
    if tags.iter().any(|tag| tag.key.as_ref().is_none_or(String::is_empty)) {
        return Err(s3_error!(MalformedXML, "a Tag in a lifecycle filter requires a Key"));
    }
    let sizes = [
        filter.object_size_greater_than,
        filter.object_size_less_than,
        and.object_size_greater_than,
        and.object_size_less_than,
    ];
    if sizes.into_iter().flatten().any(|size| size < 0) {
        return Err(s3_error!(
            InvalidArgument,
            "object sizes in a lifecycle filter must not be negative"
        ));
    }
    let has_size = sizes.into_iter().flatten().any(|size| size > 0);
    if rule.abort_incomplete_multipart_upload.is_some() && (has_size || !tags.is_empty()) {
        return Err(s3_error!(
            InvalidRequest,
            "AbortIncompleteMultipartUpload can be filtered only by prefix"
        ));
    }
    Ok(())
}
