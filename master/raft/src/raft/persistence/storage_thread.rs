//! The thread that owns the database and writes to it.
//!
//! All writes pass one queue, so votes and entries reach the disk in the order in which they were
//! decided. The writes that wait when a commit begins share one transaction and one sync, and none
//! is acknowledged before that sync. The thread ends and closes the file on [`Storage::close`], or
//! when all senders are dropped. A failed write stops the node, but one that lacks space waits for
//! it ([`FullDisk`]).

use std::{io, sync::Arc, thread};

use dulse_shared::disk::{parent, probe::DiskProbe};
use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::{
    database::{Change, Database, DatabaseError},
    format::SnapshotJson,
};
use crate::{
    cluster_state::desired::ReplicatedState,
    raft::type_config::{Entry, LogId, SnapshotMeta, TypeConfig, Vote},
    storage::full_disk::FullDisk,
};

/// The capacity of the storage thread's queue. Raft awaits most of its writes, so the queue stays
/// short. If it is full, appends wait too.
const QUEUE: usize = 1024;
/// The maximum number of writes in one transaction: enough to keep up under load, and few enough
/// that the first does not wait while thousands are encoded.
const MAX_BATCH: usize = 256;

type Snapshot = (SnapshotMeta, ReplicatedState);

/// A handle that sends requests to the storage thread. Cloning is cheap.
#[derive(Clone)]
pub(in crate::raft) struct Storage {
    queue: mpsc::Sender<Request>,
    /// The latest commit index, if it is not queued yet. It is queued with the next request, so
    /// that it does not wake the thread by itself.
    unsent: Arc<Mutex<Option<Change>>>,
    /// The state of writes that wait for disk space. The catalog shares it, because it is on the
    /// same disk.
    pub(in crate::raft) full_disk: FullDisk,
}

enum Request {
    Write(Change, WriteNotifier),
    ReadSnapshot(oneshot::Sender<io::Result<Option<Snapshot>>>),
    Close(oneshot::Sender<()>),
}

/// Who is notified when a write is durable or has failed.
enum WriteNotifier {
    /// Nobody waits for the write. Losing it only costs repeated work, and a failure surfaces with
    /// the next write.
    Nobody,
    Waiting(oneshot::Sender<io::Result<()>>),
    Raft(IOFlushed<TypeConfig>),
}

impl Storage {
    /// Starts the storage thread, which takes ownership of `database`.
    pub(in crate::raft) fn spawn(database: Database) -> io::Result<Self> {
        let (queue, requests) = mpsc::channel(QUEUE);
        let full_disk = FullDisk::on(DiskProbe::of(parent(database.path())));
        database.retries.enable(&full_disk);
        let worker = Worker::new(database);
        let unsent = Arc::default();
        let left_over = Arc::clone(&unsent);
        thread::Builder::new()
            .name("raft-storage".to_owned())
            .spawn(move || worker.run(requests, &left_over))?;
        Ok(Self { queue, unsent, full_disk })
    }

    /// Appends entries, and notifies `flushed` when they are durable.
    pub(in crate::raft) async fn append(
        &self,
        entries: Vec<Entry>,
        flushed: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        self.send(Request::Write(Change::Append(entries), WriteNotifier::Raft(flushed))).await
    }

    /// Stores the vote; durable on return.
    pub(in crate::raft) async fn save_vote(&self, vote: Vote) -> io::Result<()> {
        self.write(Change::Vote(vote)).await
    }

    /// Removes the entries after `last`; durable on return.
    pub(in crate::raft) async fn truncate(&self, last: Option<u64>) -> io::Result<()> {
        self.write(Change::Truncate(last)).await
    }

    /// Removes the entries up to `log_id`, without waiting.
    pub(in crate::raft) async fn purge(&self, log_id: LogId) -> io::Result<()> {
        self.send(Request::Write(Change::Purge(log_id), WriteNotifier::Nobody)).await
    }

    /// Notes the commit index. It is written with the next other write: its own sync would double
    /// the cost of every command, and a lost value is learned again from the other masters.
    pub(super) fn note_committed(&self, log_id: Option<LogId>) {
        *self.unsent.lock() = Some(Change::Committed(log_id));
    }

    /// Replaces the snapshot; durable on return.
    pub(in crate::raft) async fn save_snapshot(&self, snapshot: SnapshotJson) -> io::Result<()> {
        self.write(Change::Snapshot(Box::new(snapshot))).await
    }

    pub(in crate::raft) async fn snapshot(&self) -> io::Result<Option<Snapshot>> {
        let (reply, replied) = oneshot::channel();
        self.send(Request::ReadSnapshot(reply)).await?;
        replied.await.map_err(|_| stopped())?
    }

    /// Writes what is left and closes the database; later writes fail.
    pub(in crate::raft) async fn close(&self) {
        let (closed, wait) = oneshot::channel();
        if self.send(Request::Close(closed)).await.is_ok() {
            // An error means that the thread is gone, and with it the database.
            let _ = wait.await;
        }
    }

    async fn write(&self, change: Change) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        self.send(Request::Write(change, WriteNotifier::Waiting(done))).await?;
        wait.await.map_err(|_| stopped())?
    }

    async fn send(&self, request: Request) -> io::Result<()> {
        let committed = self.unsent.lock().take();
        if let Some(change) = committed {
            self.queue
                .send(Request::Write(change, WriteNotifier::Nobody))
                .await
                .map_err(|_| stopped())?;
        }
        self.queue.send(request).await.map_err(|_| stopped())
    }
}

fn stopped() -> io::Error {
    io::Error::other("cannot access the Raft database: its storage thread has stopped")
}

struct Worker {
    database: Database,
    /// The latest committed position, not yet written.
    committed: Option<Change>,
    changes: Vec<Change>,
    done: Vec<WriteNotifier>,
}

impl Worker {
    fn new(database: Database) -> Self {
        Self { database, committed: None, changes: Vec::new(), done: Vec::new() }
    }

    fn run(mut self, mut requests: mpsc::Receiver<Request>, unsent: &Mutex<Option<Change>>) {
        while let Some(first) = requests.blocking_recv() {
            let mut next = Some(first);
            while let Some(request) = next {
                next = match request {
                    Request::Write(change, done) => self.collect(change, done, &mut requests),
                    Request::ReadSnapshot(reply) => {
                        self.flush();
                        // The caller may be gone.
                        let _ = reply.send(self.read_snapshot());
                        None
                    }
                    Request::Close(closed) => return self.close(requests, closed),
                };
            }
            self.flush();
        }
        self.committed = unsent.lock().take().or(self.committed);
        self.write_committed();
    }

    /// Adds a write to the batch. Returns the next request, unless the batch is full or the queue
    /// is empty.
    fn collect(
        &mut self,
        change: Change,
        done: WriteNotifier,
        requests: &mut mpsc::Receiver<Request>,
    ) -> Option<Request> {
        match change {
            Change::Committed(_) => self.committed = Some(change),
            _ => {
                self.changes.push(change);
                self.done.push(done);
            }
        }
        if self.changes.len() < MAX_BATCH { requests.try_recv().ok() } else { None }
    }

    /// Commits the batch, and then acknowledges its writes.
    fn flush(&mut self) {
        if self.changes.is_empty() {
            return;
        }
        self.changes.extend(self.committed.take());
        let committed = self.database.commit(&self.changes);
        if let Err(error) = &committed {
            tracing::error!("cannot write {}: {error}", self.database.path().display());
        }
        self.changes.clear();
        for done in self.done.drain(..) {
            done.tell(as_io(&committed));
        }
    }

    fn write_committed(&mut self) {
        if let Some(change) = self.committed.take()
            && let Err(error) = self.database.commit(&[change])
        {
            tracing::error!("cannot write {}: {error}", self.database.path().display());
        }
    }

    fn read_snapshot(&self) -> io::Result<Option<Snapshot>> {
        let path = self.database.path().display();
        self.database
            .snapshot()
            .map_err(|error| io::Error::other(format!("cannot read {path}: {error}")))
    }

    fn close(mut self, requests: mpsc::Receiver<Request>, closed: oneshot::Sender<()>) {
        drop(requests);
        self.flush();
        self.write_committed();
        drop(self);
        // The caller may be gone.
        let _ = closed.send(());
    }
}

impl WriteNotifier {
    fn tell(self, result: io::Result<()>) {
        match self {
            Self::Nobody => {}
            Self::Waiting(waiting) => {
                // The caller may be gone.
                let _ = waiting.send(result);
            }
            Self::Raft(flushed) => flushed.io_completed(result),
        }
    }
}

fn as_io(committed: &Result<(), DatabaseError>) -> io::Result<()> {
    match committed {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}
