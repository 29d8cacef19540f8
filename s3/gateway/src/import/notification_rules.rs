//! Copies as many of MinIO's notification rules, and of their event types, as dulse supports.

use dulse_s3_store::{
    error::Error,
    metadata::{
        events::{rules::Rule, subscriptions},
        xml::Element,
    },
};

use super::{failure::ImportResult, job::Job};
use crate::api::foreign::admit_notifications;

const ROOT: &str = "NotificationConfiguration";
/// The prefix of MinIO's read events. A rule may name them, but dulse never sends them.
const READS: &str = "s3:ObjectAccessed:";

/// Replaces the bucket's notification rules with the source's, and returns a message for each
/// omission.
pub(super) async fn copy(job: &Job<'_>) -> ImportResult<Vec<String>> {
    let document = job.source.setting(job.bucket, "notification", ROOT).await?.unwrap_or_default();
    let mut omissions = Vec::new();
    let mut rules: Vec<Rule> = Vec::new();
    for element in document.children {
        match admit_notifications(job.store(), &Element::parent(ROOT, [element])) {
            Ok(read) => rules.extend(read.into_iter().map(without_wildcards)),
            Err(cause) => omissions.push(format!("a notification rule is not copied: {cause}")),
        }
    }
    if !rules.is_empty() && configure(job, &rules).await?.is_err() {
        rules = add_one_by_one(job, rules, &mut omissions).await?;
    }
    for rule in rules.iter().filter(|rule| rule.events.iter().any(|it| it.starts_with(READS))) {
        omissions.push(format!("{} gets no {READS}* events: dulse sends none", describe(rule)));
    }
    Ok(omissions)
}

pub(super) async fn remove(job: &Job<'_>) -> ImportResult<()> {
    Ok(subscriptions::configure(job.store(), job.bucket, &[], true).await?)
}

/// Adds rules one event type at a time, skips what is rejected, and returns the resulting rules. If
/// two rules overlap, the broader one is kept.
async fn add_one_by_one(
    job: &Job<'_>,
    mut rules: Vec<Rule>,
    omissions: &mut Vec<String>,
) -> ImportResult<Vec<Rule>> {
    let has_family = |rule: &Rule| rule.events.iter().any(|event| event.ends_with('*'));
    rules.sort_by_key(|rule| (rule.prefix.len() + rule.suffix.len(), !has_family(rule)));
    let mut kept: Vec<Rule> = Vec::new();
    for mut rule in rules {
        if kept.iter().any(|other| other.id == rule.id) {
            rule.id = format!("{:016x}", job.store().random());
        }
        for event in std::mem::take(&mut rule.events) {
            rule.events.push(event.clone());
            let candidates = [&kept[..], std::slice::from_ref(&rule)].concat();
            if let Err(cause) = configure(job, &candidates).await? {
                rule.events.pop();
                omissions.push(format!("{event} of {} is not copied: {cause}", describe(&rule)));
            }
        }
        if !rule.events.is_empty() {
            kept.push(rule);
        }
    }
    Ok(kept)
}

/// Sets the bucket's notification rules. The inner error says why the bucket cannot have these
/// rules.
async fn configure(job: &Job<'_>, rules: &[Rule]) -> ImportResult<Result<(), String>> {
    match subscriptions::configure(job.store(), job.bucket, rules, true).await {
        Err(Error::EventSetting(cause)) => Ok(Err(cause)),
        configured => Ok(Ok(configured?)),
    }
}

/// Removes the wildcards from a rule's filter. On MinIO, `images/*` and `*.jpg` select the same
/// keys as `images/` and `.jpg`.
fn without_wildcards(rule: Rule) -> Rule {
    let prefix = rule.prefix.trim_end_matches('*').to_owned();
    let suffix = rule.suffix.trim_start_matches('*').to_owned();
    Rule { prefix, suffix, ..rule }
}

fn describe(rule: &Rule) -> String {
    let Rule { queue, prefix, suffix, .. } = rule;
    format!("the notification rule for {queue} (prefix {prefix:?}, suffix {suffix:?})")
}
