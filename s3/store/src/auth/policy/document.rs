//! A whole policy document, and the rules that depend on what it is attached to.
//!
//! Stored policies are parsed here, so whatever any release has accepted must still parse. Stricter
//! rules for new policies belong in `validation`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    action::Action,
    action_set::{ActionSet, Expansions},
    arn::S3_ARN,
    json::{Json, Members, parse_document, refuse_remaining, statement_list},
    minio_actions::{self, OnMinio},
    minio_bucket, minio_dialect,
    pattern::Pattern,
    prefix_index::PrefixIndex,
    query::Query,
    statement::{Effect, Statement, parse_principals},
};
use crate::metadata::access::{generations::PrincipalBindings, identity::Dialect};

/// The maximum size of a policy document, which is AWS's limit for a bucket policy.
pub const MAX_POLICY_BYTES: usize = 20 << 10;
const VERSION: &str = "2012-10-17";
/// The older version of the policy language, which has no variables.
const OLD_VERSION: &str = "2008-10-17";

#[derive(Debug)]
pub struct Policy {
    pub(super) statements: Vec<Statement>,
    /// An index of the statements' resource patterns by literal prefix. Each entry is the position
    /// of a statement, and that of the resource within it.
    resources: PrefixIndex<(usize, usize)>,
    /// The actions that at least one statement covers.
    actions: ActionSet,
    pub dialect: Dialect,
    /// The principal generation that each principal name in the policy refers to.
    bindings: PrincipalBindings,
}

impl Policy {
    /// Parses the inline policy of a user, group or role, or a session policy.
    pub(crate) fn for_identity(text: &str) -> Result<Self, String> {
        Self::in_dialect(text, Dialect::Aws)
    }

    /// Parses an identity policy written in `dialect`, such as a managed policy or an access key's
    /// policy.
    pub fn in_dialect(text: &str, dialect: Dialect) -> Result<Self, String> {
        Self::parse(text, dialect, |members, position, expansions| {
            let members = match dialect {
                Dialect::Aws => Some(members),
                Dialect::Minio => minio_dialect::translate(members)?,
            };
            let refuse = |_| Err("only a bucket policy has a Principal".to_owned());
            members
                .map(|members| Statement::parse(members, position, expansions, refuse))
                .transpose()
        })
    }

    pub fn for_bucket(text: &str, bucket: &str) -> Result<Self, String> {
        Self::for_bucket_in(text, bucket, Dialect::Aws)
    }

    /// Parses a bucket policy. `dialect` must be the store's dialect.
    pub fn for_bucket_in(text: &str, bucket: &str, dialect: Dialect) -> Result<Self, String> {
        let arn = format!("{S3_ARN}{bucket}");
        let is_in_bucket = |pattern: &Pattern| match pattern.literal_start().strip_prefix(&arn) {
            Some(rest) => rest.is_empty() || rest.starts_with('/'),
            None => !pattern.is_fixed() && arn.starts_with(pattern.literal_start()),
        };
        Self::parse(text, dialect, |members, position, expansions| {
            let members = match dialect {
                Dialect::Aws => Some(members),
                Dialect::Minio => minio_bucket::translate(members)?,
            };
            let Some(members) = members else { return Ok(None) };
            let statement = Statement::parse(members, position, expansions, parse_principals)?;
            if statement.principals.is_none() {
                return Err("Principal is required".to_owned());
            }
            if statement.resources.items.iter().all(is_in_bucket) {
                Ok(Some(statement))
            } else {
                Err(format!("every resource must be {arn} or begin with {arn}/"))
            }
        })
    }

    /// Parses a policy document. `parse_statement` gets each statement with its position, and
    /// returns `None` for a statement that has no effect.
    pub(super) fn parse(
        text: &str,
        dialect: Dialect,
        parse_statement: impl Fn(Members, usize, &mut Expansions) -> Result<Option<Statement>, String>,
    ) -> Result<Self, String> {
        if text.len() > MAX_POLICY_BYTES {
            return Err(format!("it has {} bytes; the limit is {MAX_POLICY_BYTES}", text.len()));
        }
        let mut members = parse_document(text)?;
        let version = members.remove("Version").map(|it| it.into_text("Version")).transpose()?;
        match version.as_deref().unwrap_or(OLD_VERSION) {
            VERSION => {}
            "" | OLD_VERSION if dialect == Dialect::Minio => {}
            OLD_VERSION if !text.contains("${") => {}
            OLD_VERSION => return Err(format!("variables require \"Version\": \"{VERSION}\"")),
            other => return Err(format!("Version must be {VERSION}, not {other:?}")),
        }
        // MinIO writes `ID`.
        for name in ["Id", "ID"] {
            members.remove(name).map(|id| id.into_text(name)).transpose()?;
        }
        let statements = members.remove("Statement");
        refuse_remaining(&members)?;
        let statements = statement_list(statements)?;
        let mut expansions = Expansions::default();
        let parse = |(json, position): (Json, usize)| {
            let members = json.into_object("a statement");
            let statement = members.and_then(|it| parse_statement(it, position, &mut expansions));
            statement.map_err(|cause| format!("statement {position}: {cause}")).transpose()
        };
        let statements =
            statements.into_iter().zip(1..).filter_map(parse).collect::<Result<_, _>>();
        Ok(Self::new(statements?, dialect))
    }

    pub fn bound_to(self, bindings: PrincipalBindings) -> Self {
        Self { bindings, ..self }
    }

    fn new(mut statements: Vec<Statement>, dialect: Dialect) -> Self {
        statements.iter_mut().for_each(|statement| statement.dialect = dialect);
        let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
        for (position, Statement { resources, .. }) in statements.iter().enumerate() {
            if resources.is_negated {
                by_prefix.entry("").or_default().push((position, 0));
                continue;
            }
            for (index, pattern) in resources.items.iter().enumerate() {
                by_prefix.entry(pattern.literal_start()).or_default().push((position, index));
            }
        }
        let actions = statements.iter().fold(ActionSet::default(), |all, it| all.union(it.actions));
        Self {
            resources: PrefixIndex::new(by_prefix),
            statements,
            actions,
            dialect,
            bindings: PrincipalBindings::default(),
        }
    }

    /// Returns the statement that decides the query: the first applicable Deny, or else the first
    /// applicable Allow for which `may_grant` is true.
    ///
    /// The result is meaningless if `query.work` reports afterwards that the evaluation was
    /// aborted.
    pub(crate) fn deciding_statement(
        &self,
        query: &Query<'_>,
        may_grant: impl Fn(&Statement) -> bool,
    ) -> Option<&Statement> {
        let may_decide = |it: &Statement| it.effect == Effect::Deny || may_grant(it);
        if self.dialect == Dialect::Minio && query.action.is_s3() {
            return self.deciding_as_minio(query, &may_decide);
        }
        self.first_applying(query.action, query, may_decide)
    }

    fn deciding_as_minio(
        &self,
        query: &Query<'_>,
        may_decide: &dyn Fn(&Statement) -> bool,
    ) -> Option<&Statement> {
        let is_anonymous = query.user.is_none();
        // MinIO changes an existing object's retention only for a signed request, whatever the
        // bucket's policy says.
        if is_anonymous
            && query.action == Action::PutObjectRetention
            && query.on_minio == OnMinio::Usual
        {
            return None;
        }
        if let OnMinio::AsksForeign(name) = query.on_minio {
            let arn = query.on_minio.arn_for(query.action, query.arn, is_anonymous);
            let query = Query { arn: &arn, ..*query };
            let applies = |it: &&Statement| {
                may_decide(it)
                    && query.work.spend(200 * it.action_names.items.len())
                    && it.covers_foreign(name)
                    && (0..it.resources.items.len()).any(|resource| it.applies_by(resource, &query))
            };
            return self.statements.iter().filter(applies).min_by_key(|it| it.effect);
        }
        let ask = |action: Action, counts: &dyn Fn(&Statement) -> bool| {
            query.work.spend(20 + query.arn.len() / 8);
            let arn = query.on_minio.arn_for(action, query.arn, is_anonymous);
            // On MinIO, each action also has the condition keys of its variant for versions.
            let keys_of = action.on_version(Some(""));
            let counts = |it: &Statement| counts(it) && may_decide(it);
            self.first_applying(action, &Query { action: keys_of, arn: &arn, ..*query }, counts)
        };
        let action = query.action;
        let denies = |it: &Statement| it.effect == Effect::Deny;
        let by_counterpart = match query.on_minio.action_for(action) {
            Some(asked) => ask(asked, &|_| true),
            None => ask(Action::PutBucketPolicy, &denies).or_else(|| ask(action, &denies)),
        };
        let by_own_name = match action {
            Action::ListBucketVersions => ask(action, &|_| true),
            Action::DeleteObjectVersion => ask(action, &denies),
            // MinIO refuses a policy that names such an action explicitly, so a policy that does
            // was written for this store.
            _ if minio_actions::substitute(action).is_some() => {
                ask(action, &|it| it.spells_out(action))
            }
            _ => None,
        };
        by_counterpart.into_iter().chain(by_own_name).min_by_key(|statement| statement.effect)
    }

    /// Returns the first applicable statement that covers `action` and for which `counts` is true.
    /// Deny statements take precedence.
    fn first_applying(
        &self,
        action: Action,
        query: &Query<'_>,
        counts: impl Fn(&Statement) -> bool,
    ) -> Option<&Statement> {
        if !(query.work.spend(4) && self.actions.contains(action)) {
            return None;
        }
        let is_successor =
            query.user.is_some_and(|name| self.bindings.is_successor(name, query.generation));
        let candidates = self.resources.candidates(query.arn, query.work);
        let mut found = None;
        for &(position, resource) in candidates.take_while(|_| query.work.spend(4)) {
            let statement = &self.statements[position];
            let rank = (statement.effect, position);
            if statement.actions.contains(action)
                && found.is_none_or(|best| rank < best)
                && counts(statement)
                && statement.names_caller(query, is_successor)
                && (statement.applies_by(resource, query)
                    || statement.denies_service_account(resource, query))
            {
                found = Some(rank);
            }
        }
        found.map(|(_, position)| &self.statements[position])
    }

    /// Returns the users, roles and providers that the policy names as principals.
    pub fn principals(&self) -> Vec<&str> {
        let names = self.statements.iter().flat_map(Statement::principal_names);
        let names: BTreeSet<_> = names.filter(|name| *name != "*").collect();
        names.into_iter().collect()
    }

    /// Whether the policy names an earlier, deleted principal that had the same name as this one.
    pub(crate) fn names_predecessor(&self, name: &str, generation: u64) -> bool {
        self.bindings.is_successor(name, generation) && self.principals().contains(&name)
    }

    /// Adjusts `bindings` for this policy, which is an edit of `old`. A name that gains no new or
    /// changed statement keeps referring to the same principal as in `old`.
    pub fn keep_bindings_of(&self, old: &Self, bindings: &mut PrincipalBindings) {
        let about = |policy: &Self, name: &str| {
            let names_it = |it: &&Statement| it.principal_names().any(|it| it == name);
            policy
                .statements
                .iter()
                .filter(names_it)
                .map(Statement::meaning)
                .collect::<BTreeSet<_>>()
        };
        bindings.revert_to(&old.bindings, |name| about(self, name).is_subset(&about(old, name)));
    }

    pub(crate) fn has_allow(&self) -> bool {
        self.statements.iter().any(|it| it.effect == Effect::Allow)
    }

    /// The prefixes under which a statement may allow the query's listing. Other conditions, and the
    /// statements that deny, are not considered.
    pub(crate) fn named_prefixes(&self, query: &Query<'_>) -> Vec<String> {
        let patterns = self.statements.iter().flat_map(|it| it.prefix_patterns(query));
        patterns.filter_map(|it| it.expanded_start(query)).filter(|it| !it.is_empty()).collect()
    }

    /// Whether any Allow statement covers the action, on any resource.
    pub fn may_allow(&self, action: Action) -> bool {
        self.statements.iter().any(|it| it.effect == Effect::Allow && it.actions.contains(action))
    }

    /// Returns the users and roles that the policy's Deny statements name.
    pub fn denied_users(&self) -> BTreeSet<&str> {
        let denying = self.statements.iter().filter(|it| it.effect == Effect::Deny);
        denying.flat_map(Statement::principal_names).filter(|name| *name != "*").collect()
    }

    /// Whether both policies have the same dialect and statements, ignoring order, spelling and
    /// principals.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        let meanings = |policy: &Self| {
            policy.statements.iter().map(Statement::meaning).collect::<BTreeSet<_>>()
        };
        self.dialect == other.dialect && meanings(self) == meanings(other)
    }

    pub fn is_public(&self) -> bool {
        self.statements.iter().any(|statement| statement.is_public)
    }

    /// Whether a public statement allows an action that changes the bucket or its objects.
    pub fn allows_public_writes(&self) -> bool {
        let writes = Action::ALL.iter().filter(|action| action.is_s3() && !action.is_read());
        let public = self.statements.iter().filter(|statement| statement.is_public);
        let allowed = public.fold(ActionSet::default(), |all, it| all.union(it.actions));
        writes.copied().any(|action| allowed.contains(action))
    }
}
