//! Prints the changes of all volumes as JSON lines, each at least once.
//!
//! A cursor is saved only after its lines were written. A new volume enters the cursor file before
//! its first line is printed, and each full listing begins with a `reset` line, which supersedes
//! whatever an interrupted run printed.
//!
//! Volumes are read concurrently, each one page at a time. A polling round does not wait for a
//! request that hangs: a later round handles its response.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs::File,
    io::{self, Write},
    os::unix::fs::FileExt,
    path::PathBuf,
    time::Duration,
};

use dulse_client::files::client::Client;
use dulse_shared::{eprintln, id::VolumeId, platform, terminal::escaped};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{
    cursor_file::{CursorFile, Cursors},
    feed::{Feed, FeedError, ListedVolume, Page},
};
use crate::output::say;

/// The maximum number of pages to read from one volume in a polling round. This bounds what a
/// restart repeats, and how long one volume's backlog delays the changes of the others.
const PAGES_PER_ROUND: usize = 20;
/// How long a volume may fail without progress before a run with `once` gives up. A failover takes
/// less time.
const PATIENCE: Duration = Duration::from_secs(30);
const CONCURRENT_REQUESTS: usize = 16;
/// The maximum number of open requests, including those that hang.
const MAX_REQUESTS: usize = 256;
/// How long to wait for any response before treating all open requests as hanging.
const SILENCE_LIMIT: Duration = Duration::from_secs(1);

/// The arguments of [`changes`].
pub(super) struct ChangesRequest {
    /// The token that the volume servers read from their `--changes-token-file`.
    pub(super) token: String,
    /// The file that keeps the cursors between runs. Without one, every run begins by listing all
    /// files.
    pub(super) cursor_file: Option<PathBuf>,
    /// The pause between two polls of all volumes.
    pub(super) interval: Duration,
    /// Whether to return once each volume has been read to its end.
    pub(super) once: bool,
}

/// Follows the change feeds of all volumes, and prints the uploads and deletes of files that are
/// stored by fid.
pub(super) async fn changes(client: &Client, request: &ChangesRequest) -> io::Result<()> {
    let about_file = |error| io::Error::other(format!("cannot use the cursor file: {error}"));
    let file =
        request.cursor_file.as_deref().map(CursorFile::open).transpose().map_err(about_file)?;
    let feed = Feed::new(client, &request.token);
    let mut follower = Follower {
        feed: &feed,
        cursors: file.as_ref().map(|file| file.saved.clone()).unwrap_or_default(),
        file,
        output: open_output()?,
        finished: BTreeSet::new(),
        requests: FuturesUnordered::new(),
        requested: BTreeSet::new(),
        reasons: BTreeMap::new(),
    };
    let mut progress_at = Instant::now();
    let mut reported = None;
    let mut pause = Duration::ZERO;
    loop {
        let round = follower.round(pause).await;
        follower.save()?;
        let Round { has_backlog, failure, .. } = round?;
        if has_backlog {
            progress_at = Instant::now();
        }
        match &failure {
            None if request.once && !has_backlog && follower.requests.is_empty() => return Ok(()),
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
        pause = if has_backlog { Duration::ZERO } else { request.interval };
    }
}

/// Opens stdout, and ends its last line if it is a file that lacks the final newline. A crash or a
/// full disk can leave half a line, which must not corrupt the next one.
fn open_output() -> io::Result<File> {
    let mut output = say::stdout_file()?;
    let metadata = output.metadata()?;
    if metadata.is_file() && metadata.len() > 0 {
        let mut last = [0];
        // Reopen the file by its path, because stdout's descriptor is write-only.
        let read = platform::path_of(&output)
            .and_then(File::open)
            .and_then(|file| file.read_exact_at(&mut last, metadata.len() - 1));
        if read.is_err() || last != *b"\n" {
            output.write_all(b"\n")?;
        }
    }
    Ok(output)
}

struct Follower<'a> {
    feed: &'a Feed<'a>,
    cursors: Cursors,
    file: Option<CursorFile>,
    output: File,
    /// The volumes that were read to their end.
    finished: BTreeSet<VolumeId>,
    requests: FuturesUnordered<BoxFuture<'a, Response>>,
    /// The volumes that have a request in flight.
    requested: BTreeSet<VolumeId>,
    /// For each volume whose files must be listed again, the reason to print in its `reset` line.
    reasons: BTreeMap<VolumeId, String>,
}

struct VolumeRead {
    volume: ListedVolume,
    /// The number of pages read from the volume in the current round.
    pages: usize,
}

struct Response {
    reading: VolumeRead,
    cursor: String,
    page: Result<Page, FeedError>,
}

#[derive(Default)]
struct Round {
    waiting: VecDeque<VolumeRead>,
    has_backlog: bool,
    /// Why a volume could not be read in this round. Other volumes are still read.
    failure: Option<String>,
}

impl Round {
    fn note(&mut self, error: FeedError) -> io::Result<()> {
        match error {
            FeedError::Refused(message) => return Err(io::Error::other(message)),
            FeedError::Missed(message) | FeedError::Unavailable(message) => {
                // Keep the greatest message, so that the same failures in another order are not
                // reported as new.
                self.failure = self.failure.take().max(Some(message));
            }
        }
        Ok(())
    }
}

impl Follower<'_> {
    /// Runs one polling round over all volumes, starting after `pause`.
    async fn round(&mut self, pause: Duration) -> io::Result<Round> {
        let mut round = Round::default();
        let start = Instant::now() + pause;
        while let Ok(Some(response)) = timeout_at(start, self.requests.next()).await {
            self.receive(response, &mut round)?;
        }
        sleep_until(start).await;
        let volumes = match self.feed.volumes().await {
            Ok(volumes) => volumes,
            Err(error) => return round.note(error).map(|()| round),
        };
        self.track(&volumes.iter().map(|volume| volume.id).collect())?;
        let is_due = |id| !self.finished.contains(&id) && !self.requested.contains(&id);
        let due = volumes.into_iter().filter(|volume| is_due(volume.id));
        round.waiting = due.map(|volume| VolumeRead { volume, pages: 0 }).collect();
        self.read_all(&mut round).await?;
        Ok(round)
    }

    async fn read_all(&mut self, round: &mut Round) -> io::Result<()> {
        let mut awaited = BTreeSet::new();
        loop {
            while awaited.len() < CONCURRENT_REQUESTS
                && self.requests.len() < MAX_REQUESTS
                && let Some(reading) = round.waiting.pop_front()
            {
                awaited.insert(reading.volume.id);
                self.request(reading);
            }
            if awaited.is_empty() && round.waiting.is_empty() {
                return Ok(());
            }
            match timeout(SILENCE_LIMIT, self.requests.next()).await {
                Ok(Some(response)) => {
                    awaited.remove(&response.reading.volume.id);
                    self.receive(response, round)?;
                }
                _ => awaited.clear(),
            }
        }
    }

    fn request(&mut self, reading: VolumeRead) {
        let feed = self.feed;
        let id = reading.volume.id;
        let Some(cursor) = self.cursors.get(&id).cloned() else { return };
        self.requested.insert(id);
        let response =
            async move { Response { page: feed.page(id, &cursor).await, reading, cursor } };
        self.requests.push(response.boxed());
    }

    /// Updates and saves the cursors to match the `listed` volumes: adds new volumes, and drops
    /// deleted ones with a `reset` line.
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

    /// Clears and saves a volume's cursor. Call this before printing a `reset`: another replica
    /// might still accept the old cursor, which would skip the full listing.
    fn restart(&mut self, id: VolumeId) -> io::Result<()> {
        self.cursors.insert(id, String::new());
        self.save()
    }

    fn receive(&mut self, response: Response, round: &mut Round) -> io::Result<()> {
        let Response { reading: VolumeRead { volume, pages }, cursor, page } = response;
        let id = volume.id;
        self.requested.remove(&id);
        // The volume was deleted meanwhile.
        if self.cursors.get(&id) != Some(&cursor) {
            return Ok(());
        }
        match page {
            Ok(page) => {
                let is_last = !page.more;
                let has_advanced = page.cursor != cursor;
                self.print_page(&volume, page, cursor.is_empty())?;
                if is_last {
                    self.finished.insert(id);
                    return Ok(());
                }
                if !has_advanced {
                    let message = format!("volume {id} is failing over");
                    return round.note(FeedError::Unavailable(message));
                }
            }
            Err(FeedError::Missed(why)) => {
                eprintln!(
                    "warning: changes of volume {id} were missed ({why}): listing its files again"
                );
                self.reasons.insert(id, why);
                self.restart(id)?;
            }
            Err(error) => return round.note(error),
        }
        match pages + 1 {
            PAGES_PER_ROUND.. => round.has_backlog = true,
            pages => round.waiting.push_back(VolumeRead { volume, pages }),
        }
        Ok(())
    }

    fn print_page(&mut self, volume: &ListedVolume, page: Page, is_first: bool) -> io::Result<()> {
        let id = volume.id;
        let reason = self.reasons.remove(&id);
        let start = is_first.then(|| reset(id, reason.as_deref().unwrap_or("start")));
        let lines = page.changes.into_iter().map(|mut change| {
            change.insert("volume".to_owned(), json!(id));
            change.insert("collection".to_owned(), json!(volume.collection));
            Value::Object(change)
        });
        self.print(start.into_iter().chain(lines))?;
        self.cursors.insert(id, page.cursor);
        Ok(())
    }

    fn print(&mut self, lines: impl IntoIterator<Item = Value>) -> io::Result<()> {
        let mut lines = lines.into_iter().map(|line| format!("{}\n", escaped(line)));
        lines.try_for_each(|line| self.output.write_all(line.as_bytes()))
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
