//! Finds the prefixes that a caller may list, for the denial of a wider listing. This file does no I/O.
//!
//! A prefix is named only if the access decision allows its listing, so it reveals nothing of a policy
//! that the caller could not use.

use std::{borrow::Cow, collections::BTreeSet};

use super::{
    authorize::{Resource, authorize, query_of},
    policy::{
        action::Action,
        key::{Context, Key},
        work::Work,
    },
    principals::Principal,
};
use crate::metadata::rows::Tags;

/// The maximum number of prefixes that are tried, because each costs an access decision.
const MAX_CANDIDATES: usize = 64;
/// The maximum number of prefixes in one message.
const MAX_NAMED: usize = 10;

/// A request as it would be with another `prefix`.
struct WithPrefix<'a> {
    request: &'a dyn Context,
    prefix: &'a str,
}

impl Context for WithPrefix<'_> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        if *key == Key::PREFIX { Some(self.prefix.into()) } else { self.request.value(key) }
    }

    fn request_tags(&self) -> &[(String, String)] {
        self.request.request_tags()
    }

    fn values_on_minio(&self, key: &Key, existing: Option<&Tags>) -> Option<Vec<String>> {
        if *key == Key::PREFIX { None } else { self.request.values_on_minio(key, existing) }
    }

    fn work(&self) -> &Work {
        self.request.work()
    }
}

/// The prefixes in the policies' conditions with which the listing `request` would be allowed.
pub fn listable_prefixes(
    principal: &Principal,
    action: Action,
    resource: Resource<'_>,
    request: &dyn Context,
) -> Vec<String> {
    let Some(user) = principal.user() else { return Vec::new() };
    let arn = resource.arn();
    let query = query_of(principal, action, resource, &arn, request);
    let policies = user
        .policies
        .iter()
        .map(|held| &held.policy)
        .chain(principal.key_policy())
        .chain(principal.session_policy())
        .chain(resource.rules.and_then(|rules| rules.policy.as_deref()));
    let candidates: BTreeSet<String> =
        policies.flat_map(|policy| policy.named_prefixes(&query)).take(MAX_CANDIDATES).collect();
    let is_listable = |prefix: &String| {
        authorize(principal, action, resource, &WithPrefix { request, prefix }).is_allowed()
    };
    candidates.into_iter().filter(is_listable).take(MAX_NAMED).collect()
}
