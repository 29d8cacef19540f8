//! Imports one bucket's versions: merges the source's listing with the catalog's, and copies the
//! keys concurrently.

use futures_util::{StreamExt, stream};
use tokio::sync::mpsc;

use super::{
    failure::{ImportFailure, ImportResult},
    histories::LocalKeys,
    job::Job,
    key::{self, KeyHistories},
    removal::Removals,
    source::SourceKeys,
};

/// The capacity of the queue between listing and copying: one page, so that copying continues while
/// the next is fetched. A key waits for as many free slots as it has versions.
const QUEUED_VERSIONS: usize = 1_000;

pub(super) async fn import(job: &Job<'_>) -> ImportResult<()> {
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
    job.report_changed_etags();
    removals.apply(job).await
}

async fn join(job: &Job<'_>, queue: mpsc::Sender<KeyHistories>) -> ImportResult<()> {
    let mut source = SourceKeys::new(job);
    let mut local = LocalKeys::new(job);
    let mut greatest = String::new();
    let mut has_work = false;
    while let Some((key, history)) = source.next().await? {
        has_work |= !job.options.overwrites || history.current().is_some();
        // If the source lists a key out of order, the catalog scan has already passed it, so its
        // local versions are unknown.
        let mut found = (key > greatest).then(Vec::new);
        greatest = greatest.max(key.clone());
        while let Some((local_key, versions)) = local.next_up_to(Some(&key)).await? {
            if local_key == key {
                found = Some(versions);
            } else {
                enqueue(&queue, KeyHistories::unlisted(local_key, versions)).await
            }
        }
        enqueue(&queue, KeyHistories { key, history, local: found }).await;
    }
    if let Some(prefix) = job.options.prefix.as_ref().filter(|_| !has_work) {
        return Err(ImportFailure::Refused(format!(
            "the source has no object with the prefix {prefix:?}: check it, or use an older backup"
        )));
    }
    while let Some((key, versions)) = local.next_up_to(None).await? {
        enqueue(&queue, KeyHistories::unlisted(key, versions)).await;
    }
    Ok(())
}

async fn enqueue(queue: &mpsc::Sender<KeyHistories>, pair: KeyHistories) {
    // The receiver outlives the join.
    let room = queue.reserve_many(pair.history.listed.len().clamp(1, QUEUED_VERSIONS)).await;
    if let Some(permit) = room.ok().and_then(|mut permits| permits.next()) {
        permit.send(pair);
    }
}
