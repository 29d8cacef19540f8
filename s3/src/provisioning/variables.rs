//! Applies the providers, roles and targets that MinIO's environment variables declare. Unlike a
//! file's entries, these are withdrawn once they are no longer declared.
//!
//! The catalog records an entry before it is created and until it is withdrawn, so a crash leaves
//! none untracked. Variables never change an entry that they did not create.

use std::collections::BTreeSet;

use dulse_catalog::Problem;
use dulse_s3_store::{
    auth::{
        entities::{self, Dependents},
        providers,
        registry::{self, CONSOLE_TAGS},
    },
    error::{AccountFault, Error, Result},
    metadata::{
        access::{
            from_variables::{self, Created, FromVariables},
            identity::{self, Entity, IdentityKind, Provider},
        },
        events::{
            subscriptions,
            targets::{self, Pause},
        },
        store::Store,
    },
};
use dulse_shared::{shell::ShellCommand, wire::Code};

use super::retry::{MAX_CONFLICTS, retry_transient};
use crate::declaration::{Declaration, apply_and_log, find_target};

/// Applies what MinIO's variables declare, and withdraws what they no longer declare. As on MinIO,
/// a webhook or provider with invalid settings does not stop the server: it counts as undeclared.
pub(super) async fn follow(store: &Store, mut declared: Declaration) -> Result<(), String> {
    let alone = |target| Declaration { targets: vec![target], ..Declaration::default() };
    let mut parts: Vec<_> = declared.targets.drain(..).map(alone).collect();
    parts.push(declared);
    parts.retain(|part| !entries(part).is_empty());
    let mut applied = BTreeSet::new();
    for part in &parts {
        match retry_transient(MAX_CONFLICTS, || apply(store, part)).await {
            Ok(()) => applied.extend(entries(part)),
            Err(cause) => {
                let family =
                    if part.targets.is_empty() { "IDENTITY_OPENID" } else { "NOTIFY_WEBHOOK" };
                tracing::warn!("ignoring variables of MINIO_{family}: {cause}");
            }
        }
    }
    let withdrawn = retry_transient(MAX_CONFLICTS, || withdraw_others(store, &applied)).await;
    withdrawn.map_err(|cause| {
        format!("cannot withdraw what MinIO's variables no longer declare: {cause}")
    })
}

/// Stops tracking the entries that the `--s3-apply` file now declares, so that removing their
/// variables does not withdraw them.
pub(super) async fn release(store: &Store, in_file: &BTreeSet<Created>) -> Result<(), Problem> {
    let record = from_variables::read(store.catalog()).await?;
    for entry in record.created.intersection(in_file) {
        if let Created::Target(name) = entry
            && record.paused.contains(name)
        {
            resume(store, name).await?;
        }
        forget(store, entry).await?;
    }
    Ok(())
}

/// Removes from `declared` the entries that the `--s3-apply` file also declares, because the file
/// takes precedence.
pub(super) fn without(mut declared: Declaration, in_file: &BTreeSet<Created>) -> Declaration {
    for entry in entries(&declared).intersection(in_file) {
        let entry = describe(entry);
        tracing::warn!("S3: MinIO's variables do not apply to {entry}, which --s3-apply declares");
    }
    declared.providers.retain(|it| !in_file.contains(&Created::Provider(it.url.clone())));
    declared.roles.retain(|it| !in_file.contains(&Created::Role(it.name.clone())));
    declared.targets.retain(|it| !in_file.contains(&Created::Target(it.name.clone())));
    declared
}

pub(super) fn entries(declared: &Declaration) -> BTreeSet<Created> {
    let providers = declared.providers.iter().map(|it| Created::Provider(it.url.clone()));
    let roles = declared.roles.iter().map(|it| Created::Role(it.name.clone()));
    let targets = declared.targets.iter().map(|it| Created::Target(it.name.clone()));
    providers.chain(roles).chain(targets).collect()
}

fn describe(entry: &Created) -> String {
    match entry {
        Created::Provider(url) => format!("the provider {url}"),
        Created::Role(name) => format!("the role {name}"),
        Created::Target(name) => format!("the target {name}"),
    }
}

async fn find_provider(store: &Store, url: &str) -> Result<Option<Provider>> {
    identity::find(store.catalog(), IdentityKind::Provider, providers::name_of(url)?).await
}

async fn exists(store: &Store, entry: &Created) -> Result<bool> {
    Ok(match entry {
        Created::Provider(url) => find_provider(store, url).await?.is_some(),
        Created::Role(name) => {
            identity::find::<Entity>(store.catalog(), IdentityKind::Role, name).await?.is_some()
        }
        Created::Target(name) => find_target(store, name).await?.is_some(),
    })
}

async fn apply(store: &Store, part: &Declaration) -> Result<(), Problem> {
    let record = from_variables::read(store.catalog()).await?;
    let wanted = entries(part);
    for entry in wanted.difference(&record.created) {
        if exists(store, entry).await? {
            let message = format!(
                "{} was defined in another way: remove it, or the variables",
                describe(entry)
            );
            return Err(Problem::new(Code::Conflict, message));
        }
    }
    from_variables::edit(store.catalog(), |record| record.created.extend(wanted.clone())).await?;
    apply_and_log(store, &with_console_clients(store, part).await?).await?;
    for target in &part.targets {
        if record.paused.contains(&target.name) {
            resume(store, &target.name).await?;
        }
    }
    Ok(())
}

/// Returns `part` with each provider's stored console client added to its audiences. Variables
/// cannot declare the console's sign-in, so an operator adds it, and it must keep working.
async fn with_console_clients(store: &Store, part: &Declaration) -> Result<Declaration> {
    let [client_tag, _] = CONSOLE_TAGS;
    let mut part = part.clone();
    for declared in &mut part.providers {
        let stored = find_provider(store, &declared.url).await?;
        let client = stored.and_then(|mut provider| provider.tags.remove(client_tag));
        declared.audiences.get_or_insert_default().extend(client);
    }
    Ok(part)
}

/// Resumes a target that was paused because its variables were missing. A target that a restore
/// paused stays paused.
async fn resume(store: &Store, name: &str) -> Result<()> {
    if find_target(store, name).await?.is_some_and(|it| it.paused_by == Some(Pause::Operator)) {
        targets::resume(store, name).await?;
        tracing::info!("S3: resumed the target {name}, which is declared again");
    }
    from_variables::edit(store.catalog(), |record| _ = record.paused.remove(name)).await
}

async fn withdraw_others(store: &Store, applied: &BTreeSet<Created>) -> Result<(), Problem> {
    let record = from_variables::read(store.catalog()).await?;
    for entry in record.created.difference(applied) {
        if exists(store, entry).await? {
            match entry {
                Created::Provider(url) => {
                    providers::delete(store, providers::name_of(url)?).await?;
                    tracing::warn!(
                        "S3: if {url} returns, set the trust policies that name it again"
                    );
                }
                Created::Role(name) if is_role_of_provider(store, name).await? => continue,
                Created::Role(name) => {
                    match entities::delete(store, IdentityKind::Role, name, Dependents::Refuse)
                        .await
                    {
                        // Keep the role: it admits nobody now, and an operator's Deny on it must
                        // still hold if the variables return.
                        Err(Error::Account(AccountFault::InUse, _)) => continue,
                        result => result?,
                    }
                }
                Created::Target(name) => {
                    match subscriptions::remove_target(store, name, false).await {
                        Err(Error::EventSetting(_)) => {
                            pause(store, name).await?;
                            continue;
                        }
                        result => result?,
                    }
                }
            }
            tracing::warn!(
                "S3: deleted {}, which MinIO's variables no longer declare",
                describe(entry)
            );
        }
        forget(store, entry).await?;
    }
    Ok(())
}

async fn is_role_of_provider(store: &Store, role: &str) -> Result<bool> {
    let [_, role_tag] = CONSOLE_TAGS;
    let providers = registry::all::<Provider>(store, IdentityKind::Provider).await?;
    Ok(providers.iter().any(|(_, provider)| {
        provider.policy_claim.as_ref().is_some_and(|claim| claim.role == role)
            || provider.tags.get(role_tag).is_some_and(|name| name == role)
    }))
}

/// Pauses an undeclared target that is still in use, instead of deleting it. Forgetting a variable
/// for one start must not lose the target's rules and queued events.
async fn pause(store: &Store, name: &str) -> Result<()> {
    if find_target(store, name).await?.is_some_and(|it| it.paused_by.is_none()) {
        from_variables::edit(store.catalog(), |record| _ = record.paused.insert(name.to_owned()))
            .await?;
        targets::pause(store, name, Pause::Operator).await?;
    }
    tracing::warn!(
        "S3: the target {name} is paused, because MinIO's variables no longer declare it: set them again, or run \
         `{}`",
        ShellCommand::new("dulse s3 target remove --force").arg(name)
    );
    Ok(())
}

async fn forget(store: &Store, entry: &Created) -> Result<()> {
    let change = |record: &mut FromVariables| {
        record.created.remove(entry);
        if let Created::Target(name) = entry {
            record.paused.remove(name);
        }
    };
    from_variables::edit(store.catalog(), change).await
}
