//! The redb database `raft.redb`, which holds a node's vote, log and snapshot.
//!
//! Invariants: the changes of one [`Database::commit`] are atomic, and durable when it returns. The
//! log has no holes. After a failed commit nothing more is written, because the state of the disk
//! is unknown until the next start reads it. A commit also fails if the file is no longer at its
//! path, because the next start would not find it.
//!
//! Opening the database verifies all its pages, which redb by default does only after a crash. What
//! then cannot be decoded is therefore in a newer format, and is not damage.
//!
//! A redb commit takes one sync. Tests on a simulated disk check that the invariants survive power
//! cuts and I/O errors. The storage thread orders the calls.

use std::{
    collections::BTreeMap,
    io,
    ops::Bound::{Excluded, Unbounded},
    path::{Path, PathBuf},
};

use dulse_shared::disk::{PinnedPath, create_dir};
use openraft::EntryPayload;
use redb::{
    ReadableDatabase, ReadableTable, StorageBackend, TableDefinition, TableHandle,
    WriteTransaction, backends::FileBackend,
};

use super::{
    database_file::{newer_format, open_file},
    format::{
        EntryJson, FormatError, HeaderJson, LogIdJson, PositionJson, SnapshotJson, Version,
        VoteJson, decode, encode,
    },
};
use crate::{
    catalog::guarded,
    cluster_state::desired::ReplicatedState,
    raft::{
        error::RaftStartError,
        type_config::{Entry, LogId, NodeId, SnapshotMeta, Vote},
    },
    storage::{
        full_disk::{Retries, RetryingFile},
        presence::describe_loss,
    },
};

/// The name of the Raft database file in the master's directory.
pub const DATABASE_FILE: &str = "raft.redb";
/// The size of redb's page cache. The log is kept in memory as well, so reads hardly ever need the
/// cache.
const CACHE_BYTES: usize = 8 << 20;

/// The table of log entries, which maps each index to an encoded [`EntryJson`].
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// The table of single values: the header, vote, log positions and snapshot.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const HEADER: &str = "header";
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SNAPSHOT: &str = "snapshot";

/// The open Raft database. No other process can open it meanwhile.
pub(in crate::raft) struct Database {
    path: PathBuf,
    /// The check that the file is still at its path. `None` for a simulated file.
    pinned: Option<PinnedPath>,
    redb: redb::Database,
    pub(in crate::raft) retries: Retries,
    node: NodeId,
    failed: bool,
    /// The last entry that the stored snapshot includes.
    snapshot: Option<LogIdJson>,
}

/// A change to the database.
pub(in crate::raft) enum Change {
    /// Adds entries at the end of the log.
    Append(Vec<Entry>),
    /// Removes the entries after this index, or all entries if it is `None`.
    Truncate(Option<u64>),
    /// Removes the entries up to and including this one.
    Purge(LogId),
    Vote(Vote),
    /// Records the last entry that is known to be committed.
    Committed(Option<LogId>),
    Snapshot(Box<SnapshotJson>),
}

/// The contents of the Raft database: the vote, log positions, log entries and snapshot.
#[derive(Clone, Default)]
pub(in crate::raft) struct Contents {
    pub(in crate::raft) vote: Option<Vote>,
    pub(in crate::raft) committed: Option<LogId>,
    pub(in crate::raft) purged: Option<LogId>,
    pub(in crate::raft) log: BTreeMap<u64, Entry>,
    pub(in crate::raft) snapshot: Option<(SnapshotMeta, ReplicatedState)>,
}

impl Contents {
    /// The number of voters in the latest stored membership.
    pub(in crate::raft) fn voters(&self) -> usize {
        let of_entry = |entry: &Entry| match &entry.payload {
            EntryPayload::Membership(membership) => Some(membership.voter_ids().count()),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        };
        let in_log = self.log.values().rev().find_map(of_entry);
        let in_snapshot = || {
            let (meta, _) = self.snapshot.as_ref()?;
            Some(meta.last_membership.membership().voter_ids().count())
        };
        in_log.or_else(in_snapshot).unwrap_or(0)
    }
}

/// Why the database cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum DatabaseError {
    #[error(transparent)]
    Redb(#[from] redb::Error),
    /// The database's contents are invalid.
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(
        "the database was not created by a dulse master: it contains the unexpected tables {}",
        .0.join(", ")
    )]
    OtherTables(Vec<String>),
    #[error("the header is missing")]
    NoHeader,
    /// The file is no longer at its path.
    #[error("{}", describe_loss(.0))]
    Displaced(io::Error),
    /// An earlier commit failed.
    #[error(
        "the Raft database rejects writes after an earlier write error: check the disk and \
         restart the master"
    )]
    Failed,
}

impl Database {
    /// Opens the database in `dir`, and creates both if necessary. A new database gets a new node
    /// id.
    pub(in crate::raft) fn open(dir: &Path) -> Result<Self, RaftStartError> {
        let unwritable =
            |path: &Path, source| RaftStartError::Unwritable { path: path.into(), source };
        create_dir(dir).map_err(|source| unwritable(dir, source))?;
        let path = dir.join(DATABASE_FILE);
        let file = open_file(&path).map_err(|source| unwritable(&path, source))?;
        let backend = FileBackend::new(file);
        let pinned = PinnedPath::new(&path).map_err(|source| unwritable(&path, source))?;
        Ok(Self { pinned: Some(pinned), ..Self::open_on(backend, path)? })
    }

    /// Opens the database in `file`, or creates it if that is empty. `path` is for messages.
    pub(in crate::raft) fn open_on(
        file: impl StorageBackend,
        path: PathBuf,
    ) -> Result<Self, RaftStartError> {
        if let Some(version) = newer_format(&file) {
            let reason = format!("unsupported file format {version}: install a newer dulse");
            return Err(RaftStartError::NotOurs { path, reason });
        }
        let retries = Retries::default();
        let (redb, header) = read_at_start(&path, || {
            let redb = redb::Builder::new()
                .set_cache_size(CACHE_BYTES)
                .set_check_integrity_on_open(true)
                .create_with_backend(RetryingFile::new(file, retries.clone()))
                .map_err(redb::Error::from)?;
            let header = read_header(&redb)?;
            Ok((redb, header))
        })?;
        let node = match header {
            Some(header) => header.node,
            None => make_tables(&redb).map_err(|error| RaftStartError::Failed {
                path: path.clone(),
                reason: error.to_string(),
            })?,
        };
        Ok(Self { path, pinned: None, redb, retries, node, failed: false, snapshot: None })
    }

    pub(in crate::raft) fn path(&self) -> &Path {
        &self.path
    }

    pub(in crate::raft) fn node(&self) -> NodeId {
        self.node
    }

    /// Reads the database's whole contents. Call this first after opening it.
    pub(in crate::raft) fn load(&mut self) -> Result<Contents, RaftStartError> {
        let contents = read_at_start(&self.path, || self.load_contents())?;
        let snapshot = contents.snapshot.as_ref();
        let at = snapshot.and_then(|(meta, _)| meta.last_log_id.as_ref());
        self.snapshot = at.map(LogIdJson::from);
        Ok(contents)
    }

    /// Like [`Self::load`], but closes the database if that fails. redb commits when it closes, and
    /// can then panic on the same invalid page.
    pub(in crate::raft) fn load_or_close(mut self) -> Result<(Self, Contents), RaftStartError> {
        let error = match self.load() {
            Ok(contents) => return Ok((self, contents)),
            Err(error) => error,
        };
        let closed = guarded(|| {
            drop(self);
            Ok(())
        });
        if let Err(error) = closed {
            tracing::warn!("the Raft database was not closed cleanly: {error}");
        }
        Err(error)
    }

    fn load_contents(&self) -> Result<Contents, DatabaseError> {
        let read = self.redb.begin_read().map_err(redb::Error::from)?;
        let meta = read.open_table(META).map_err(redb::Error::from)?;
        let log = read.open_table(LOG).map_err(redb::Error::from)?;
        let mut contents = Contents {
            vote: read_value::<VoteJson>(&meta, VOTE)?.map(Vote::from),
            committed: read_value::<PositionJson>(&meta, COMMITTED)?.and_then(Into::into),
            purged: read_value::<PositionJson>(&meta, PURGED)?.and_then(Into::into),
            log: BTreeMap::new(),
            snapshot: read_value::<SnapshotJson>(&meta, SNAPSHOT)?
                .map(SnapshotJson::into_parts)
                .transpose()?,
        };
        for item in log.iter().map_err(redb::Error::from)? {
            let (index, bytes) = item.map_err(redb::Error::from)?;
            let entry: EntryJson = decode("a log entry", bytes.value())?;
            contents.log.insert(index.value(), entry.into_entry()?);
        }
        Ok(contents)
    }

    /// Reads the snapshot, if there is one.
    pub(in crate::raft) fn snapshot(
        &self,
    ) -> Result<Option<(SnapshotMeta, ReplicatedState)>, DatabaseError> {
        let read = self.redb.begin_read().map_err(redb::Error::from)?;
        let meta = read.open_table(META).map_err(redb::Error::from)?;
        let snapshot = read_value::<SnapshotJson>(&meta, SNAPSHOT)?;
        Ok(snapshot.map(SnapshotJson::into_parts).transpose()?)
    }

    /// Applies the changes in order, durably. After an error, every further call fails.
    pub(in crate::raft) fn commit(&mut self, changes: &[Change]) -> Result<(), DatabaseError> {
        if self.failed {
            return Err(DatabaseError::Failed);
        }
        let committed = self.try_commit(changes).and_then(|()| self.check_path());
        self.failed = committed.is_err();
        committed
    }

    /// Commits `changes` and changes the database's node id to `node`, atomically.
    pub(in crate::raft) fn commit_as(
        self,
        node: NodeId,
        changes: &[Change],
    ) -> Result<(), DatabaseError> {
        let write = self.redb.begin_write().map_err(redb::Error::from)?;
        put(&write, HEADER, &HeaderJson { version: Version, node })?;
        changes.iter().try_for_each(|change| apply(&write, change))?;
        Ok(write.commit().map_err(redb::Error::from)?)
    }

    fn check_path(&self) -> Result<(), DatabaseError> {
        self.pinned.iter().try_for_each(PinnedPath::check).map_err(DatabaseError::Displaced)
    }

    fn try_commit(&mut self, changes: &[Change]) -> Result<(), DatabaseError> {
        let write = self.redb.begin_write().map_err(redb::Error::from)?;
        for change in changes {
            if let Change::Snapshot(snapshot) = change {
                // A snapshot that was being built while a later one was installed is dropped: the
                // entries after it may be purged already.
                if snapshot.last_applied < self.snapshot {
                    continue;
                }
                self.snapshot = snapshot.last_applied;
            }
            apply(&write, change)?;
        }
        write.commit().map_err(redb::Error::from)?;
        Ok(())
    }
}

/// Runs `read`, and converts its failure into a startup error. A panic in redb means damage.
fn read_at_start<T>(
    path: &Path,
    read: impl FnOnce() -> Result<T, DatabaseError>,
) -> Result<T, RaftStartError> {
    let path = path.to_owned();
    match guarded(|| Ok(read())) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(DatabaseError::Redb(error))) => Err(refused(&path, error)),
        Ok(Err(error)) => Err(RaftStartError::NotOurs { path, reason: error.to_string() }),
        Err(panic) => Err(RaftStartError::Damaged { path, reason: panic.to_string() }),
    }
}

/// Converts redb's failure to read the file into a startup error. `EIO` is not damage here, because
/// the whole disk may have failed.
fn refused(path: &Path, error: redb::Error) -> RaftStartError {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    let path = path.to_owned();
    let reason = error.to_string();
    match error {
        redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch => {
            RaftStartError::InUse { path }
        }
        redb::Error::Io(source) if !matches!(source.kind(), InvalidData | UnexpectedEof) => {
            RaftStartError::Unwritable { path, source }
        }
        // No release has written a format that needs an upgrade, so its version number is corrupt.
        redb::Error::Io(_) | redb::Error::Corrupted(_) | redb::Error::UpgradeRequired(_) => {
            RaftStartError::Damaged { path, reason }
        }
        _ => RaftStartError::NotOurs { path, reason },
    }
}

/// Reads the header. `None` if the database has no tables, because its creation was interrupted.
fn read_header(redb: &redb::Database) -> Result<Option<HeaderJson>, DatabaseError> {
    let read = redb.begin_read().map_err(redb::Error::from)?;
    let tables = read.list_tables().map_err(redb::Error::from)?;
    let names: Vec<String> = tables.map(|table| table.name().to_owned()).collect();
    if names.is_empty() {
        return Ok(None);
    }
    if !names.iter().any(|name| name == META.name()) {
        return Err(DatabaseError::OtherTables(names));
    }
    let meta = read.open_table(META).map_err(redb::Error::from)?;
    read_value::<HeaderJson>(&meta, HEADER)?.map(Some).ok_or(DatabaseError::NoHeader)
}

fn make_tables(redb: &redb::Database) -> Result<NodeId, DatabaseError> {
    let header = HeaderJson { version: Version, node: NodeId::random() };
    let write = redb.begin_write().map_err(redb::Error::from)?;
    write.open_table(LOG).map_err(redb::Error::from)?;
    put(&write, HEADER, &header)?;
    write.commit().map_err(redb::Error::from)?;
    Ok(header.node)
}

fn read_value<T: serde::de::DeserializeOwned>(
    meta: &impl ReadableTable<&'static str, &'static [u8]>,
    key: &'static str,
) -> Result<Option<T>, DatabaseError> {
    let bytes = meta.get(key).map_err(redb::Error::from)?;
    let value = bytes.map(|bytes| decode(key, bytes.value()));
    Ok(value.transpose()?)
}

fn put<T: serde::Serialize>(
    write: &WriteTransaction,
    key: &'static str,
    value: &T,
) -> Result<(), DatabaseError> {
    let bytes = encode(value)?;
    let mut meta = write.open_table(META).map_err(redb::Error::from)?;
    meta.insert(key, bytes.as_slice()).map_err(redb::Error::from)?;
    Ok(())
}

/// redb copies a whole page to change one of its values, so the snapshot must not share its page with the
/// positions. A large value that is inserted before all others keeps a page to itself.
fn put_snapshot(write: &WriteTransaction, snapshot: &[u8]) -> Result<(), redb::Error> {
    let meta = write.open_table(META)?;
    let mut others = Vec::new();
    for item in meta.range(..SNAPSHOT)?.chain(meta.range((Excluded(SNAPSHOT), Unbounded))?) {
        let (key, value) = item?;
        others.push((key.value().to_owned(), value.value().to_vec()));
    }
    write.delete_table(meta)?;
    let mut meta = write.open_table(META)?;
    meta.insert(SNAPSHOT, snapshot)?;
    for (key, value) in others {
        meta.insert(key.as_str(), value.as_slice())?;
    }
    Ok(())
}

fn apply(write: &WriteTransaction, change: &Change) -> Result<(), DatabaseError> {
    match change {
        Change::Append(entries) => append(write, entries),
        Change::Truncate(None) => remove(write, 0..=u64::MAX),
        Change::Truncate(Some(u64::MAX)) => Ok(()),
        Change::Truncate(Some(last)) => remove(write, last.saturating_add(1)..=u64::MAX),
        Change::Purge(log_id) => {
            remove(write, 0..=log_id.index)?;
            put(write, PURGED, &PositionJson::from(Some(log_id)))
        }
        Change::Vote(vote) => put(write, VOTE, &VoteJson::from(vote)),
        Change::Committed(log_id) => put(write, COMMITTED, &PositionJson::from(log_id.as_ref())),
        Change::Snapshot(snapshot) => Ok(put_snapshot(write, &encode(snapshot)?)?),
    }
}

fn append(write: &WriteTransaction, entries: &[Entry]) -> Result<(), DatabaseError> {
    let mut log = write.open_table(LOG).map_err(redb::Error::from)?;
    for entry in entries {
        let bytes = encode(&EntryJson::from(entry))?;
        log.insert(entry.log_id.index, bytes.as_slice()).map_err(redb::Error::from)?;
    }
    Ok(())
}

fn remove(
    write: &WriteTransaction,
    indexes: std::ops::RangeInclusive<u64>,
) -> Result<(), DatabaseError> {
    let mut log = write.open_table(LOG).map_err(redb::Error::from)?;
    log.retain_in(indexes, |_, _| false).map_err(redb::Error::from)?;
    Ok(())
}
