//! Creates the identities of a MinIO archive that the catalog lacks, and reports the outcome for
//! each.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use dulse_s3_gateway::import::{ImportSource, Source};
use dulse_s3_store::{
    auth::{
        built_in_policies,
        entities::{self, MAX_ATTACHMENTS, MAX_GROUPS},
        managed_policies,
        policy::{
            document::Policy,
            minio_differences::{ALWAYS_STRICTER, stricter_operations},
        },
        registry::invalid,
        service_accounts::{self, IfUserExists, is_empty_policy, parse_expiration},
    },
    error::{Error, Result},
    metadata::{
        access::{
            access_keys::{self, AccessKey, Keys},
            identity::{self, Dialect, Entity, IdentityKind, ManagedPolicy},
        },
        store::Store,
    },
    remote::{client::Remote, request::Request},
};
use http::Method;
use serde_json::Value;

use super::{
    archive::{Archive, Group, PolicyMapping, ServiceAccount, User},
    directory,
    reduction::{ReducedPolicy, may_deny, reduce, truncate},
};

/// A deny-all policy that is stored in place of a policy that cannot be copied. Otherwise a token
/// that names that policy would escape its restrictions.
const PLACEHOLDER: &str = r#"{"Version":"2012-10-17","Statement":[{"Sid":"NotImported","Effect":"Deny","Action":"*","Resource":"*"}]}"#;

/// Imports MinIO's identities, calls `report` with a line for each, and returns how many could not
/// be copied exactly.
pub(crate) async fn import(
    store: &Store,
    source: &ImportSource,
    existing: IfUserExists,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<u64, String> {
    let (archive, root) = match &source.0 {
        Source::Online(remote) => (export(remote).await?, Some(remote.access_key())),
        Source::Directory(drive, root) => {
            (directory::read(drive, root.as_ref()).await?, root.as_ref().map(|it| &*it.access_key))
        }
    };
    let failures = copy(store, &archive, root.unwrap_or_default(), existing, report).await;
    report(format!("every key: stricter than on MinIO for {ALWAYS_STRICTER}"));
    failures.map_err(|error| error.to_string())
}

async fn export(remote: &Remote) -> Result<Archive, String> {
    let unavailable = |error| {
        format!("cannot export the source's users, which needs MinIO and its root key: {error}")
    };
    let response = remote.send(Request::bucket(Method::GET, "minio/admin/v3/export-iam")).await;
    Archive::parse(&response.map_err(unavailable)?.bytes().await.map_err(unavailable)?)
}

/// Copies the archive's identities, and returns how many could not be copied exactly. `root` is the
/// source's root access key as the operator gave it, or empty.
async fn copy(
    store: &Store,
    archive: &Archive,
    root: &str,
    existing: IfUserExists,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<u64> {
    access_keys::ensure_first(store.catalog(), &store.keyring).await?;
    let mut copier = Copier {
        store,
        archive,
        existing,
        policies: BTreeMap::new(),
        groups: BTreeSet::new(),
        users: BTreeSet::new(),
        omissions: Vec::new(),
    };
    let mut tally = ImportReporter { report, failures: 0 };
    for (name, document) in &archive.policies {
        let outcome = copier.policy(name, document).await;
        tally.add("policy", name, outcome, take(&mut copier.omissions))?;
        tally.add_differences("policy", name, document);
    }
    for (name, group) in &archive.groups {
        let outcome = copier.group(name, group).await;
        tally.add("group", name, outcome, take(&mut copier.omissions))?;
    }
    for (name, user) in &archive.users {
        let outcome = copier.user(name, user).await;
        tally.add("user", name, outcome, take(&mut copier.omissions))?;
    }
    for (access_key, account) in &archive.service_accounts {
        let outcome = copier.service_account(access_key, account, root).await;
        tally.add("service account", access_key, outcome, take(&mut copier.omissions))?;
        tally.add_differences("service account", access_key, &account.session_policy);
    }
    for (name, key) in access_keys::all(store.catalog()).await? {
        let is_in_source =
            archive.users.contains_key(&name) || archive.service_accounts.contains_key(&name);
        if !is_in_source && !key.is_inactive && !name.starts_with(access_keys::GENERATED_PREFIX) {
            (tally.report)(format!(
                "access key {}: exists only here; if the source has revoked it, run `dulse s3 key delete`",
                name.escape_debug()
            ));
        }
    }
    Ok(tally.failures)
}

enum Outcome {
    Created,
    Renamed(String),
    Unchanged,
    Updated,
    /// The identity is disabled here, because the named policy or group, which may deny access, was
    /// not copied.
    Disabled(String),
    /// The user was created disabled, because it belongs to the named disabled group. This is not a
    /// failure: MinIO denies such a user everything too.
    Suspended(String),
}

struct ImportReporter<'a> {
    report: &'a mut (dyn FnMut(String) + Send),
    failures: u64,
}

impl ImportReporter<'_> {
    /// Reports the cases in which dulse may evaluate this policy differently from MinIO.
    fn add_differences(&mut self, kind: &str, name: &str, document: &Value) {
        let text = document.to_string();
        let Ok(policy) = Policy::in_dialect(&text, Dialect::Minio) else { return };
        if text.to_ascii_lowercase().contains("aws:sourceip") {
            (self.report)(format!(
                "{kind} {}: tests aws:SourceIp, which is a proxy's address unless --trusted-proxies names it",
                name.escape_debug()
            ));
        }
        let operations = Vec::from_iter(stricter_operations(&policy)).join(", ");
        if !operations.is_empty() {
            (self.report)(format!(
                "{kind} {}: stricter than on MinIO for {operations}",
                name.escape_debug()
            ));
        }
    }

    /// Reports the outcome of copying one identity, and counts it if it is incomplete. A catalog
    /// failure is returned instead, which ends the import rather than disabling anyone.
    fn add(
        &mut self,
        kind: &str,
        name: &str,
        outcome: Result<Outcome>,
        omissions: Vec<String>,
    ) -> Result<()> {
        let is_lost = matches!(outcome, Ok(Outcome::Disabled(_)) | Err(_));
        self.failures += u64::from(is_lost || !omissions.is_empty());
        let omissions = if outcome.is_ok() { omissions } else { Vec::new() };
        let text = match outcome {
            Ok(Outcome::Created) => "created".to_owned(),
            Ok(Outcome::Renamed(name)) => {
                format!("copied as {name}, because it differs from the built-in one")
            }
            Ok(Outcome::Unchanged) => "unchanged".to_owned(),
            Ok(Outcome::Updated) => "updated".to_owned(),
            Ok(Outcome::Disabled(missing)) => {
                format!("disabled, because it depends on {missing}")
            }
            Ok(Outcome::Suspended(group)) => format!(
                "created disabled, because MinIO denies everything to a member of the disabled group {group:?}"
            ),
            Err(error @ (Error::Account(..) | Error::MalformedPolicy(_))) => {
                format!("not copied: {error}")
            }
            Err(error) => return Err(error),
        };
        (self.report)(format!("{kind} {}: {text}", name.escape_debug()));
        for omission in omissions {
            (self.report)(format!("{kind} {}: copied without {omission}", name.escape_debug()));
        }
        Ok(())
    }
}

struct Copier<'a> {
    store: &'a Store,
    archive: &'a Archive,
    /// Whether to update or refuse an existing user or group whose access differs from the
    /// source's.
    existing: IfUserExists,
    /// The policies that have an equivalent in the catalog, as a map from the source's name to the
    /// local name.
    policies: BTreeMap<&'a str, String>,
    groups: BTreeSet<&'a str>,
    /// The users that exist in the catalog with no more access than in the source. Only their
    /// service accounts are copied.
    users: BTreeSet<&'a str>,
    /// What was left out of the identity that was copied last, for the report.
    omissions: Vec<String>,
}

fn conflict() -> Error {
    invalid("another of this name exists, and is left as it is".to_owned())
}

fn is_enabled(status: &str) -> bool {
    ["enabled", "on"].contains(&status)
}

fn is_same(stored: &ManagedPolicy, document: &str) -> Result<bool> {
    let parse = |text, dialect| Policy::in_dialect(text, dialect).map_err(Error::MalformedPolicy);
    Ok(parse(&stored.document, stored.dialect)?.is_equivalent(&parse(document, Dialect::Minio)?))
}

impl<'a> Copier<'a> {
    async fn policy(&mut self, name: &'a str, document: &Value) -> Result<Outcome> {
        let document = self.reduced(document).await?;
        let document = document.as_str();
        let own_name = match built_in_policies::find(name) {
            Some(built_in) if is_same(&built_in, document) != Ok(true) => {
                built_in_policies::name_of_edited(name)
            }
            _ => name.to_owned(),
        };
        let outcome = match managed_policies::find(self.store, &own_name).await? {
            Some(stored) if is_same(&stored, document)? => Outcome::Unchanged,
            Some(stored) if stored.document != PLACEHOLDER => return Err(conflict()),
            _ => {
                let put =
                    |text| managed_policies::put(self.store, &own_name, text, Some(Dialect::Minio));
                let copied = put(document).await;
                if let Err(Error::MalformedPolicy(_)) = copied {
                    put(PLACEHOLDER).await?;
                }
                copied?;
                if own_name == name { Outcome::Created } else { Outcome::Renamed(own_name.clone()) }
            }
        };
        self.policies.insert(name, own_name);
        Ok(outcome)
    }

    /// Returns a policy's text without the Allow statements that cannot be copied. If no statement
    /// would remain, returns the original, which is then refused as a whole.
    async fn reduced(&mut self, original: &Value) -> Result<String> {
        let ReducedPolicy { document, omissions } = reduce(original)?;
        self.omissions.extend(omissions);
        Ok(document.as_ref().unwrap_or(original).to_string())
    }

    /// The source's names of the policies that `mapping` attaches. Like MinIO, it ignores names of
    /// policies that do not exist.
    fn policies_of(&self, mapping: Option<&PolicyMapping>) -> BTreeSet<String> {
        let names = mapping.iter().flat_map(|it| it.policy.split(',')).map(str::trim);
        names.filter(|name| self.archive.policies.contains_key(*name)).map(str::to_owned).collect()
    }

    fn policy_may_deny(&self, name: &str) -> bool {
        self.archive.policies.get(name).is_some_and(may_deny)
    }

    fn group_may_deny(&self, name: &str) -> bool {
        let policies = self.policies_of(self.archive.group_policies.get(name));
        policies.iter().any(|policy| self.policy_may_deny(policy))
    }

    /// Returns the local names of the policies that `mapping` attaches. The second value describes
    /// a policy that was not copied and may deny access, if there is one.
    fn attachments(
        &mut self,
        mapping: Option<&PolicyMapping>,
    ) -> (BTreeSet<String>, Option<String>) {
        let names = self.policies_of(mapping).into_iter();
        let (mut copied, lacking): (BTreeSet<_>, _) =
            names.partition(|name| self.policies.contains_key(name.as_str()));
        let missing = lacking.iter().find(|name| self.policy_may_deny(name));
        let missing = missing.map(|name| format!("the policy {name:?}"));
        let surplus = truncate(&mut copied, MAX_ATTACHMENTS, |name| self.policy_may_deny(name));
        if missing.is_none() {
            self.note_omitted("policy", lacking, surplus, MAX_ATTACHMENTS);
        }
        (
            copied.iter().filter_map(|name| self.policies.get(name.as_str()).cloned()).collect(),
            missing,
        )
    }

    /// Returns the copied groups that a user joins. The second value describes a group that was not
    /// copied and may deny access, if there is one.
    fn memberships(&mut self, names: BTreeSet<String>) -> (BTreeSet<String>, Option<String>) {
        let (mut copied, lacking): (BTreeSet<_>, _) =
            names.into_iter().partition(|name| self.groups.contains(name.as_str()));
        let missing = lacking.iter().find(|name| self.group_may_deny(name));
        let missing = missing.map(|name| format!("the group {name:?}"));
        let surplus = truncate(&mut copied, MAX_GROUPS, |name| self.group_may_deny(name));
        if missing.is_none() {
            self.note_omitted("group", lacking, surplus, MAX_GROUPS);
        }
        (copied, missing)
    }

    fn note_omitted(
        &mut self,
        kind: &str,
        lacking: BTreeSet<String>,
        surplus: Vec<String>,
        limit: usize,
    ) {
        for name in lacking {
            self.omissions.push(format!("the {kind} {name:?}, which was not copied"));
        }
        for name in surplus {
            self.omissions.push(format!("the {kind} {name:?}: it can have only {limit}"));
        }
    }

    async fn group(&mut self, name: &'a str, source: &Group) -> Result<Outcome> {
        let (attached, missing) = self.attachments(self.archive.group_policies.get(name));
        let is_disabled = !is_enabled(&source.status) || missing.is_some();
        let group = Entity { attached, is_disabled, ..entities::blank(self.store) };
        let is_complete = missing.is_none();
        let outcome = match identity::find::<Entity>(
            self.store.catalog(),
            IdentityKind::Group,
            name,
        )
        .await?
        {
            Some(stored) if is_complete => {
                self.reconcile(IdentityKind::Group, name, &stored, &group).await?
            }
            Some(_) => return Err(conflict()),
            None => {
                entities::create_group(self.store, name, &group).await?;
                missing.map_or(Outcome::Created, Outcome::Disabled)
            }
        };
        self.groups.extend(is_complete.then_some(name));
        Ok(outcome)
    }

    async fn user(&mut self, name: &'a str, source: &User) -> Result<Outcome> {
        let (attached, missing) = self.attachments(self.archive.user_policies.get(name));
        let mut groups: Vec<(&String, &Group)> = self.archive.groups.iter().collect();
        groups.retain(|(_, it)| it.members.iter().flatten().any(|it| it == name));
        // Disable the members of a disabled group, as MinIO denies them everything. dulse would
        // still apply their other policies.
        let disabled_group =
            groups.iter().find(|(_, it)| !is_enabled(&it.status)).map(|&(name, _)| name.clone());
        let (groups, missing_group) =
            self.memberships(groups.into_iter().map(|(name, _)| name.clone()).collect());
        let missing = missing.or(missing_group);
        let is_disabled =
            !is_enabled(&source.status) || missing.is_some() || disabled_group.is_some();
        let user = Entity { attached, groups, is_disabled, ..entities::blank(self.store) };
        let outcome = match identity::find_user(self.store.catalog(), name).await? {
            None => {
                let keys =
                    Keys { access_key: name.to_owned(), secret_key: source.secret_key.clone() };
                service_accounts::put_user(self.store, &keys, IfUserExists::Refuse, |new| {
                    new.clone_from(&user)
                })
                .await?;
                let created = disabled_group.map_or(Outcome::Created, Outcome::Suspended);
                missing.map_or(created, Outcome::Disabled)
            }
            Some(stored) => {
                let key =
                    service_accounts::draft(self.store, name, false, source.secret_key.clone());
                if self.is_stored(name, &key).await? != Some(true) {
                    return Err(conflict());
                }
                let outcome = self.reconcile(IdentityKind::User, name, &stored, &user).await?;
                missing.map_or(outcome, Outcome::Disabled)
            }
        };
        self.users.insert(name);
        Ok(outcome)
    }

    /// Updates an existing user or group to match `wanted`, or reports a conflict if updates are
    /// not allowed. An earlier run may have disabled it for lack of a policy or group that this run
    /// has copied.
    async fn reconcile(
        &self,
        kind: IdentityKind,
        name: &str,
        stored: &Entity,
        wanted: &Entity,
    ) -> Result<Outcome> {
        if has_same_access(stored, wanted) {
            return Ok(Outcome::Unchanged);
        }
        if self.existing == IfUserExists::Refuse {
            return Err(conflict());
        }
        entities::edit(self.store, kind, name, |entity| {
            entity.attached.clone_from(&wanted.attached);
            entity.groups.clone_from(&wanted.groups);
            entity.is_disabled = wanted.is_disabled;
            Ok(Outcome::Updated)
        })
        .await
    }

    async fn service_account(
        &mut self,
        access_key: &str,
        source: &ServiceAccount,
        root: &str,
    ) -> Result<Outcome> {
        let ServiceAccount { parent, secret_key, session_policy, .. } = source;
        if source.is_unverified {
            return Err(invalid("it was signed by a root key other than this import's: name MinIO's with --source-access-key, or to a server with MINIO_ROOT_USER".to_owned()));
        }
        let is_root =
            !root.is_empty() && parent == root && !self.archive.users.contains_key(parent);
        if !is_root && !self.users.contains(&**parent) {
            return Err(invalid(format!(
                "its user {parent:?} was not copied, or is an LDAP or OpenID user, or is a root key other than this import's"
            )));
        }
        let policy = if is_empty_policy(session_policy) {
            None
        } else {
            Some(self.reduced(session_policy).await?)
        };
        let key = AccessKey {
            policy,
            name: source.name.clone(),
            description: source.description.clone(),
            expires_ms: source.expiration.as_deref().map(parse_expiration).transpose()?.flatten(),
            is_inactive: !is_enabled(&source.status),
            ..service_accounts::draft(self.store, parent, is_root, secret_key.clone())
        };
        match self.is_stored(access_key, &key).await? {
            Some(true) => Ok(Outcome::Unchanged),
            Some(false) => Err(conflict()),
            None => service_accounts::create(self.store, access_key, &key)
                .await
                .map(|()| Outcome::Created),
        }
    }

    /// Whether the stored access key has the same secret, policy and settings. None if it does not exist.
    async fn is_stored(&self, access_key: &str, key: &AccessKey) -> Result<Option<bool>> {
        service_accounts::check_access_key(access_key)?;
        let Some(stored) = access_keys::find(self.store.catalog(), access_key).await? else {
            return Ok(None);
        };
        let parse = |key: &AccessKey| {
            key.policy.as_deref().map(|text| Policy::in_dialect(text, Dialect::Minio))
        };
        let has_same_policy = match (parse(&stored), parse(key)) {
            (Some(Ok(one)), Some(Ok(other))) => one.is_equivalent(&other),
            (one, other) => one.is_none() && other.is_none(),
        };
        let settings =
            |key: &AccessKey| (key.holder(access_key).to_owned(), key.expires_ms, key.is_inactive);
        let has_same_secret = stored.secret(&self.store.keyring, access_key)? == key.secret_key;
        Ok(Some(has_same_secret && has_same_policy && settings(&stored) == settings(key)))
    }
}

fn has_same_access(stored: &Entity, wanted: &Entity) -> bool {
    let Entity { created_ms, id, generation, .. } = *wanted;
    Entity { created_ms, id, generation, tags: wanted.tags.clone(), ..stored.clone() } == *wanted
}

#[cfg(test)]
mod tests;
