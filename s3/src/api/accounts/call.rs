//! One authenticated call of a query API, with its parameters.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use crate::{
    api::{
        error_codes::ErrorCode,
        errors::{S3Error, S3Result},
        request::{
            head::Head,
            origin::{LOOKUP_STEPS, Origin},
        },
    },
    auth::{
        authorize::{Resource, authorize},
        decision::Decision,
        policy::{
            action::Action,
            key::{Context, Key},
            work::Work,
        },
        principals::Principal,
    },
    gateway::Gateway,
};

/// Of parameters.
pub(super) type Names = &'static [&'static str];

pub(super) struct Call<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) head: &'a Head,
    pub(super) origin: Origin,
    pub(super) principal: Principal,
    pub(super) parameters: BTreeMap<String, String>,
    pub(super) work: Work,
}

pub(super) fn invalid(message: String) -> S3Error {
    S3Error::new(ErrorCode::ValidationError, message)
}

impl Call<'_> {
    pub(super) fn optional(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(super) fn required(&self, name: &str) -> S3Result<&str> {
        self.optional(name).ok_or_else(|| invalid(format!("the parameter {name} is required")))
    }

    /// A whole number from 1 to `max`.
    pub(super) fn number(&self, name: &str, max: u64) -> S3Result<Option<u64>> {
        let parse = |text: &str| {
            let number = text.parse().ok().filter(|number| (1..=max).contains(number));
            number.ok_or_else(|| invalid(format!("{name} must be between 1 and {max}")))
        };
        self.optional(name).map(parse).transpose()
    }

    pub(super) fn duration(&self, max_secs: u64) -> S3Result<Option<Duration>> {
        Ok(self.number("DurationSeconds", max_secs)?.map(Duration::from_secs))
    }

    pub(super) fn caller(&self) -> &str {
        self.principal.user_name().unwrap_or_default()
    }

    pub(super) fn decide<'a>(&'a self, action: Action, resource: Resource<'a>) -> Decision<'a> {
        authorize(&self.principal, action, resource, self)
    }
}

impl Context for Call<'_> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        self.work.spend(LOOKUP_STEPS);
        self.origin.value(self.head, key, &self.work)
    }

    fn request_tags(&self) -> &[(String, String)] {
        &[]
    }

    fn work(&self) -> &Work {
        &self.work
    }
}
