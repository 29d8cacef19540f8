//! Lifecycle configurations, and the expiration that responses show.
//!
//! A rule is stored only if it is complete and can be honoured.

use std::collections::BTreeSet;

use axum::response::Response;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        bucket::{buckets, lifecycle},
        rows::{Bucket, Object},
        store::Store,
        xml::Element,
    },
    protocol::{headers::encoded_words, timestamp::Timestamp},
};
use dulse_shared::net::conditional::http_date;
use percent_encoding::utf8_percent_encode;

use super::settings::{DeclaredAs, OnImport, Setting, stored_form};
use crate::api::{
    context::Context,
    documents::{
        schema::{Schema, int32, parent, text, time},
        xml_body::{document, integer},
    },
    error_codes::ErrorCode,
    errors::{S3Error, S3Result, s3_error},
    object::tagging::TAG,
    request::query::COMPONENT,
    response::{additions::ExtraHeaders, object_headers::insert},
};

const MAX_RULES: usize = 1_000;
const MAX_ID_CHARS: usize = 255;
const MAX_NEWER_VERSIONS: i64 = 100;
/// The name of a lifecycle setting that has no effect without transitions. It is stored anyway,
/// because Terraform waits until it reads back what it set.
const MINIMUM_SIZE: &str = "TransitionDefaultMinimumObjectSize";
const MINIMUM_SIZE_HEADER: &str = "x-amz-transition-default-minimum-object-size";
const DEFAULT_MINIMUM_SIZE: &str = "all_storage_classes_128K";

const ABORT: &str = "AbortIncompleteMultipartUpload";
const NONCURRENT: &str = "NoncurrentVersionExpiration";
const ABOVE: &str = "ObjectSizeGreaterThan";
const BELOW: &str = "ObjectSizeLessThan";
const AND: Schema = parent("And", &[text("Prefix"), TAG.repeated(), text(ABOVE), text(BELOW)]);
const RULE: Schema = parent(
    "Rule",
    &[
        text("ID"),
        text("Prefix"),
        parent("Filter", &[AND, text(ABOVE), text(BELOW), text("Prefix"), TAG]),
        text("Status").required(),
        parent("Expiration", &[time("Date"), int32("Days"), text("ExpiredObjectDeleteMarker")]),
        parent(NONCURRENT, &[int32("NoncurrentDays"), int32("NewerNoncurrentVersions")]),
        parent(ABORT, &[int32("DaysAfterInitiation")]),
        parent(
            "NoncurrentVersionTransition",
            &[int32("NewerNoncurrentVersions"), int32("NoncurrentDays"), text("StorageClass")],
        )
        .repeated(),
        parent("Transition", &[time("Date"), int32("Days"), text("StorageClass")]).repeated(),
    ],
);
pub const LIFECYCLE: Setting = Setting {
    subresource: "lifecycle",
    schema: parent(lifecycle::SETTING, &[RULE.required().repeated()]),
    absent: ErrorCode::NoSuchLifecycleConfiguration,
    validate,
    on_import: OnImport::CopyOnce,
    declared_as: Some(DeclaredAs {
        label: "lifecycle rules",
        change: "set lifecycle rules",
        rule: Some("Rule"),
    }),
};

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let mut configuration = document(cx, &LIFECYCLE.schema)?;
    validate(cx.store(), &mut configuration)?;
    let minimum = cx.declared_header(MINIMUM_SIZE_HEADER).unwrap_or(DEFAULT_MINIMUM_SIZE);
    let stored = [configuration, Element::leaf(MINIMUM_SIZE, minimum)]
        .map(|document| (document.name.clone(), stored_form(document)));
    let change = |bucket: &mut Bucket| {
        bucket.settings.extend(stored.clone());
        Ok(())
    };
    buckets::edit(cx.store(), &cx.head.bucket, change).await?;
    let mut response = Response::default();
    insert(response.headers_mut(), MINIMUM_SIZE_HEADER, minimum)?;
    Ok(response)
}

/// Validates a lifecycle configuration, and gives a random id to each rule that has none.
fn validate(store: &Store, configuration: &mut Element) -> S3Result<()> {
    if configuration.children.len() > MAX_RULES {
        return Err(s3_error!(InvalidRequest, "a bucket can have at most 1000 lifecycle rules"));
    }
    let mut ids = BTreeSet::new();
    for rule in &mut configuration.children {
        check_actions(rule)?;
        check_filter(rule)?;
        let id = rule.children.extract_if(.., |child| child.name == "ID").next();
        let id = id.map(|id| id.text).filter(|id| !id.is_empty());
        let id = id.unwrap_or_else(|| format!("{:016x}", store.random()));
        rule.children.push(Element::leaf("ID", &id));
        if id.chars().count() > MAX_ID_CHARS || !ids.insert(id) {
            return Err(s3_error!(
                InvalidArgument,
                "lifecycle rule IDs must be unique and at most 255 characters long"
            ));
        }
    }
    Ok(())
}

pub(in crate::api) async fn get(cx: &Context) -> S3Result<Response> {
    let mut response = LIFECYCLE.get(cx).await?;
    let minimum = match cx.auth_state.rules.bucket.settings.get(MINIMUM_SIZE) {
        Some(xml) => Element::parse(xml.as_bytes()).map_err(Error::Corrupt)?.text,
        None => DEFAULT_MINIMUM_SIZE.to_owned(),
    };
    insert(response.headers_mut(), MINIMUM_SIZE_HEADER, minimum)?;
    Ok(response)
}

/// The value of `x-amz-expiration` for a current version.
pub(in crate::api) fn expiration(
    rules: &lifecycle::RuleCache,
    bucket: &Bucket,
    key: &str,
    object: &Object,
) -> Option<String> {
    let rules = rules.of(bucket)?;
    let matching = rules.iter().filter(|rule| rule.matches(key, object));
    let (at_ms, id) =
        matching.filter_map(|rule| Some((rule.expiration_ms(object)?, &rule.id))).min()?;
    let date = http_date(at_ms.div_ceil(1_000))?;
    let id = utf8_percent_encode(id, COMPONENT);
    Some(format!("expiry-date=\"{date}\", rule-id=\"{id}\""))
}

/// Adds the `x-amz-abort-date` and `x-amz-abort-rule-id` headers, for the lifecycle rule that will
/// abort this multipart upload first.
pub(in crate::api) fn with_abort_rule(
    cx: &Context,
    initiated_ms: u64,
    mut response: Response,
) -> S3Result<Response> {
    let rules = cx.gateway.lifecycle_rules.of(&cx.auth_state.rules.bucket).unwrap_or_default();
    let due = rules
        .iter()
        .filter_map(|rule| Some((rule.abort_ms(&cx.head.key, initiated_ms)?, &rule.id)));
    if let Some((at_ms, id)) = due.min()
        && let Some(date) = http_date(at_ms.div_ceil(1_000))
    {
        insert(response.headers_mut(), "x-amz-abort-date", &date)?;
        insert(response.headers_mut(), "x-amz-abort-rule-id", &*encoded_words(id))?;
    }
    Ok(response)
}

pub(in crate::api) fn add_expiration(
    additions: &ExtraHeaders,
    rules: &lifecycle::RuleCache,
    bucket: &Bucket,
    key: &str,
    object: &Object,
) -> Result<()> {
    additions.set_header("x-amz-expiration", expiration(rules, bucket, key, object).as_deref())
}

fn check_actions(rule: &Element) -> S3Result<()> {
    if !matches!(rule.text_of("Status"), Some("Enabled" | "Disabled")) {
        return Err(s3_error!(
            MalformedXML,
            "a lifecycle rule's Status must be Enabled or Disabled"
        ));
    }
    rule.children.iter().filter_map(|action| action.text_of("Date")).try_for_each(check_date)?;
    if rule.child("Transition").or(rule.child("NoncurrentVersionTransition")).is_some() {
        return Err(s3_error!(
            NotImplemented,
            "lifecycle transitions are not implemented: there is one storage class"
        ));
    }
    let expiration = rule.child("Expiration").filter(|action| !action.children.is_empty());
    if expiration.or(rule.child(NONCURRENT)).or(rule.child(ABORT)).is_none() {
        return Err(s3_error!(
            InvalidRequest,
            "At least one action needs to be specified in a rule: the rule with the ID {:?} has none",
            rule.text_of("ID").unwrap_or_default()
        ));
    }
    if let Some(action) = rule.child(NONCURRENT) {
        check_noncurrent(action)?;
    }
    if let Some(action) = rule.child(ABORT) {
        check_days(action, "DaysAfterInitiation")?;
    }
    match expiration.filter(|action| action.child("Days").is_some()) {
        Some(action) if action.child("Date").is_some() => Err(s3_error!(
            MalformedXML,
            "a lifecycle rule's Expiration takes Days or Date, not both"
        )),
        Some(action) => check_days(action, "Days"),
        None => Ok(()),
    }
}

fn check_noncurrent(action: &Element) -> S3Result<()> {
    match integer(action, "NewerNoncurrentVersions").unwrap_or(0) {
        // Without NoncurrentDays, all further versions expire regardless of age, as on MinIO. Every
        // release interprets the rule this way.
        1..=MAX_NEWER_VERSIONS if action.child("NoncurrentDays").is_none() => Ok(()),
        0..=MAX_NEWER_VERSIONS => check_days(action, "NoncurrentDays"),
        _ => Err(s3_error!(InvalidArgument, "NewerNoncurrentVersions must be between 0 and 100")),
    }
}

fn check_date(date: &str) -> S3Result<()> {
    match Timestamp::parse(date).and_then(Timestamp::unix_ms) {
        Some(ms) if ms % 86_400_000 == 0 => Ok(()),
        _ => Err(s3_error!(
            InvalidArgument,
            "a lifecycle rule's Date must be midnight UTC, and not before 1970"
        )),
    }
}

fn check_days(action: &Element, name: &str) -> S3Result<()> {
    match integer(action, name) {
        Some(1..) => Ok(()),
        Some(_) => {
            Err(s3_error!(InvalidArgument, "invalid lifecycle rule: {name} must be positive"))
        }
        None => Err(s3_error!(MalformedXML, "invalid lifecycle rule: {name} is required")),
    }
}

fn check_filter(rule: &Element) -> S3Result<()> {
    let Some(filter) = rule.child("Filter") else { return Ok(()) };
    let levels = || [filter].into_iter().chain(filter.child("And"));
    let tags = levels().flat_map(|level| level.children_named("Tag"));
    let keys: Vec<&str> = tags.map(|tag| tag.text_of("Key").unwrap_or_default()).collect();
    if keys.contains(&"") {
        return Err(s3_error!(MalformedXML, "a Tag in a lifecycle filter requires a Key"));
    }
    if keys.iter().collect::<BTreeSet<_>>().len() < keys.len() {
        return Err(s3_error!(InvalidRequest, "a lifecycle filter has two tags with the same Key"));
    }
    let bounds = |name| levels().filter_map(move |level| integer(level, name));
    let sizes = || bounds(ABOVE).chain(bounds(BELOW));
    if sizes().any(|size| size < 0) {
        return Err(s3_error!(
            InvalidArgument,
            "object sizes in a lifecycle filter must not be negative"
        ));
    }
    let smallest = bounds(ABOVE).max().map_or(0, |above| above.saturating_add(1));
    if bounds(BELOW).any(|below| below <= smallest) {
        return Err(never_matches(rule, "no size is within its limits"));
    }
    let prefixes = || [rule].into_iter().chain(levels()).filter_map(|it| it.text_of("Prefix"));
    let longest = prefixes().max_by_key(|prefix| prefix.len()).unwrap_or_default();
    if !prefixes().all(|prefix| longest.starts_with(prefix)) {
        return Err(never_matches(rule, "no key has all its prefixes"));
    }
    let has_size = sizes().any(|size| size > 0);
    if rule.child(ABORT).is_some() && (has_size || !keys.is_empty()) {
        return Err(s3_error!(
            InvalidRequest,
            "AbortIncompleteMultipartUpload can be filtered only by prefix"
        ));
    }
    Ok(())
}

fn never_matches(rule: &Element, cause: &str) -> S3Error {
    s3_error!(
        InvalidRequest,
        "the lifecycle rule with the ID {:?} can match no object: {cause}",
        rule.text_of("ID").unwrap_or_default()
    )
}
