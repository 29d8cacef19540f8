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
        store::Store,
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
    validate(cx.store(), &mut configuration)?;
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

/// Also gives each rule an id.
pub(super) fn validate(
    store: &Store,
    configuration: &mut BucketLifecycleConfiguration,
) -> S3Result<()> {
    if configuration.rules.len() > MAX_RULES {
        return Err(s3_error!(InvalidRequest, "a bucket can have at most 1000 lifecycle rules"));
    }
    let mut ids = BTreeSet::new();
    for rule in &mut configuration.rules {
        check_actions(rule)?;
        check_filter(rule)?;
        rule.id.take_if(|id| id.is_empty());
        let id = rule.id.get_or_insert_with(|| format!("{:016x}", store.random()));
        if id.chars().count() > MAX_ID_CHARS || !ids.insert(id.clone()) {
            return Err(s3_error!(
                InvalidArgument,
                "lifecycle rule IDs must be unique and at most 255 characters long"
            ));
        }
    }
    Ok(())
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
    let expiration = rule.expiration.clone().unwrap_or_default();
    let transition_dates = rule.transitions.iter().flatten().flat_map(|action| &action.date);
    transition_dates.chain(&expiration.date).try_for_each(check_date)?;
    if rule.transitions.is_some() || rule.noncurrent_version_transitions.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "lifecycle transitions are not implemented: there is one storage class"
        ));
    }
    if expiration == LifecycleExpiration::default()
        && rule.noncurrent_version_expiration.is_none()
        && rule.abort_incomplete_multipart_upload.is_none()
    {
        return Err(s3_error!(
            InvalidRequest,
            "At least one action needs to be specified in a rule: the rule with the ID {:?} has none",
            rule.id.as_deref().unwrap_or_default()
        ));
    }
    if let Some(action) = &rule.noncurrent_version_expiration {
        check_noncurrent(action)?;
    }
    if let Some(action) = &rule.abort_incomplete_multipart_upload {
        check_days("DaysAfterInitiation", action.days_after_initiation)?;
    }
    match (expiration.days, expiration.date) {
        (Some(_), Some(_)) => Err(s3_error!(
            MalformedXML,
            "a lifecycle rule's Expiration takes Days or Date, not both"
        )),
        (days @ Some(_), None) => check_days("Days", days),
        (None, _) => Ok(()),
    }
}

fn check_noncurrent(action: &NoncurrentVersionExpiration) -> S3Result<()> {
    match (action.noncurrent_days, action.newer_noncurrent_versions.unwrap_or(0)) {
        // As on MinIO, all further versions expire whatever their age. Every release reads it so.
        (None, 1..=MAX_NEWER_VERSIONS) => Ok(()),
        (days, 0..=MAX_NEWER_VERSIONS) => check_days("NoncurrentDays", days),
        _ => Err(s3_error!(InvalidArgument, "NewerNoncurrentVersions must be between 0 and 100")),
    }
}

fn check_date(date: &Timestamp) -> S3Result<()> {
    match time::OffsetDateTime::from(date.clone()).unix_timestamp() {
        secs @ 0.. if secs % 86_400 == 0 => Ok(()),
        _ => Err(s3_error!(
            InvalidArgument,
            "a lifecycle rule's Date must be midnight UTC, and not before 1970"
        )),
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
    if tags.iter().map(|tag| &tag.key).collect::<BTreeSet<_>>().len() < tags.len() {
        return Err(s3_error!(InvalidRequest, "a lifecycle filter has two tags with the same Key"));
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
    let above = filter.object_size_greater_than.or(and.object_size_greater_than);
    // Earlier releases accepted an upper bound of 0, which matches no object.
    if let (Some(above), Some(below @ 1..)) =
        (above, filter.object_size_less_than.or(and.object_size_less_than))
        && above >= below
    {
        return Err(s3_error!(
            InvalidRequest,
            "ObjectSizeGreaterThan must be less than ObjectSizeLessThan"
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
