//! The steps of an erase: confirm, clean up, vacuum, await the shards, empty the trash, and look again.

use std::time::Duration;

use dulse_shared::{
    id::VolumeId,
    net::routes,
    wire::{
        VolumeVacuum,
        erase::{EmptyTrash, TrashEntry},
    },
};
use tokio::time::Instant;

use super::{
    cleanup::clean_up,
    options::EraseOptions,
    surveys::{Generations, Surveys},
};
use crate::{
    error::ClientError,
    event::{Event, Observer},
    files::client::Client,
};

/// The maximum number of vacuums of one volume. One that was already running keeps recent deletes.
const MAX_VACUUMS: u32 = 3;
/// How long old shards are awaited. The masters retire them within seconds, unless a server is away.
const RETIREMENT_WAIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);
const PURGE_LIMIT: Duration = Duration::from_secs(600);

#[derive(Debug)]
#[non_exhaustive]
pub struct Erased {
    /// The number of entries that were purged from the trash.
    pub purged: usize,
    /// The number of leftover chunks that stay, because their upload may still be in progress, or their
    /// manifest in a volume that is gone.
    pub spared: usize,
    /// What may still hold deleted files. The erase is complete only if this is empty.
    pub remains: Vec<String>,
}

impl Client {
    /// Removes all deleted, overwritten and expired files from the disks. It needs the cluster ports.
    pub async fn erase(&self, options: &EraseOptions) -> Result<Erased, ClientError> {
        let EraseOptions { is_confirmed, observer, .. } = options;
        let before = Surveys::take(self, None).await?;
        if before.has_s3 {
            observer.notify(Event::Notice(
                "a deleted S3 object is erased only once its garbage collection has run",
            ));
        }
        let unconfirmed = to_confirm(&before);
        if !unconfirmed.is_empty() && !is_confirmed {
            return Err(ClientError::Unconfirmed(unconfirmed));
        }
        unconfirmed.iter().for_each(|entry| observer.notify(Event::Notice(entry)));
        let cleanup = clean_up(self, &before, options).await?;

        // The stamps of this survey bound what is vacuumed, so it follows the deletes.
        let first = Surveys::take(self, None).await?;
        let old = first.generations();
        let cleared = vacuum_all(self, &first, &old, observer).await?;
        let purged = empty_trash(self, &cleared, options).await;
        let remains = Surveys::take(self, Some(&first)).await?.remains(&old, &cleared);
        Ok(Erased { purged, spared: cleanup.spared, remains: [remains, cleanup.remains].concat() })
    }
}

fn to_confirm(surveys: &Surveys) -> Vec<String> {
    let mut entries = Vec::new();
    for (server, survey) in &surveys.responses {
        for entry in &survey.trash {
            if surveys.needs_confirmation(entry) && !surveys.is_kept_for_repair(entry) {
                entries.push(format!("{}: {}", server.url, entry.path));
            }
        }
    }
    entries
}

/// Vacuums until no volume has deletes from before the `first` survey, and the `old` shards are retired
/// or in use. Returns the last survey.
async fn vacuum_all(
    client: &Client,
    first: &Surveys,
    old: &Generations,
    observer: &Observer,
) -> Result<Surveys, ClientError> {
    let mut vacuums = 1;
    if !first.to_vacuum().is_empty() {
        vacuum(client, None, observer).await?;
    }
    let mut deadline = Instant::now() + RETIREMENT_WAIT;
    loop {
        let surveys = Surveys::take(client, Some(first)).await?;
        let due = surveys.to_vacuum();
        if !due.is_empty() && vacuums < MAX_VACUUMS {
            vacuums += 1;
            for id in due {
                vacuum(client, Some(id), observer).await?;
            }
            deadline = Instant::now() + RETIREMENT_WAIT;
        } else if surveys.unretired(old).is_empty() || Instant::now() >= deadline {
            return Ok(surveys);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Compacts a volume, or all, whatever their garbage.
async fn vacuum(
    client: &Client,
    volume: Option<VolumeId>,
    observer: &Observer,
) -> Result<(), ClientError> {
    let work = client.start_vacuum(volume, Some(0.0)).await?;
    let done = work
        .wait(|it| {
            observer
                .notify(Event::Vacuumed { done_bytes: it.done_bytes, total_bytes: it.total_bytes })
        })
        .await;
    observer.notify(Event::StepEnded);
    for server in done?.servers {
        for VolumeVacuum { job, last } in server.volumes {
            if let Some(error) = last.and_then(|last| last.error) {
                let place = format!("volume {} on {}", job.volume, server.server);
                observer.notify(Event::Notice(&format!(
                    "{place}: vacuum failed, volume unchanged: {error}"
                )));
            }
        }
    }
    Ok(())
}

/// Returns the number of entries whose purge was requested.
async fn empty_trash(client: &Client, surveys: &Surveys, options: &EraseOptions) -> usize {
    let may_go = |entry: &TrashEntry| {
        !surveys.is_kept_for_repair(entry)
            && (options.is_confirmed || !surveys.needs_confirmation(entry))
    };
    let mut purged = 0;
    for (server, survey) in &surveys.responses {
        let paths =
            Vec::from_iter(survey.trash.iter().filter(|it| may_go(it)).map(|it| it.path.clone()));
        purged += paths.len();
        for paths in paths.chunks(EmptyTrash::MAX_PATHS) {
            let request = EmptyTrash { paths: paths.to_vec() };
            let purge = client.peers().post(
                &server.cluster_url,
                routes::EMPTY_TRASH,
                &request,
                PURGE_LIMIT,
            );
            if let Err(error) = purge.await {
                options.observer.notify(Event::Notice(&format!("cannot empty the trash: {error}")));
            }
        }
    }
    purged
}
