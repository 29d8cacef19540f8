//! Repairs a volume's corrupt needles from other replicas, and with them its bad sectors.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use dulse_shared::backoff::doubled;
use dulse_shared::{
    id::{NeedleKey, VolumeId},
    wire::Neighbour,
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

use super::{
    disposal::member_log,
    intact_records::fetch_record,
    send::Replicator,
    unreadable::{FailedRead, watch},
};
use crate::{
    engine::{
        log::{BadRecord, RecordBytes, bad_record, locate_copy, repair_record},
        salvage::{Landmarks, Successor, shared_end_after, successor_of},
        scrub::scrub_neighbours,
        volume::{Located, Volume, needs_repair},
        wear::{repair_sectors, repair_unwritable_index},
    },
    format::record_len,
    io::blocking::on_blocking_pool,
};

/// The number of attempts to repair a volume's needles, with exponential backoff. Retries are
/// needed because a server that has just started does not know the other replicas yet.
const ATTEMPTS: u32 = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// The number of suspect needles that are verified at once. Each may wait minutes for a search of
/// bad sectors, and must leave the blocking pool to the reads of clients.
const MAX_EXAMINED: usize = 8;
/// How long a client's write waits for a member's copy of the record that it replaces. That is enough
/// for the largest needle at the default repair rate.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Repairs {
    /// The volumes whose repair is running, each with the signal that new damage was found.
    running: Mutex<HashMap<VolumeId, Arc<Notify>>>,
    examining: Semaphore,
}

impl Default for Repairs {
    fn default() -> Self {
        Self { running: Mutex::default(), examining: Semaphore::new(MAX_EXAMINED) }
    }
}

impl Repairs {
    /// Begins a volume's repair, and returns its signal. `None` if it is running already, in which
    /// case `is_news` makes it start over.
    fn begin(&self, id: VolumeId, is_news: bool) -> Option<Arc<Notify>> {
        let mut running = self.running.lock();
        let Some(news) = running.get(&id) else {
            return Some(running.entry(id).or_default().clone());
        };
        if is_news {
            news.notify_one();
        }
        None
    }

    /// Ends a volume's repair, unless there is news. Returns whether it did.
    fn end(&self, id: VolumeId, news: &Notify) -> bool {
        let mut running = self.running.lock();
        let has_news = futures_util::FutureExt::now_or_never(news.notified()).is_some();
        !has_news && running.remove(&id).is_some()
    }
}

/// Repairs all known corrupt needles and bad sectors of a volume, and `suspect` if it proves
/// corrupt.
pub(super) async fn repair_needles(
    replicator: Replicator,
    id: VolumeId,
    suspect: Option<NeedleKey>,
) {
    let mut is_news = suspect.is_none();
    if let (Some(volume), Some(key)) = (replicator.store.volume(id), suspect) {
        let _permit = replicator.repairing.examining.acquire().await;
        is_news = on_blocking_pool(move || Ok(examine(&volume, key))).await.unwrap_or(false);
    }
    if suspect.is_some() {
        replicator.store.shared().outbox.release_suspect();
    }
    let Some(news) = replicator.repairing.begin(id, is_news) else { return };
    loop {
        tokio::select! {
            () = repair_with_retries(&replicator, id, &news) => {}
            () = replicator.tasks.stopped() => return,
        }
        if replicator.repairing.end(id, &news) {
            return;
        }
    }
}

/// Verifies a suspect needle, and its neighbours if it is corrupt. Returns whether that is news.
pub(super) fn examine(volume: &Volume, key: NeedleKey) -> bool {
    let was_known =
        volume.locate(key).is_some_and(|it| volume.scrubbed().has_bad_needle_at(it.place()));
    let is_news = bad_record(volume, key).is_some() && !was_known;
    if is_news {
        scrub_neighbours(volume, key);
    }
    is_news
}

async fn repair_with_retries(replicator: &Replicator, id: VolumeId, news: &Notify) {
    let mut failures = 0;
    loop {
        let Some(volume) = replicator.store.volume(id) else { return };
        if let Some(read) = FailedRead::of_needle(&volume) {
            watch(replicator, id, read);
        }
        let repaired = repair_once(replicator, &volume).await;
        volume.scrubbed().note_repair_attempt();
        if let Err(error) = &repaired {
            tracing::warn!(volume = %id, "cannot repair the volume's files: {error}");
        }
        failures += 1;
        if (repaired.is_ok() && !needs_repair(&volume)) || failures == ATTEMPTS {
            return;
        }
        // The volume's open files would hold their space after a move to the trash.
        drop(volume);
        sleep(FIRST_PAUSE).await;
        tokio::select! {
            () = sleep(doubled(FIRST_PAUSE, failures - 1, Duration::MAX) - FIRST_PAUSE) => {}
            () = news.notified() => failures = 0,
        }
    }
}

async fn repair_once(replicator: &Replicator, volume: &Arc<Volume>) -> io::Result<()> {
    let here = volume.clone();
    // This also marks every live record on a bad sector, so that all of them are fetched.
    let prepared =
        on_blocking_pool(move || repair_unwritable_index(&here).and(repair_sectors(&here))).await;
    for key in volume.scrubbed().bad_keys() {
        repair_needle(replicator, volume, key).await?;
    }
    let here = volume.clone();
    let finished = on_blocking_pool(move || {
        let had_bad_sectors = here.published().has_bad_sectors();
        let repaired = repair_sectors(&here);
        if had_bad_sectors {
            here.scrub_needles(&here.scrubbed().bad_keys(), &|_| true);
        }
        repaired
    });
    finished.await.and(prepared)
}

/// Tries to repair a needle from every present and former replica, because an old one may still
/// have what the present ones lost.
async fn repair_needle(
    replicator: &Replicator,
    volume: &Arc<Volume>,
    key: NeedleKey,
) -> io::Result<()> {
    let others = replicator.store.neighbours().all();
    if others.is_empty() {
        return Ok(());
    }
    let here = volume.clone();
    let described = on_blocking_pool(move || {
        let Some(bad) = bad_record(&here, key) else { return Ok(None) };
        Ok(Some((bad, if bad.ts.is_none() { successor_of(&here, key) } else { None })))
    });
    let Some((bad, successor)) = described.await? else { return Ok(()) };
    for other in others {
        let repaired = async {
            let record = Arc::new(fetch_from(replicator, &other, volume, bad, successor).await?);
            let here = volume.clone();
            let copy = record.clone();
            let written = on_blocking_pool(move || repair_record(&here, &bad, &copy)).await;
            if let Err(error) = &written
                && error.raw_os_error().is_some()
            {
                tracing::warn!(volume = %volume.id(), %key, "cannot overwrite a corrupt needle: {error}");
                watch(replicator, volume.id(), FailedRead::Repair(bad, record));
            }
            written
        };
        let from = &other.url;
        match repaired.await {
            Ok(true) => {
                tracing::info!(volume = %volume.id(), %key, "repaired a corrupt needle from the replica on {from}");
                return Ok(());
            }
            // The copy waits for the other records on its bad sector.
            Ok(false) => return Ok(()),
            Err(error) => {
                tracing::debug!(volume = %volume.id(), %key, "cannot repair the needle from {from}: {error}");
            }
        }
    }
    Ok(())
}

/// Fetches a member's intact copy of the live record of `key`, and repairs the local one with it if
/// its sector allows that. `None` only if every member has responded that it has none.
pub(crate) async fn copy_from_members(
    replicator: &Replicator,
    volume: &Arc<Volume>,
    key: NeedleKey,
) -> io::Result<Option<Located>> {
    let Some(local) = volume.locate(key) else { return Ok(None) };
    let len = record_len(local.body_len(), volume.version());
    let bad = BadRecord { key, len, ts: None, epoch: volume.config().epoch };
    let (others, count) = replicator.store.neighbours().others(volume);
    let mut failure = (others.len() < count).then(|| io::Error::other("its address is not known"));
    for other in others {
        let fetch =
            fetch_record(replicator, &other, volume.id(), volume.dir(), &bad, Landmarks::default());
        match timeout(COPY_TIMEOUT, fetch).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(record) => {
                let volume = volume.clone();
                let repair = move || {
                    repair_in_place(&volume, &bad, &local, &record);
                    Ok(Some(locate_copy(local, &record)))
                };
                return on_blocking_pool(repair).await;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => failure = Some(error),
        }
    }
    failure.map_or(Ok(None), Err)
}

/// Repairs the record at `local`, unless a write has replaced it since its copy was requested.
fn repair_in_place(volume: &Volume, bad: &BadRecord, local: &Located, copy: &RecordBytes) {
    let key = bad.key;
    if bad_record(volume, key).is_some()
        && volume.locate(key).is_some_and(|now| now.place() == local.place())
        && let Err(error) = repair_record(volume, bad, copy)
    {
        tracing::warn!(volume = %volume.id(), %key, "cannot repair the needle: {error}");
    }
    // The repair of a bad sector needs the other records on it.
    volume.ask_to_mend(None);
}

/// Fetches an intact copy of `bad`. A former member may have left before the record's successor was
/// written, so it is asked again with the end of the log that it shares.
async fn fetch_from(
    replicator: &Replicator,
    other: &Neighbour,
    volume: &Arc<Volume>,
    bad: BadRecord,
    successor: Option<Successor>,
) -> io::Result<RecordBytes> {
    let fetch = async |shared_end| {
        let landmarks = Landmarks { successor, shared_end };
        fetch_record(replicator, other, volume.id(), volume.dir(), &bad, landmarks).await
    };
    let error = match fetch(None).await {
        Err(error) if bad.ts.is_none() && error.kind() == io::ErrorKind::WouldBlock => error,
        fetched => return fetched,
    };
    let log = member_log(replicator, &other.cluster_url, volume.id()).await?;
    let here = volume.clone();
    let shared_end = on_blocking_pool(move || Ok(shared_end_after(&here, bad.key, &log))).await?;
    if shared_end.is_none() { Err(error) } else { fetch(shared_end).await }
}
