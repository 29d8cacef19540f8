//! Objects, versions and uploads whose time is over, as the rules of their bucket say.

use std::collections::BTreeSet;

use s3s::{
    S3Result,
    dto::{
        self, BucketLifecycleConfiguration, LifecycleRule, LifecycleRuleFilter,
        PutBucketLifecycleConfigurationInput,
    },
    s3_error,
};

use crate::{
    errors::of_problem,
    gateway::Gateway,
    parts,
    rows::{self, Bucket, Object, Place, Upload},
    versions::{Kept, Needs, Versions},
    walk::Walk,
};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
const MAX_RULES: usize = 1_000;
const MAX_ID_CHARS: usize = 255;
/// Rows that are read at a time.
const PAGE: usize = 1_000;

/// A rule that counts, in the words of this file.
struct Rule<'a> {
    rule: &'a LifecycleRule,
    prefix: &'a str,
}

impl<'a> Rule<'a> {
    fn of(rule: &'a LifecycleRule) -> Option<Self> {
        let filter = rule.filter.as_ref();
        let and = filter.and_then(|filter| filter.and.as_ref()?.prefix.as_deref());
        let prefix = filter.and_then(|filter| filter.prefix.as_deref());
        let prefix = rule.prefix.as_deref().or(prefix).or(and).unwrap_or_default();
        (rule.status.as_str() == dto::ExpirationStatus::ENABLED).then_some(Self { rule, prefix })
    }

    fn is_for(&self, key: &str, object: &Object) -> bool {
        if !key.starts_with(self.prefix) {
            return false;
        }
        let Some(filter) = &self.rule.filter else { return true };
        let has_tag = |tag: &dto::Tag| {
            let key = tag.key.as_deref().unwrap_or_default();
            object.about.tags.get(key).map(String::as_str)
                == Some(tag.value.as_deref().unwrap_or_default())
        };
        let LifecycleRuleFilter {
            and, object_size_greater_than, object_size_less_than, tag, ..
        } = filter;
        let and = and.as_ref();
        let size = object.size.cast_signed();
        let is_longer = |than: Option<i64>| than.is_none_or(|than| size > than);
        let is_shorter = |than: Option<i64>| than.is_none_or(|than| size < than);
        tag.as_ref().is_none_or(has_tag)
            && is_longer(*object_size_greater_than)
            && is_shorter(*object_size_less_than)
            && is_longer(and.and_then(|and| and.object_size_greater_than))
            && is_shorter(and.and_then(|and| and.object_size_less_than))
            && and.and_then(|and| and.tags.as_ref()).is_none_or(|tags| tags.iter().all(has_tag))
    }

    /// Whether an object's time is over.
    fn is_over(&self, object: &Object, now_ms: u64) -> bool {
        let Some(expiration) = &self.rule.expiration else { return false };
        let date = expiration.date.clone().map(time::OffsetDateTime::from);
        let is_past = date.is_some_and(|date| {
            u64::try_from(date.unix_timestamp()).is_ok_and(|secs| secs * 1_000 <= now_ms)
        });
        is_past || expiration.days.is_some_and(|days| is_older(object.stored_ms(), days, now_ms))
    }

    /// Whether an earlier version's time is over that was followed on `since`, after `count` others.
    fn is_over_since(&self, since: u64, count: i32, now_ms: u64) -> bool {
        self.rule.noncurrent_version_expiration.as_ref().is_some_and(|rule| {
            is_older(since / 1_000_000, rule.noncurrent_days.unwrap_or(0), now_ms)
                && count >= rule.newer_noncurrent_versions.unwrap_or(0)
        })
    }
}

fn is_older(ms: u64, days: i32, now_ms: u64) -> bool {
    u64::try_from(days).is_ok_and(|days| ms + days * DAY_MS <= now_ms)
}

pub(crate) async fn set_expiry(
    gateway: &Gateway,
    input: PutBucketLifecycleConfigurationInput,
) -> S3Result<()> {
    let mut rules = input.lifecycle_configuration.unwrap_or_default().rules;
    let mut ids = BTreeSet::new();
    if rules.len() > MAX_RULES {
        return Err(s3_error!(InvalidRequest, "a bucket has at most 1000 rules"));
    }
    for rule in &mut rules {
        check_rule(rule)?;
        let id = rule.id.get_or_insert_with(|| format!("{:016x}", rand::random::<u64>()));
        if id.chars().count() > MAX_ID_CHARS || !ids.insert(id.clone()) {
            return Err(s3_error!(InvalidArgument, "an ID is too long or there twice"));
        }
    }
    gateway.set(&input.bucket, &BucketLifecycleConfiguration { rules }).await
}

/// Deletes what is over in all buckets.
pub(crate) async fn expire(gateway: &Gateway, now_ms: u64) -> S3Result<()> {
    let mut walk = Walk::new(gateway, rows::bucket_key(""), String::new(), None, PAGE);
    while let Some((key, row)) = walk.next_row().await? {
        let bucket: Bucket = rows::read(&row)?;
        let Some(rules) = bucket.setting::<BucketLifecycleConfiguration>()? else { continue };
        let rules: Vec<Rule<'_>> = rules.rules.iter().filter_map(Rule::of).collect();
        let round = Round { gateway, bucket: key.get(1..).unwrap_or_default(), rules, now_ms };
        round.expire_objects().await?;
        round.expire_versions().await?;
        round.expire_uploads().await?;
    }
    Ok(())
}

/// One bucket, gone through once for all of its rules.
struct Round<'a> {
    gateway: &'a Gateway,
    bucket: &'a str,
    rules: Vec<Rule<'a>>,
    now_ms: u64,
}

impl Round<'_> {
    /// The rows of one kind that a rule may be meant for.
    fn walk(&self, kind: char, is_meant: impl Fn(&LifecycleRule) -> bool) -> Option<Walk<'_>> {
        let rules = self.rules.iter().filter(|rule| is_meant(rule.rule));
        let prefix = rules.map(|rule| rule.prefix).reduce(common_start)?;
        let all = format!("{kind}{}\0{prefix}", self.bucket);
        Some(Walk::new(self.gateway, all, String::new(), None, PAGE))
    }

    async fn expire_objects(&self) -> S3Result<()> {
        let Some(mut walk) = self.walk('o', |rule| rule.expiration.is_some()) else {
            return Ok(());
        };
        while let Some((row, found)) = walk.next_row().await? {
            let object: Object = rows::read(&found)?;
            let key = row.get(self.bucket.len() + 2..).unwrap_or_default();
            let is_over =
                |rule: &Rule<'_>| rule.is_for(key, &object) && rule.is_over(&object, self.now_ms);
            if !self.rules.iter().any(is_over) {
                continue;
            }
            let place = Place { bucket: self.bucket, key };
            let plan = |found: &Versions<'_>| match &found.current {
                Some(current) if current.object.stamp == object.stamp => {
                    found.delete(self.gateway.now_ns())
                }
                _ => Ok(Default::default()),
            };
            let read = || self.gateway.versions(place, Needs::ToFollow);
            self.gateway.change(None, read, plan).await?;
        }
        Ok(())
    }

    /// Deletes earlier versions, and markers before which there is nothing.
    async fn expire_versions(&self) -> S3Result<()> {
        let is_meant = |rule: &LifecycleRule| {
            rule.noncurrent_version_expiration.is_some() || are_markers_meant(rule)
        };
        let Some(mut walk) = self.walk('v', is_meant) else { return Ok(()) };
        // The one that followed on the next, and how many there were before that.
        let mut later: Option<(String, u64, i32)> = None;
        while let Some((row, found)) = walk.next_row().await? {
            let object: Object = rows::read(&found)?;
            let key = row.split('\0').nth(1).unwrap_or_default().to_owned();
            let place = Place { bucket: self.bucket, key: &key };
            let (since, count) = match later.take().filter(|(name, ..)| *name == key) {
                Some((_, since, count)) => (Some(since), count),
                None => {
                    let present = self.gateway.versions(place, Needs::Nothing).await?.current;
                    (present.map(|present| present.object.stamp), 0)
                }
            };
            let is_alone = since.is_none()
                && object.is_marker
                && self.gateway.earlier(place, 2).await?.len() == 1;
            let is_over = |rule: &Rule<'_>| {
                let is_over = match since {
                    Some(since) => rule.is_over_since(since, count, self.now_ms),
                    None => is_alone && are_markers_meant(rule.rule),
                };
                is_over && rule.is_for(&key, &object)
            };
            let stamp = object.stamp;
            if self.rules.iter().any(is_over) {
                let revision = found.revision;
                self.remove(place, &Kept { row: row.to_string(), revision, object }).await?;
            }
            later = Some((key, stamp, count + i32::from(since.is_some())));
        }
        Ok(())
    }

    /// Deletes a version, unless it is locked or another one by now.
    async fn remove(&self, place: Place<'_>, version: &Kept) -> S3Result<()> {
        if version.check_lock(self.now_ms, false).is_ok() {
            let versions = self.gateway.versions(place, Needs::ToRemove).await?;
            let commit = versions.remove(version, self.now_ms)?;
            self.gateway.0.cluster.catalog.commit(&commit).await.map_err(of_problem)?;
        }
        Ok(())
    }

    async fn expire_uploads(&self) -> S3Result<()> {
        let days = |rule: &LifecycleRule| {
            rule.abort_incomplete_multipart_upload.as_ref()?.days_after_initiation
        };
        let Some(mut walk) = self.walk('u', |rule| days(rule).is_some()) else { return Ok(()) };
        while let Some((row, found)) = walk.next_row().await? {
            let upload: Upload = rows::read(&found)?;
            let mut names = row.splitn(3, '\0').skip(1);
            let (Some(key), Some(id)) = (names.next(), names.next()) else { continue };
            let is_over = |rule: &Rule<'_>| {
                key.starts_with(rule.prefix)
                    && days(rule.rule)
                        .is_some_and(|days| is_older(upload.begun_ms, days, self.now_ms))
            };
            if self.rules.iter().any(is_over) {
                parts::give_up(self.gateway, Place { bucket: self.bucket, key }, id).await?;
            }
        }
        Ok(())
    }
}

fn are_markers_meant(rule: &LifecycleRule) -> bool {
    let expiration = rule.expiration.as_ref();
    expiration.is_some_and(|expiration| expiration.expired_object_delete_marker == Some(true))
}

/// What both texts begin with.
fn common_start<'a>(one: &'a str, other: &str) -> &'a str {
    let same = one.chars().zip(other.chars()).take_while(|(one, other)| one == other);
    one.get(..same.map(|(char, _)| char.len_utf8()).sum()).unwrap_or_default()
}

fn check_rule(rule: &LifecycleRule) -> S3Result<()> {
    let status = rule.status.as_str();
    if ![dto::ExpirationStatus::ENABLED, dto::ExpirationStatus::DISABLED].contains(&status) {
        return Err(s3_error!(MalformedXML, "a rule is Enabled or Disabled"));
    }
    if rule.transitions.is_some() || rule.noncurrent_version_transitions.is_some() {
        return Err(s3_error!(NotImplemented, "there is one storage class only"));
    }
    let expiration = rule.expiration.as_ref();
    let earlier = rule.noncurrent_version_expiration.as_ref().and_then(|e| e.noncurrent_days);
    if rule.noncurrent_version_expiration.is_some() && earlier.is_none() {
        return Err(s3_error!(MalformedXML, "NoncurrentVersionExpiration requires NoncurrentDays"));
    }
    let days = expiration.and_then(|expiration| expiration.days);
    if days.into_iter().chain(earlier).any(|days| days <= 0) {
        return Err(s3_error!(InvalidArgument, "objects are kept for a day at least"));
    }
    let date = expiration.and_then(|expiration| expiration.date.clone());
    let is_midnight = |date: dto::Timestamp| {
        time::OffsetDateTime::from(date).unix_timestamp().rem_euclid(24 * 3_600) == 0
    };
    match date.is_none_or(is_midnight) {
        true => Ok(()),
        false => Err(s3_error!(InvalidArgument, "the date is a midnight in UTC")),
    }
}
