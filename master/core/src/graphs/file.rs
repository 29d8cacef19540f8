//! Preserves the graphs across a restart, in `graphs.json` in the master's directory.
//!
//! The file is expendable. It is never synced, startup does not wait for it, and an unreadable one
//! is replaced. While the cluster serves no requests, it is written at most when the master stops.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Read},
    time::Duration,
};

use dulse_master_raft::raft::DATABASE_FILE;
use dulse_shared::{
    disk::PinnedPath,
    history::{History, Sample, Span},
    platform::space_at,
};
use serde::{Deserialize, Serialize};
use tokio::{task::spawn_blocking, time::timeout};

use crate::http::{HandlerContext, HttpState};

const FILE: &str = "graphs.json";
const FORMAT: u32 = 1;
/// The interval between saves of the graphs, and so the most history that a crash can lose.
const SAVE_INTERVAL: Duration = Duration::from_secs(300);
/// The timeout for saving the graphs at shutdown, so that a hanging disk cannot delay it for long.
const LAST_SAVE_LIMIT: Duration = Duration::from_secs(2);
/// The most bytes that are read from the graph file: more than twice the size of the longest
/// history.
const MAX_FILE_BYTES: u64 = 2 << 20;
/// The free space below which the graphs are not saved, to leave it to the Raft log and the
/// catalog.
const MIN_FREE_BYTES: u64 = 64 << 20;

#[derive(Serialize, Deserialize)]
struct GraphData<C> {
    format: u32,
    volume_servers: Spans<C>,
    s3: Spans<C>,
}

#[derive(Serialize, Deserialize)]
struct Spans<C> {
    hour: C,
    day: C,
}

/// The samples of one time span, stored by column in the format of `/ui/history.json`.
#[derive(Deserialize)]
struct StoredColumns {
    at: Vec<u64>,
    #[serde(flatten)]
    values: HashMap<String, Vec<Option<f32>>>,
}

#[derive(Clone)]
struct GraphFile {
    state: HttpState,
    /// The master's database file. Its presence proves that the directory is not the mount point of
    /// an unmounted disk.
    database: PinnedPath,
}

/// Restores the graphs from their file, and then saves them periodically until the master stops.
pub(crate) async fn keep(state: HttpState) {
    // A simulated database has no file.
    let Ok(database) = PinnedPath::new(&state.dir.join(DATABASE_FILE)) else { return };
    let file = GraphFile { state: state.clone(), database };
    tokio::select! {
        () = file.attempt("restore", GraphFile::restore) => {}
        // A save would replace what has not been read yet.
        () = state.tasks.stopped() => return,
    }
    tokio::select! {
        () = file.save_after_requests() => {}
        () = state.tasks.stopped() => {}
    }
    if last_request_secs(&state).is_some()
        && timeout(LAST_SAVE_LIMIT, file.attempt("save", GraphFile::save)).await.is_err()
    {
        tracing::warn!("cannot save the graphs: the disk is too slow");
    }
}

fn last_request_secs(state: &HandlerContext) -> Option<u64> {
    state.history.last_request_secs().max(state.s3_history.last_request_secs())
}

impl GraphFile {
    async fn save_after_requests(&self) {
        let mut saved = last_request_secs(&self.state);
        while self.state.tasks.pause(SAVE_INTERVAL).await {
            let latest = last_request_secs(&self.state);
            if latest != saved {
                self.attempt("save", Self::save).await;
                saved = latest;
            }
        }
    }

    async fn attempt(&self, verb: &str, work: fn(&Self) -> io::Result<()>) {
        let file = self.clone();
        let result = spawn_blocking(move || work(&file)).await;
        if let Err(error) = result.unwrap_or_else(|error| Err(error.into())) {
            let path = self.state.dir.join(FILE);
            tracing::warn!(
                "cannot {verb} the graphs in {}: {error}; stored data is not affected",
                path.display()
            );
        }
    }

    fn restore(&self) -> io::Result<()> {
        let file = match File::open(self.state.dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?,
        };
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        let GraphData::<StoredColumns> { format, volume_servers, s3 } =
            serde_json::from_slice(&bytes)?;
        if format != FORMAT {
            return Err(io::Error::other(format!("unknown format {format}")));
        }
        let now_secs = self.state.cluster.clock.wall_secs();
        for (history, spans) in
            [(&self.state.history, volume_servers), (&self.state.s3_history, s3)]
        {
            history.restore(Span::Hour, spans.hour.samples(), now_secs);
            history.restore(Span::Day, spans.day.samples(), now_secs);
        }
        Ok(())
    }

    fn save(&self) -> io::Result<()> {
        let HandlerContext { dir, history, s3_history, .. } = &*self.state;
        let spans = |it: &History| Spans { hour: it.of(Span::Hour), day: it.of(Span::Day) };
        let contents =
            GraphData { format: FORMAT, volume_servers: spans(history), s3: spans(s3_history) };
        let bytes = serde_json::to_vec(&contents)?;
        self.database.check()?;
        if space_at(dir)?.free_bytes < MIN_FREE_BYTES {
            return Err(io::Error::other("the disk is almost full"));
        }
        let path = dir.join(FILE);
        let staged = path.with_added_extension("tmp");
        let written = fs::write(&staged, bytes).and_then(|()| fs::rename(&staged, path));
        // A partial file would only fill the disk.
        written.inspect_err(|_| drop(fs::remove_file(&staged)))
    }
}

impl StoredColumns {
    fn samples(&self) -> impl DoubleEndedIterator<Item = Sample> {
        self.at.iter().enumerate().map(|(index, at_secs)| {
            let value = |name: &str| {
                self.values.get(name).and_then(|column| *column.get(index)?).unwrap_or(f32::NAN)
            };
            Sample {
                at_secs: *at_secs,
                reads: value("reads"),
                writes: value("writes"),
                errors: value("errors"),
                read_bytes: value("read_bytes"),
                write_bytes: value("write_bytes"),
                read_p50: value("read_p50"),
                read_p99: value("read_p99"),
                write_p50: value("write_p50"),
                write_p99: value("write_p99"),
                used_bytes: value("used_bytes"),
                free_bytes: value("free_bytes"),
            }
        })
    }
}
