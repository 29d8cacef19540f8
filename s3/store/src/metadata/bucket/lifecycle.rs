//! Lifecycle rules: parsed from a bucket's stored configuration, and matched against versions.
//!
//! Stored rules may predate today's validation. Every condition that a rule names must hold, and an action
//! with neither a period nor a number of versions to keep does nothing.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    error::{Error, Result},
    metadata::{
        clock::DAY_MS,
        rows::{Bucket, Object},
        xml::Element,
    },
};

pub const SETTING: &str = "LifecycleConfiguration";
/// The XML that marks a rule as enabled. Gateways serialize the stored configurations, so there is
/// only this one spelling.
const ENABLED: &str = "<Status>Enabled</Status>";

/// An enabled lifecycle rule.
#[derive(Debug, Default)]
pub struct Rule {
    pub id: String,
    prefixes: Vec<String>,
    tags: Vec<(String, String)>,
    larger_than: Vec<i64>,
    smaller_than: Vec<i64>,
    expiration_days: Option<i32>,
    expiration_date_ms: Option<u64>,
    pub removes_expired_markers: bool,
    noncurrent_days: Option<i32>,
    /// The number of newest noncurrent versions that are kept whatever their age.
    pub newer_noncurrent_versions: usize,
    abort_upload_days: Option<i32>,
}

pub fn rules(bucket: &Bucket) -> Result<Vec<Rule>> {
    let Some(xml) = bucket.settings.get(SETTING) else { return Ok(Vec::new()) };
    let parsed = Element::parse(xml.as_bytes()).and_then(|root| {
        let is_enabled = |rule: &&Element| rule.text_of("Status") == Some("Enabled");
        root.children.iter().filter(is_enabled).map(Rule::parse).collect()
    });
    parsed.map_err(|cause| Error::Corrupt(format!("invalid lifecycle configuration: {cause}")))
}

/// Whether the bucket has any enabled lifecycle rule, even one that cannot be parsed.
pub fn has_enabled_rules(bucket: &Bucket) -> bool {
    bucket.settings.get(SETTING).is_some_and(|xml| xml.contains(ENABLED))
}

/// Disables every lifecycle rule of the bucket, but keeps the rules for its owner to review.
pub fn disable_rules(bucket: &mut Bucket) {
    if let Some(xml) = bucket.settings.get_mut(SETTING) {
        *xml = xml.replace(ENABLED, "<Status>Disabled</Status>");
    }
}

/// A cache of parsed lifecycle rules, keyed by their XML. It is needed because every response about
/// an object shows its expiration.
#[derive(Default)]
pub struct RuleCache(Mutex<HashMap<String, Arc<[Rule]>>>);

impl RuleCache {
    const CAPACITY: usize = 64;

    /// Returns a bucket's enabled rules, or `None` if it has no valid configuration. Invalid rules
    /// expire nothing, and the lifecycle worker reports them.
    pub fn of(&self, bucket: &Bucket) -> Option<Arc<[Rule]>> {
        let xml = bucket.settings.get(SETTING)?;
        if let Some(cached) = self.0.lock().get(xml) {
            return Some(cached.clone());
        }
        let parsed: Arc<[Rule]> = rules(bucket).ok()?.into();
        let mut cache = self.0.lock();
        if cache.len() == Self::CAPACITY {
            cache.clear();
        }
        cache.insert(xml.clone(), parsed.clone());
        Some(parsed)
    }
}

impl Rule {
    fn parse(element: &Element) -> Result<Self, String> {
        let mut rule =
            Self { id: element.text_of("ID").unwrap_or_default().to_owned(), ..Self::default() };
        rule.add_conditions(element)?;
        if let Some(action) = element.child("Expiration") {
            rule.expiration_days = action.value("Days")?;
            let date = action.text_of("Date").map(|date| OffsetDateTime::parse(date, &Rfc3339));
            let date = date.transpose().map_err(|error| error.to_string())?;
            rule.expiration_date_ms =
                date.and_then(|date| u64::try_from(date.unix_timestamp() * 1_000).ok());
            rule.removes_expired_markers = action.value("ExpiredObjectDeleteMarker")? == Some(true);
        }
        if let Some(action) = element.child("NoncurrentVersionExpiration") {
            let kept = action.value("NewerNoncurrentVersions")?.unwrap_or(0);
            rule.newer_noncurrent_versions = kept;
            rule.noncurrent_days = action.value("NoncurrentDays")?.or((kept > 0).then_some(0));
        }
        if let Some(action) = element.child("AbortIncompleteMultipartUpload") {
            rule.abort_upload_days = action.value("DaysAfterInitiation")?;
        }
        Ok(rule)
    }

    fn add_conditions(&mut self, element: &Element) -> Result<(), String> {
        self.larger_than.extend(element.value::<i64>("ObjectSizeGreaterThan")?);
        self.smaller_than.extend(element.value::<i64>("ObjectSizeLessThan")?);
        for child in &element.children {
            let text = |name| child.text_of(name).unwrap_or_default().to_owned();
            match &*child.name {
                "Filter" | "And" => self.add_conditions(child)?,
                "Prefix" => self.prefixes.push(child.text.clone()),
                "Tag" => self.tags.push((text("Key"), text("Value"))),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns a prefix that every key that the rule matches begins with.
    pub fn prefix(&self) -> &str {
        self.prefixes.last().map_or("", String::as_str)
    }

    pub fn matches(&self, key: &str, object: &Object) -> bool {
        let size = object.size.cast_signed();
        self.matches_key(key)
            && self.tags.iter().all(|(name, value)| has_tag(object, name, value))
            && self.larger_than.iter().all(|bound| size > *bound)
            && self.smaller_than.iter().all(|bound| size < *bound)
    }

    fn matches_key(&self, key: &str) -> bool {
        self.prefixes.iter().all(|prefix| key.starts_with(prefix))
    }

    pub fn acts_on_current(&self) -> bool {
        self.expiration_days.is_some() || self.expiration_date_ms.is_some()
    }

    pub fn acts_on_noncurrent(&self) -> bool {
        self.noncurrent_days.is_some() || self.removes_expired_markers
    }

    pub fn acts_on_uploads(&self) -> bool {
        self.abort_upload_days.is_some()
    }

    pub fn expires_current(&self, object: &Object, now_ms: u64) -> bool {
        self.expiration_ms(object).is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Returns when a current version that the rule matches expires, or `None` if the rule does not
    /// expire current versions.
    pub fn expiration_ms(&self, object: &Object) -> Option<u64> {
        self.expiration_date_ms
            .into_iter()
            .chain(end_ms(self.expiration_days, object.stored_ms()))
            .min()
    }

    pub fn expires_noncurrent(&self, since_ms: u64, newer_noncurrent: usize, now_ms: u64) -> bool {
        end_ms(self.noncurrent_days, since_ms).is_some_and(|end_ms| end_ms <= now_ms)
            && newer_noncurrent >= self.newer_noncurrent_versions
    }

    /// Returns when the rule aborts a multipart upload, or `None` if it does not apply to the
    /// upload.
    pub fn abort_ms(&self, key: &str, initiated_ms: u64) -> Option<u64> {
        end_ms(self.abort_upload_days, initiated_ms)
            .filter(|_| self.matches_key(key) && self.tags.is_empty())
    }
}

fn has_tag(object: &Object, name: &str, value: &str) -> bool {
    let found = object.metadata.tags.get(name);
    #[cfg(debug_assertions)]
    if value.is_empty() && crate::flaw::Flaw::EmptyTagMatchesAbsentTag.is_active() {
        return found.is_none();
    }
    found.is_some_and(|found| found == value)
}

/// When a period of `days` ends. As on AWS and MinIO, that is rounded up to the next midnight UTC.
/// A period of zero days ends at once.
fn end_ms(days: Option<i32>, since_ms: u64) -> Option<u64> {
    match u64::try_from(days?).ok()? {
        0 => Some(since_ms),
        days => Some((since_ms / DAY_MS + days + 1).saturating_mul(DAY_MS)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(content: &str) -> Rule {
        Rule::parse(&Element::parse(format!("<Rule>{content}</Rule>").as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn every_condition_of_a_filter_must_hold() {
        let rule = rule(
            "<Prefix/><Filter><And><Prefix>a/</Prefix><Tag><Key>t</Key></Tag>\
             <ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>\
             <ObjectSizeLessThan>3</ObjectSizeLessThan></And></Filter>",
        );
        let matches = |key, size, tag: Option<&str>| {
            let mut object = Object { size, ..Object::default() };
            object.metadata.tags.extend(tag.map(|value| ("t".to_owned(), value.to_owned())));
            rule.matches(key, &object)
        };
        assert!(matches("a/b", 2, Some("")));
        assert!(!matches("b", 2, Some("")));
        assert!(!matches("a/b", 1, Some("")) && !matches("a/b", 3, Some("")));
        assert!(!matches("a/b", 2, None) && !matches("a/b", 2, Some("x")));
    }

    #[test]
    fn days_end_at_the_next_midnight_unless_they_are_zero() {
        let one_day = rule(
            "<Expiration><Days>1</Days></Expiration>\
             <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
             </NoncurrentVersionExpiration><AbortIncompleteMultipartUpload>\
             <DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>",
        );
        let object = Object { stamp: 1_000_000, ..Object::default() };
        assert_eq!(one_day.expiration_ms(&object), Some(2 * DAY_MS));
        assert_eq!(one_day.abort_ms("key", 1), Some(2 * DAY_MS));
        assert!(!one_day.expires_noncurrent(1, 0, 2 * DAY_MS - 1));
        assert!(one_day.expires_noncurrent(1, 0, 2 * DAY_MS));

        let by_number = rule(
            "<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions>\
             </NoncurrentVersionExpiration>",
        );
        assert!(by_number.expires_noncurrent(1, 1, 1));
    }

    #[test]
    fn a_stored_action_without_a_period_expires_nothing() {
        let rule = rule("<Expiration/><NoncurrentVersionExpiration/>");
        assert!(!rule.expires_noncurrent(0, 9, u64::MAX));
        assert!(!rule.expires_current(&Object::default(), u64::MAX));
    }
}
