//! One authenticated call of a query API or of MinIO's admin API, with its parameters.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use dulse_s3_gateway::{
    api::{
        authorization::denial::enforce,
        error_codes::ErrorCode,
        errors::{S3Error, S3Result},
        request::{
            head::Head,
            origin::{LOOKUP_STEPS, RequestOrigin},
        },
    },
    gateway::Gateway,
};
use dulse_s3_store::{
    auth::{
        authorize::{Resource, authorize},
        decision::Decision,
        entities::Dependents,
        policy::{
            action::Action,
            arn::{iam_arn, name_in_arn},
            key::{Context, Key},
            work::Work,
        },
        principals::Principal,
        registry,
    },
    error::{Error, Result},
    metadata::{
        access::identity::{Entity, IdentityKind},
        rows::Tags,
        store::Store,
    },
};

/// A list of the names of request parameters.
pub(super) type ParameterNames = &'static [&'static str];

pub(crate) struct Call<'a> {
    pub(crate) gateway: &'a Gateway,
    pub(crate) head: &'a Head,
    pub(crate) origin: RequestOrigin,
    pub(crate) principal: Principal,
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) work: Work,
}

pub(super) fn unhandled(action: Action) -> Error {
    Error::internal(format!("{action} is not an IAM operation"))
}

pub(super) fn invalid(message: String) -> S3Error {
    S3Error::new(ErrorCode::ValidationError, message)
}

impl Call<'_> {
    pub(crate) fn optional(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(crate) fn required(&self, name: &str) -> S3Result<&str> {
        self.optional(name).ok_or_else(|| invalid(format!("the parameter {name} is required")))
    }

    pub(crate) fn store(&self) -> &Store {
        self.gateway.store()
    }

    pub(crate) async fn entity(&self, kind: IdentityKind, name: &str) -> Result<Entity> {
        registry::require(self.store(), kind, name).await
    }

    /// Returns the identity's name from the ARN in the request parameter `parameter`.
    pub(super) fn named_by(&self, parameter: &str, kind: IdentityKind) -> S3Result<&str> {
        let name = name_in_arn(kind, self.required(parameter)?);
        name.ok_or_else(|| invalid(format!("{parameter} must be like {}", iam_arn(kind, "NAME"))))
    }

    /// Reads the list parameter `list`, sent as `LIST.member.N`, and returns the values of `fields`
    /// for each item. For a list of strings, pass the single field "".
    fn members<const N: usize>(&self, list: &str, fields: [&str; N]) -> S3Result<Vec<[&str; N]>> {
        let prefix = format!("{list}.member.");
        let member = |number: usize| {
            let values = fields.map(|field| self.optional(&format!("{prefix}{number}{field}")));
            values.iter().all(Option::is_some).then(|| values.map(Option::unwrap_or_default))
        };
        let members: Vec<_> = (1..).map_while(member).collect();
        let given = self.parameters.keys().filter(|name| name.starts_with(&prefix)).count();
        if given == members.len() * N && self.optional(list).is_none_or(str::is_empty) {
            Ok(members)
        } else {
            Err(invalid(format!(
                "{list} must consist of {prefix}N{}, where N counts from 1",
                fields.join(" and ")
            )))
        }
    }

    pub(super) fn list<T: FromIterator<String>>(&self, name: &str) -> S3Result<T> {
        Ok(self.members(name, [""])?.into_iter().map(|[item]| item.to_owned()).collect())
    }

    pub(super) fn tags(&self) -> S3Result<Tags> {
        let members = self.members("Tags", [".Key", ".Value"])?;
        let tags: Tags =
            members.iter().map(|[key, value]| ((*key).to_owned(), (*value).to_owned())).collect();
        if tags.len() == members.len() {
            Ok(tags)
        } else {
            Err(invalid("two tags have the same key".to_owned()))
        }
    }

    /// Reads the parameter `name`, which must be one of `choices`. The first choice is the default.
    pub(super) fn choice(&self, name: &str, choices: &[&'static str]) -> S3Result<&'static str> {
        let chosen =
            choices.iter().find(|it| self.optional(name).is_none_or(|given| given == **it));
        chosen
            .copied()
            .ok_or_else(|| invalid(format!("{name} must be one of {}", choices.join(", "))))
    }

    /// Reads the `Force` parameter, a dulse extension that deletes an identity together with its
    /// dependents. If they were deleted by separate requests, a session could lose a Deny while it
    /// keeps an Allow.
    pub(super) fn dependents(&self) -> S3Result<Dependents> {
        Ok(match self.choice("Force", &["false", "true"])? {
            "true" => Dependents::Delete,
            _ => Dependents::Refuse,
        })
    }

    /// Reads the optional parameter `name` as an integer from 1 to `max`.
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

    pub(crate) fn caller(&self) -> &str {
        self.principal.user_name().unwrap_or_default()
    }

    pub(crate) fn decide<'a>(&'a self, action: Action, resource: Resource<'a>) -> Decision<'a> {
        authorize(&self.principal, action, resource, self)
    }

    pub(crate) fn require_unless_unmentioned(
        &self,
        action: Action,
        resource: Resource<'_>,
    ) -> S3Result<()> {
        match self.decide(action, resource) {
            Decision::NotAllowed => Ok(()),
            decision => enforce(decision, &self.principal, action, resource, self.work()),
        }
    }

    pub(crate) fn require(&self, action: Action, resource: Resource<'_>) -> S3Result<()> {
        enforce(self.decide(action, resource), &self.principal, action, resource, self.work())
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
