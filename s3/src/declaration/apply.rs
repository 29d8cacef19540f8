//! Checks a declaration as a whole, then applies its users and buckets in turn.

use std::collections::BTreeSet;

use dulse_catalog::Problem;
use dulse_shared::wire::Code;

use super::{bucket, declared::Declaration, user};
use crate::{
    auth::identities::Identities,
    metadata::{access_keys, level::require_access_control, store::Store},
};

/// Calls `report` with one line for each user and bucket.
pub(crate) async fn apply(
    store: &Store,
    declaration: &Declaration,
    is_dry_run: bool,
    report: &mut (dyn FnMut(String) + Send),
) -> Result<(), Problem> {
    let Declaration { buckets, users, root_key } = declaration;
    refuse_duplicates(declaration)?;
    require_access_control(store.catalog()).await?;
    let identities = Identities::new(root_key.clone());
    let (mut user_plans, mut bucket_plans) = (Vec::new(), Vec::new());
    for declared in users {
        user_plans.push(user::plan(store, declared).await.map_err(about("user", &declared.name))?);
    }
    for declared in buckets {
        let plan = bucket::plan(store, &identities, users, declared).await;
        bucket_plans.push(plan.map_err(about("bucket", &declared.name))?);
    }
    if !is_dry_run {
        // A gateway creates the administrator's key only while there is no key at all.
        access_keys::ensure_first(store.catalog(), &store.keyring).await?;
    }
    for (declared, (changes, notes)) in users.iter().zip(user_plans) {
        if !is_dry_run && !changes.is_empty() {
            user::apply(store, declared).await.map_err(about("user", &declared.name))?;
        }
        report(summary("user", &declared.name, &changes, &notes));
    }
    for (declared, (changes, notes)) in buckets.iter().zip(bucket_plans) {
        if !is_dry_run && !changes.is_empty() {
            let applied = bucket::apply(store, &identities, declared).await;
            applied.map_err(about("bucket", &declared.name))?;
        }
        report(summary("bucket", &declared.name, &changes, &notes));
    }
    Ok(())
}

/// Users and access keys share one namespace, except that a key may have the name of its own user.
fn refuse_duplicates(
    Declaration { buckets, users, root_key }: &Declaration,
) -> Result<(), Problem> {
    let mut identities: Vec<&String> = root_key.iter().map(|key| &key.access_key).collect();
    for user in users {
        identities.push(&user.name);
        identities
            .extend(user.key.iter().map(|key| &key.access_key).filter(|it| **it != user.name));
    }
    let buckets = buckets.iter().map(|bucket| &bucket.name).collect();
    for (kind, names) in [("user or access key", identities), ("bucket", buckets)] {
        let mut seen = BTreeSet::new();
        if let Some(name) = names.into_iter().find(|name| !seen.insert(*name)) {
            return Err(Problem::new(
                Code::BadRequest,
                format!("the {kind} {name:?} is used twice"),
            ));
        }
    }
    Ok(())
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
