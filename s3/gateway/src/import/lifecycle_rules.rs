//! Reduces a source's lifecycle rules to the actions that dulse can honour.
//!
//! An action is kept whole or left out, so what remains never deletes more than the source would.

use dulse_s3_store::metadata::{bucket::lifecycle, store::Store, xml::Element};

use super::job::Job;
use crate::api::bucket::setting_table::LIFECYCLE;

/// The elements of a lifecycle rule that are not actions.
const SELECTORS: [&str; 4] = ["ID", "Status", "Filter", "Prefix"];
/// MinIO's extension of `Expiration` that deletes all versions of a key.
const ALL_VERSIONS: &str = "ExpiredObjectAllVersions";
const NONCURRENT: &str = "NoncurrentVersionExpiration";

/// Reduces a lifecycle configuration to the actions that dulse supports. `omit` gets a message for
/// each action that is left out.
pub(super) fn supported(job: &Job<'_>, document: Element, mut omit: impl FnMut(String)) -> Element {
    let mut kept = Vec::new();
    for (index, rule) in document.children.iter().enumerate() {
        let is_selector = |child: &Element| SELECTORS.contains(&child.name.as_str());
        let (selectors, actions): (Vec<_>, Vec<_>) =
            rule.children.iter().cloned().partition(is_selector);
        let mut admitted = Vec::new();
        for mut action in actions {
            action.children.retain(|it| it.name != ALL_VERSIONS || it.text != "false");
            let earlier = if job.reads_directory() { &document.children[..index] } else { &[] };
            match check(job.store(), &selectors, &action)
                .and_then(|()| check_order(rule, &action, earlier))
            {
                Ok(()) => admitted.push(action),
                Err(cause) => omit(format!(
                    "the {} of the lifecycle rule {:?} is not copied: {cause}",
                    action.name,
                    rule.text_of("ID").unwrap_or_default()
                )),
            }
        }
        if !admitted.is_empty() {
            kept.push(Element::parent("Rule", selectors.into_iter().chain(admitted)));
        }
    }
    Element::parent(lifecycle::SETTING, kept)
}

fn check(store: &Store, selectors: &[Element], action: &Element) -> Result<(), String> {
    if action.name == "DelMarkerExpiration" || action.child(ALL_VERSIONS).is_some() {
        return Err(
            "dulse has no action that deletes all versions of a key: use an Expiration with a \
                    NoncurrentVersionExpiration"
                .to_owned(),
        );
    }
    let alone = Element::parent("Rule", selectors.iter().chain([action]).cloned());
    LIFECYCLE.admit(store, Element::parent(lifecycle::SETTING, [alone])).map(drop)
}

/// Rejects an action that could delete versions that an earlier rule keeps on MinIO. Among rules
/// that keep a number of noncurrent versions, MinIO applies only the first that matches, while
/// dulse applies all.
fn check_order(rule: &Element, action: &Element, earlier: &[Element]) -> Result<(), String> {
    let Some((versions, days)) = limits(action).filter(|_| is_enabled(rule)) else { return Ok(()) };
    let keeps_more = |other: &&Element| {
        let shares_keys =
            prefix(rule).starts_with(prefix(other)) || prefix(other).starts_with(prefix(rule));
        let theirs = other.child(NONCURRENT).and_then(limits);
        is_enabled(other) && shares_keys && theirs.is_some_and(|it| it.0 > versions || it.1 > days)
    };
    match earlier.iter().find(keeps_more) {
        Some(other) => Err(format!(
            "it could delete versions that the earlier rule {:?} keeps on MinIO",
            other.text_of("ID").unwrap_or_default()
        )),
        None => Ok(()),
    }
}

/// The number of noncurrent versions and of days that an action keeps. `None` unless it keeps a
/// number of versions.
fn limits(action: &Element) -> Option<(u64, u64)> {
    let number = |name| action.text_of(name).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
    let versions = number("NewerNoncurrentVersions");
    (action.name == NONCURRENT && versions > 0).then(|| (versions, number("NoncurrentDays")))
}

fn is_enabled(rule: &Element) -> bool {
    rule.text_of("Status") == Some("Enabled")
}

fn prefix(rule: &Element) -> &str {
    let filter = rule.child("Filter");
    let levels = [Some(rule), filter, filter.and_then(|it| it.child("And"))];
    let mut prefixes = levels.into_iter().flatten().filter_map(|level| level.text_of("Prefix"));
    prefixes.find(|prefix| !prefix.is_empty()).unwrap_or_default()
}
