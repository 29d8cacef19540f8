//! Subscribing buckets to targets, and removing a target.
//!
//! No rule outlives its target, so a later target of the same name inherits no bucket's events.

use super::{
    entry::Entry,
    kind::Dialect,
    queue,
    rules::{self, Rule},
    targets::{self, Target},
};
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        codec::Stored,
        keys::{self, Table},
        recovery::restore,
        replication::configuration,
        rows::Bucket,
        store::Store,
    },
};

/// Replaces a bucket's notification rules. A new rule's target must admit the bucket's owner,
/// unless the caller is an administrator. Unchanged rules are always accepted.
pub async fn configure(
    store: &Store,
    name: &str,
    rules: &[Rule],
    is_administrator: bool,
) -> Result<()> {
    rules::validate(rules).map_err(Error::EventSetting)?;

    let mut txn = store.begin();
    loop {
        let bucket = txn.get::<Bucket>(keys::bucket(name)).await?.ok_or(Error::NoSuchBucket)?.value;
        for rule in rules {
            if bucket.notifications.contains(rule) {
                continue;
            }
            targets::check_name(&rule.queue)?;
            let target = txn.get::<Target>(Table::Targets.key(&rule.queue)).await?;
            let target = target.filter(|it| is_administrator || admits(&it.value, &bucket));
            let Stored { key, value, .. } = target.ok_or_else(|| unavailable(rule))?;
            check_kind(rule, &value)?;
            txn.writes.put(key, &Target { subscribed: store.random(), ..value })?;
        }
        txn.writes.put(keys::bucket(name), &Bucket { notifications: rules.to_vec(), ..bucket })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

fn admits(target: &Target, bucket: &Bucket) -> bool {
    let is_successor = target.bindings.is_successor(&bucket.owner, bucket.owner_generation);
    target.settings.users.iter().any(|user| user == "*" || (*user == bucket.owner && !is_successor))
}

fn unavailable(rule: &Rule) -> Error {
    Error::EventSetting(format!(
        "the target {} does not exist, or is not for this bucket's owner: an operator defines \
         targets with `dulse s3 target add`",
        rule.queue
    ))
}

fn check_kind(rule: &Rule, target: &Target) -> Result<()> {
    let name = &rule.queue;
    let kind = target.settings.endpoint.kind();
    if target.link.is_some() {
        let message = format!("the target {name} replicates a bucket, and takes no events");
        return Err(Error::EventSetting(message));
    }
    if rule.dialect == Dialect::Minio && rule.arn.rsplit(':').next() != Some(kind) {
        let message = format!("the ARN of target {name} is arn:minio:sqs::{name}:{kind}");
        return Err(Error::EventSetting(message));
    }
    Ok(())
}

/// Removes a target. If it still has rules or queued events, they are deleted if `is_forced`, and
/// otherwise the removal fails.
pub async fn remove_target(store: &Store, name: &str, is_forced: bool) -> Result<()> {
    let in_use = |cause: &str| {
        Error::EventSetting(format!(
            "the target {name} {cause}: pass --force to delete its rules and events too"
        ))
    };
    let mut txn = store.begin();
    loop {
        restore::require_finished(&mut txn).await?;
        let target = targets::find(&mut txn, name).await?;
        let mut walk = store.walk(Table::Buckets.prefix());
        while let Some(Stored { key, value, .. }) = walk.next::<Bucket>().await? {
            let bucket = keys::name_of(&key);
            if value.notifications.iter().any(|rule| rule.queue == name) {
                if !is_forced {
                    return Err(in_use(&format!("gets the events of bucket {bucket}")));
                }
                unsubscribe(store, bucket, name).await?;
            }
        }
        if let Some(source) = target.value.settings.endpoint.s3().map(|it| &it.source_bucket)
            && configuration::find(store, source, name).await?.is_some()
        {
            if !is_forced {
                return Err(in_use(&format!("replicates bucket {source}")));
            }
            unsubscribe(store, source, name).await?;
        }
        if is_forced {
            queue::discard(store, name).await?;
        }
        if !txn.first::<Entry>(keys::events(name), 1).await?.is_empty() {
            return Err(in_use("has events that are not delivered yet"));
        }
        txn.writes.delete(target.key);
        txn.writes.delete(keys::event_counts(name));
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Removes all of a bucket's rules for a queue. Afterwards no commit in the bucket adds to that
/// queue.
pub(super) async fn unsubscribe(store: &Store, bucket: &str, queue: &str) -> Result<()> {
    let change = |bucket: &mut Bucket| {
        bucket.notifications.retain(|rule| rule.queue != queue);
        bucket.replication.take_if(|replication| replication.target == queue);
        bucket.listeners.retain(|rule| rule.queue != queue);
        Ok(())
    };
    match buckets::edit_in(store.begin(), bucket, change).await {
        Err(Error::NoSuchBucket) => Ok(()),
        result => result,
    }
}
