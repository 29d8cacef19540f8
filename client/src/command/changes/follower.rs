//! Prints the changes of all volumes as JSON lines, each at least once.
//!
//! A cursor is saved only after its lines were written. A volume is saved before its first line, and each
//! listing begins with a `reset`, so that whatever an interrupted run printed is superseded.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Write},
    os::{fd::AsFd, unix::fs::FileExt},
    path::PathBuf,
    time::Duration,
};

use dulse_shared::id::VolumeId;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    cursor_file::{CursorFile, Cursors},
    feed::{Feed, FeedError, ListedVolume},
};
use crate::client::Client;

/// Bounds what a restart repeats, and how long a backlog delays the changes of idle volumes.
const PAGES_PER_ROUND: usize = 20;
/// With `once`, a volume that makes no progress for this long is an error. A failover takes less.
const PATIENCE: Duration = Duration::from_secs(30);

/// What [`changes`] follows, and for how long.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ChangesRequest {
    /// The token of the volume servers' `--changes-token-file`.
    pub token: String,
    /// Without one, every run begins with a listing.
    pub cursor_file: Option<PathBuf>,
    /// The pause between two polls of all volumes.
    pub interval: Duration,
    /// Whether to return once each volume has been read to its end.
    pub once: bool,
}

/// Prints the uploads and deletes of files that are stored by fid.
pub async fn changes(client: &Client, request: &ChangesRequest) -> io::Result<()> {
    let about_file = |error| io::Error::other(format!("cannot use the cursor file: {error}"));
    let file =
        request.cursor_file.as_deref().map(CursorFile::open).transpose().map_err(about_file)?;
    let mut follower = Follower {
        feed: Feed::new(client, &request.token),
        cursors: file.as_ref().map(|file| file.saved.clone()).unwrap_or_default(),
        file,
        output: open_output()?,
        finished: BTreeSet::new(),
    };
    let (mut progress_at, mut reported) = (Instant::now(), None);
    loop {
        let round = follower.round().await;
        follower.save()?;
        let Round { has_backlog, failure } = round?;
        if has_backlog {
            progress_at = Instant::now();
        }
        match &failure {
            None if request.once && !has_backlog => return Ok(()),
            Some(failure) if request.once && progress_at.elapsed() >= PATIENCE => {
                return Err(io::Error::other(failure.clone()));
            }
            Some(failure) if reported.as_ref() != Some(failure) => eprintln!("waiting: {failure}"),
            _ => {}
        }
        reported = failure;
        if !request.once {
            follower.finished.clear();
        }
        if !has_backlog {
            sleep(request.interval).await;
        }
    }
}

/// A crash or a full disk can leave half a line in a file, which must not corrupt the next.
fn open_output() -> io::Result<File> {
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let metadata = output.metadata()?;
    if metadata.is_file() && metadata.len() > 0 {
        let mut last = [0];
        // The descriptor itself is write-only.
        let read = File::open("/dev/stdout")
            .and_then(|file| file.read_exact_at(&mut last, metadata.len() - 1));
        if read.is_err() || last != *b"\n" {
            output.write_all(b"\n")?;
        }
    }
    Ok(output)
}

struct Follower<'a> {
    feed: Feed<'a>,
    cursors: Cursors,
    file: Option<CursorFile>,
    output: File,
    /// The volumes that were read to their end.
    finished: BTreeSet<VolumeId>,
}

#[derive(Default)]
struct Round {
    has_backlog: bool,
    /// Why a volume could not be read. The others go on.
    failure: Option<String>,
}

impl Round {
    fn note(&mut self, error: FeedError) -> io::Result<()> {
        match error {
            FeedError::Refused(message) => return Err(io::Error::other(message)),
            FeedError::Missed(message) | FeedError::Unavailable(message) => {
                self.failure = Some(message)
            }
        }
        Ok(())
    }
}

impl Follower<'_> {
    async fn round(&mut self) -> io::Result<Round> {
        let mut round = Round::default();
        let volumes = match self.feed.volumes().await {
            Ok(volumes) => volumes,
            Err(error) => return round.note(error).map(|()| round),
        };
        self.track(&volumes.iter().map(|volume| volume.id).collect())?;
        for volume in &volumes {
            if !self.finished.contains(&volume.id) {
                self.follow(volume, &mut round).await?;
            }
        }
        Ok(round)
    }

    /// Drops the deleted volumes, and saves the new ones.
    fn track(&mut self, listed: &BTreeSet<VolumeId>) -> io::Result<()> {
        let deleted: Vec<VolumeId> =
            self.cursors.keys().copied().filter(|id| !listed.contains(id)).collect();
        for id in deleted {
            self.restart(id)?;
            self.print([reset(id, "deleted")])?;
            self.cursors.remove(&id);
        }
        for id in listed {
            self.cursors.entry(*id).or_default();
        }
        self.save()
    }

    /// Precedes a `reset`. Another replica might still accept the old cursor, which would skip the listing.
    fn restart(&mut self, id: VolumeId) -> io::Result<()> {
        self.cursors.insert(id, String::new());
        self.save()
    }

    async fn follow(&mut self, volume: &ListedVolume, round: &mut Round) -> io::Result<()> {
        let (id, mut reason) = (volume.id, "start".to_owned());
        for _ in 0..PAGES_PER_ROUND {
            let cursor = self.cursors.get(&id).cloned().unwrap_or_default();
            let page = match self.feed.page(id, &cursor).await {
                Ok(page) => page,
                Err(FeedError::Missed(why)) => {
                    eprintln!(
                        "warning: changes of volume {id} were missed ({why}): listing its files again"
                    );
                    reason = why;
                    self.restart(id)?;
                    continue;
                }
                Err(error) => return round.note(error),
            };
            let lines = page.changes.into_iter().map(|mut change| {
                change.insert("volume".to_owned(), json!(id));
                change.insert("collection".to_owned(), json!(volume.collection));
                Value::Object(change)
            });
            self.print(cursor.is_empty().then(|| reset(id, &reason)).into_iter().chain(lines))?;
            let has_advanced = page.cursor != cursor;
            self.cursors.insert(id, page.cursor);
            if !page.more {
                self.finished.insert(id);
                return Ok(());
            }
            if !has_advanced {
                return round.note(FeedError::Unavailable(format!("volume {id} is failing over")));
            }
        }
        round.has_backlog = true;
        Ok(())
    }

    fn print(&mut self, lines: impl IntoIterator<Item = Value>) -> io::Result<()> {
        lines.into_iter().try_for_each(|line| self.output.write_all(format!("{line}\n").as_bytes()))
    }

    fn save(&mut self) -> io::Result<()> {
        let Some(file) = self.file.as_mut().filter(|file| file.saved != self.cursors) else {
            return Ok(());
        };
        if self.output.metadata()?.is_file() {
            self.output.sync_data()?;
        }
        file.save(&self.cursors)
            .map_err(|error| io::Error::other(format!("cannot write the cursor file: {error}")))
    }
}

fn reset(volume: VolumeId, reason: &str) -> Value {
    json!({ "op": "reset", "volume": volume, "reason": reason })
}
