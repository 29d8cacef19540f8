//! Imports one bucket's versions: joins the two listings, and hands their keys to concurrent copies.

use dulse_s3_store::{
    metadata::{buckets, object_lock},
    remote::{listing::Listed, request::Request},
};
use futures_util::{StreamExt, stream};
use http::{Method, StatusCode};
use tokio::sync::mpsc;

use super::{
    failure::{Failure, Outcome},
    histories::{LocalKeys, SourceKeys},
    job::Job,
    key::{self, Pair},
    removal::Removals,
};

/// One page, so that copying goes on while the next is fetched. A key waits for as many free places as it has versions.
const QUEUED_VERSIONS: usize = 1_000;

pub(super) async fn import(job: &Job<'_>) -> Outcome<()> {
    let (queue, mut queued) = mpsc::channel(QUEUED_VERSIONS);
    let copy = async {
        let mut outcomes = stream::poll_fn(|context| queued.poll_recv(context))
            .map(|pair| key::import(job, pair))
            .buffer_unordered(usize::from(job.options.concurrency.max(1)));
        let mut removals = Removals::default();
        while let Some(outcome) = outcomes.next().await {
            removals.add(outcome?);
        }
        Ok(removals)
    };
    let ((), removals) = tokio::try_join!(join(job, queue), copy)?;
    removals.apply(job).await
}

async fn join(job: &Job<'_>, queue: mpsc::Sender<Pair>) -> Outcome<()> {
    let (mut source, mut local) = (SourceKeys::new(job), LocalKeys::new(job));
    let (mut greatest, mut has_permissions) = (String::new(), false);
    while let Some((key, listed)) = source.next().await? {
        if let Some(version) = listed.iter().find(|it| !has_permissions && !it.is_marker) {
            job.retry(async |_| check_permissions(job, version).await).await?;
            has_permissions = true;
        }
        // The walk has passed a key that the source lists out of order.
        let mut found = (key > greatest).then(Vec::new);
        greatest = greatest.max(key.clone());
        while let Some((local_key, versions)) = local.next_up_to(Some(&key)).await? {
            match local_key == key {
                true => found = Some(versions),
                false => enqueue(&queue, Pair::unlisted(local_key, versions)).await,
            }
        }
        enqueue(&queue, Pair { key, listed, local: found }).await;
    }
    while let Some((key, versions)) = local.next_up_to(None).await? {
        enqueue(&queue, Pair::unlisted(key, versions)).await;
    }
    Ok(())
}

async fn enqueue(queue: &mpsc::Sender<Pair>, pair: Pair) {
    // The receiver outlives the join.
    let room = queue.reserve_many(pair.listed.len().clamp(1, QUEUED_VERSIONS)).await;
    if let Some(permit) = room.ok().and_then(|mut permits| permits.next()) {
        permit.send(pair);
    }
}

/// A GET silently omits the tags and locks that its caller may not read.
async fn check_permissions(job: &Job<'_>, version: &Listed) -> Outcome<()> {
    let has_locks = object_lock::is_enabled(&buckets::find(job.store(), job.bucket).await?);
    let names: &[&str] =
        if has_locks { &["tagging", "retention", "legal-hold"] } else { &["tagging"] };
    for name in names {
        let request =
            Request::object(Method::GET, job.path(&version.key), Some(&version.version_id));
        if let Err(error) = job.source.send(request.query(name, "")).await
            && error.status() == Some(StatusCode::FORBIDDEN)
        {
            return Err(Failure::Refused(format!(
                "the source's access key may not read the {name} of objects: {error}"
            )));
        }
    }
    Ok(())
}
