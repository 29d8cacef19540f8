//! Checks a declaration as a whole, then applies its entries in turn.

use std::collections::BTreeSet;

use dulse_catalog::Problem;
use dulse_s3_store::{
    auth::accounts::{KeysByUser, keys_by_user},
    auth::identities::Identities,
    metadata::{access::access_keys, store::Store},
};
use dulse_shared::wire::Code;

use super::{
    bucket,
    declared::{
        Declaration, DeclaredBucket, DeclaredGroup, DeclaredPolicy, DeclaredProvider, DeclaredRole,
        DeclaredTarget, DeclaredUser,
    },
    diff,
    entity::EntryPlan,
    origins, user,
    withdrawal::Withdrawal,
};

#[derive(Clone, Copy)]
enum Entry<'a> {
    Policy(&'a DeclaredPolicy),
    Group(&'a DeclaredGroup),
    User(&'a DeclaredUser),
    Role(&'a DeclaredRole),
    Provider(&'a DeclaredProvider),
    Bucket(&'a DeclaredBucket),
    Target(&'a DeclaredTarget),
}

impl<'a> Entry<'a> {
    /// The declaration's entries in dependency order: each comes after the entries that it can
    /// refer to.
    fn all(declaration: &'a Declaration) -> Vec<Self> {
        let Declaration { policies, groups, users, roles, providers, buckets, .. } = declaration;
        let entries = policies.iter().map(Self::Policy).chain(groups.iter().map(Self::Group));
        let entries =
            entries.chain(users.iter().map(Self::User)).chain(roles.iter().map(Self::Role));
        entries
            .chain(providers.iter().map(Self::Provider))
            .chain(buckets.iter().map(Self::Bucket))
            .chain(declaration.targets.iter().map(Self::Target))
            .collect()
    }

    /// The entry's kind, such as `bucket`, and its name.
    fn subject(self) -> (&'static str, &'a str) {
        match self {
            Self::Policy(it) => ("policy", &it.name),
            Self::Group(it) => ("group", &it.name),
            Self::User(it) => ("user", &it.name),
            Self::Role(it) => ("role", &it.name),
            Self::Provider(it) => ("provider", &it.url),
            Self::Bucket(it) => ("bucket", &it.name),
            Self::Target(it) => ("target", &it.name),
        }
    }

    async fn plan(
        self,
        store: &Store,
        identities: &Identities,
        all: &Declaration,
        keys: &KeysByUser,
    ) -> Result<EntryPlan, Problem> {
        Ok(match self {
            Self::Policy(it) => it.plan(store).await?,
            Self::Group(it) => it.plan(store, all).await?,
            Self::User(it) => user::plan(store, all, keys, it).await?,
            Self::Role(it) => it.plan(store, identities, all).await?,
            Self::Provider(it) => it.plan(store, all).await?,
            Self::Bucket(it) => bucket::plan(store, identities, all, it).await?,
            Self::Target(it) => it.plan(store, identities, all).await?,
        })
    }

    /// The old and new values of an existing entry's settings.
    async fn diff(self, store: &Store, all: &Declaration) -> Result<Vec<String>, Problem> {
        Ok(match self {
            Self::Policy(it) => it.diff(store).await?,
            Self::Group(it) => it.diff(store).await?,
            Self::User(it) => user::diff(store, it).await?,
            Self::Role(it) => it.diff(store).await?,
            Self::Provider(it) => it.diff(store, all).await?,
            Self::Bucket(it) => diff::of_bucket(store, it).await?,
            Self::Target(it) => it.diff(store).await?,
        })
    }

    async fn apply(self, store: &Store, identities: &Identities) -> Result<(), Problem> {
        match self {
            Self::Policy(it) => it.apply(store).await?,
            Self::Group(it) => it.apply(store).await?,
            Self::User(it) => user::apply(store, it).await?,
            Self::Role(it) => it.apply(store).await?,
            Self::Provider(it) => it.apply(store).await?,
            Self::Bucket(it) => bucket::apply(store, identities, it).await?,
            Self::Target(it) => it.apply(store).await?,
        }
        Ok(())
    }
}

/// Like [`apply`], for a file, which also takes back the policies that it no longer has.
pub(crate) async fn apply_file(
    store: &Store,
    mut file: Declaration,
    is_dry_run: bool,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<(), Problem> {
    let withdrawal = Withdrawal::add_to(store, &mut file).await?;
    apply_entries(store, &file, &withdrawal, is_dry_run, report).await
}

/// Validates the whole declaration, applies each entry, and calls `report` with one line for each.
/// A dry run changes nothing, and adds the old and new values on further lines.
pub(crate) async fn apply(
    store: &Store,
    declaration: &Declaration,
    is_dry_run: bool,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<(), Problem> {
    apply_entries(store, declaration, &Withdrawal::default(), is_dry_run, report).await
}

async fn apply_entries(
    store: &Store,
    declaration: &Declaration,
    withdrawal: &Withdrawal,
    is_dry_run: bool,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<(), Problem> {
    let entries = Entry::all(declaration);
    refuse_duplicates(declaration, &entries)?;
    let identities = Identities::new(declaration.root_key.clone());
    // An empty declaration must not need the catalog, because every gateway applies one at its start.
    let has_users = !declaration.users.is_empty();
    let keys = if has_users { keys_by_user(store).await? } else { KeysByUser::new() };
    let mut plans = Vec::new();
    for entry in &entries {
        let (kind, name) = entry.subject();
        plans.push(
            entry.plan(store, &identities, declaration, &keys).await.map_err(about(kind, name))?,
        );
    }
    if !is_dry_run && has_users {
        // A gateway creates the administrator's key only while there is no key at all.
        access_keys::ensure_first(store.catalog(), &store.keyring).await?;
    }
    for (entry, (changes, mut notes)) in entries.iter().zip(plans) {
        let (kind, name) = entry.subject();
        if !is_dry_run && !changes.is_empty() {
            entry.apply(store, &identities).await.map_err(about(kind, name))?;
        }
        if !is_dry_run {
            withdrawal.record(store, kind, name).await.map_err(about(kind, name))?;
        }
        notes.extend(withdrawal.kept(kind, name));
        let mut line = summary(kind, name, &changes, &notes);
        if let Entry::Bucket(declared) = entry {
            if let Some(rules) = &declared.cors {
                origins::warn_of_unmatchable(&format!("{kind} {name}"), rules);
            }
            let warnings = bucket::warnings(store, declared).await?;
            line.extend(warnings.iter().map(|warning| format!(" (warning: {warning})")));
        }
        if let Entry::Role(role) = entry {
            line.extend(
                role.notices(store).await?.iter().map(|notice| format!(" (notice: {notice})")),
            );
        }
        if is_dry_run && !changes.is_empty() && !changes.contains(&"create") {
            let values = entry.diff(store, declaration).await.map_err(about(kind, name))?;
            line.extend(values.iter().map(|value| format!("\n{value}")));
        }
        report(line);
    }
    Ok(())
}

/// Applies a declaration and logs the line for each entry. Gateways use this instead of printing
/// the lines.
pub(crate) async fn apply_and_log(store: &Store, declaration: &Declaration) -> Result<(), Problem> {
    apply(store, declaration, false, &mut |line| tracing::info!("S3: {line}")).await
}

/// Fails if a name is declared twice. Users and access keys share one namespace, except that a key
/// may have the name of its own user.
fn refuse_duplicates(declaration: &Declaration, entries: &[Entry<'_>]) -> Result<(), Problem> {
    const USER: &str = "user or access key";
    let mut names: Vec<_> =
        declaration.root_key.iter().map(|key| (USER, &*key.access_key)).collect();
    for entry in entries {
        match entry {
            Entry::User(user) => {
                let key = user.key.iter().map(|key| &*key.access_key).filter(|it| *it != user.name);
                names.extend([&*user.name].into_iter().chain(key).map(|name| (USER, name)));
            }
            other => names.push(other.subject()),
        }
    }
    let mut seen = BTreeSet::new();
    match names.into_iter().find(|name| !seen.insert(*name)) {
        Some((kind, name)) => {
            Err(Problem::new(Code::BadRequest, format!("the {kind} {name:?} is used twice")))
        }
        None => Ok(()),
    }
}

fn about<E: Into<Problem>>(kind: &str, name: &str) -> impl Fn(E) -> Problem {
    move |error| {
        let Problem { code, message } = error.into();
        Problem::new(code, format!("{kind} {name:?}: {message}"))
    }
}

fn summary(kind: &str, name: &str, changes: &[&str], undeclared: &[String]) -> String {
    let changes = if changes.is_empty() { "unchanged".to_owned() } else { changes.join(", ") };
    match undeclared {
        [] => format!("{kind} {name}: {changes}"),
        _ => format!("{kind} {name}: {changes} (undeclared, and kept: {})", undeclared.join(", ")),
    }
}
