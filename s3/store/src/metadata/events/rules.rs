//! The notification rules in a bucket's row, which say which changes go into which queue. This file
//! does no I/O.
//!
//! Two rules for the same queue must not match the same change, because a commit adds at most one
//! entry to each queue.

use std::{borrow::Cow, collections::BTreeSet};

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::kind::{self, Dialect, Kind};

/// The maximum number of targets per bucket. Each adds an entry to a commit, which is limited to
/// 128 KiB.
const MAX_TARGETS: usize = 4;
/// MinIO's error message for a duplicate rule. `mc event add --ignore-existing` recognizes a
/// duplicate by this exact text.
const MINIO_DUPLICATE: &str = "An object key name filtering rule defined with overlapping prefixes, \
    overlapping suffixes, or overlapping combinations of prefixes and suffixes for the same event types";
/// The maximum number of notification rules per bucket. They are limited because every request
/// decodes its bucket's row.
const MAX_RULES: usize = 50;
const MAX_RULES_BYTES: usize = 16 << 10;
/// The maximum number of event names in a rule, which is more than there are distinct names.
const MAX_EVENT_NAMES: usize = 40;
const MAX_ID_BYTES: usize = 255;
/// The maximum size of a prefix or suffix filter, which is that of the longest object key.
const MAX_FILTER_BYTES: usize = 1_024;

/// A notification rule, which sends matching events to one queue. The serialized names are a stored
/// format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    pub id: String,
    /// The name of a target or a listener.
    pub queue: String,
    /// The target's ARN as the client wrote it. It is empty for a listener.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub arn: String,
    pub dialect: Dialect,
    pub events: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub suffix: String,
}

impl Rule {
    pub fn matches(&self, kind: Kind, key: &str) -> bool {
        self.readings(&self.prefix).any(|prefix| key.starts_with(&*prefix))
            && self.readings(&self.suffix).any(|suffix| key.ends_with(&*suffix))
            && self.selects(kind)
    }

    /// Returns the strings that a filter may mean. AWS's filters are URL-encoded, but they also
    /// match literally, because stored rules may rely on that.
    fn readings<'a>(&self, filter: &'a str) -> impl Iterator<Item = Cow<'a, str>> {
        let is_encoded = self.dialect == Dialect::Aws && filter.contains(['%', '+']);
        let decode =
            || percent_decode_str(&filter.replace('+', " ")).decode_utf8_lossy().into_owned();
        std::iter::once(filter.into()).chain(is_encoded.then(decode).map(Cow::Owned))
    }

    fn selects(&self, kind: Kind) -> bool {
        self.events.iter().any(|pattern| kind.is_selected_by(pattern, self.dialect))
    }

    fn repeats(&self, other: &Self) -> bool {
        self.overlaps(other)
            && (&self.prefix, &self.suffix) == (&other.prefix, &other.suffix)
            && self.events.iter().all(|pattern| other.events.contains(pattern))
    }

    fn overlaps(&self, other: &Self) -> bool {
        let nest = |ours: &str, theirs: &str, has: fn(&str, &str) -> bool| {
            let fits = |a: Cow<'_, str>| other.readings(theirs).any(|b| has(&a, &b) || has(&b, &a));
            self.readings(ours).any(fits)
        };
        self.queue == other.queue
            && nest(&self.prefix, &other.prefix, |text, part| text.starts_with(part))
            && nest(&self.suffix, &other.suffix, |text, part| text.ends_with(part))
            && Kind::ALL.into_iter().any(|kind| self.selects(kind) && other.selects(kind))
    }

    pub fn validate(&self) -> Result<(), String> {
        if self.id.len() > MAX_ID_BYTES {
            return Err(format!("the id of a rule can have at most {MAX_ID_BYTES} bytes"));
        }
        if !(1..=MAX_EVENT_NAMES).contains(&self.events.len()) {
            return Err(format!("a rule must name 1 to {MAX_EVENT_NAMES} events"));
        }
        if let Some(name) = self.events.iter().find(|name| !kind::is_known(name, self.dialect)) {
            let name = &name[..name.floor_char_boundary(MAX_ID_BYTES)];
            return Err(format!(
                "the event {name:?} is not supported: use s3:ObjectCreated:*, s3:ObjectRemoved:*, \
                 s3:ObjectTagging:*, s3:ObjectAcl:Put, s3:LifecycleExpiration:* or one of their members"
            ));
        }
        for filter in [&self.prefix, &self.suffix] {
            if filter.len() > MAX_FILTER_BYTES {
                return Err(format!(
                    "a prefix or suffix can have at most {MAX_FILTER_BYTES} bytes"
                ));
            }
            if filter.contains('*') {
                return Err(
                    "a prefix or suffix cannot contain the wildcard *: write .jpg for *.jpg"
                        .to_owned(),
                );
            }
        }
        Ok(())
    }
}

/// Checks all notification rules of a bucket, individually and against each other.
pub(crate) fn validate(rules: &[Rule]) -> Result<(), String> {
    let is_small = || serde_json::to_vec(rules).is_ok_and(|json| json.len() <= MAX_RULES_BYTES);
    if rules.len() > MAX_RULES || !is_small() {
        return Err(format!(
            "a bucket can have at most {MAX_RULES} notification rules, of {MAX_RULES_BYTES} bytes together"
        ));
    }
    if rules.iter().map(|rule| &rule.queue).collect::<BTreeSet<_>>().len() > MAX_TARGETS {
        return Err(format!("a bucket can notify at most {MAX_TARGETS} targets"));
    }
    for (index, rule) in rules.iter().enumerate() {
        rule.validate()?;
        let earlier = &rules[..index];
        if earlier.iter().any(|other| other.id == rule.id) {
            return Err(format!("two rules have the id {:?}", rule.id));
        }
        if let Some(other) = earlier.iter().position(|other| rule.repeats(other)) {
            return Err(format!(
                "rules {} and {} overlap: {MINIO_DUPLICATE}",
                other + 1,
                index + 1
            ));
        }
        if let Some(other) = earlier.iter().position(|other| other.overlaps(rule)) {
            return Err(format!(
                "rules {} and {} overlap: both would send the same event to target {}",
                other + 1,
                index + 1,
                rule.queue
            ));
        }
    }
    Ok(())
}
