//! Applies lifecycle rules: expires objects, noncurrent versions, delete markers and multipart uploads. In MinIO's
//! dialect, an upload that no rule covers expires too.
//!
//! Each deletion depends on the bucket's row and on every row that justified it. After a conflict it is
//! left to the next pass. The expired versions of one key share a commit. Different keys are handled
//! concurrently, so that their commits share round trips.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_catalog::Row;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        bucket::lifecycle::{self, Rule},
        clock::Time,
        codec::{self, Stored},
        dialect,
        keys::{self, ObjectPath, Table},
        object::{
            history::StoredVersion,
            object_lock::{self, Governance},
            objects::{self, Deleter, Purpose, Staged},
            uploads,
        },
        recovery::outdated,
        rows::{Bucket, Object, Part, ReplicationStatus, Upload},
        store::Store,
        transaction::Transaction,
        walk::Walk,
    },
};
use dulse_shared::wire::Code;
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::sync::Semaphore;

use super::time_slice::TimeSlice;

/// The catalog tables that lifecycle rules apply to, in the order in which a pass visits them.
const TABLES: [Table; 3] = [Table::Objects, Table::Versions, Table::Uploads];
/// The maximum number of keys handled concurrently. It is limited because client requests queue
/// behind these calls for a database connection.
const CONCURRENT_KEYS: usize = 64;
/// The maximum number of noncurrent versions in concurrent commits. On PostgreSQL, a batch of
/// commits with over 256 keys blocks all other gateways.
const CONCURRENT_VERSIONS: usize = 64;
/// The number of rows that are read into memory at a time.
const CHUNK_ROWS: usize = 400;

type Rows = Vec<(Arc<str>, Row)>;
/// The surviving newer versions of a key, nearest first.
type Newer = VecDeque<StoredVersion>;

/// The key ranges that one lifecycle pass covers.
pub(super) fn ranges() -> Vec<Range<String>> {
    TABLES.iter().map(|table| keys::with_prefix(table.prefix())).collect()
}

/// Runs one whole pass of lifecycle rules on this gateway alone.
pub async fn expire(store: &Store) -> Result<()> {
    let mut result = Ok(());
    for range in ranges() {
        result = result.and(expire_range(store, &range, &TimeSlice::default()).await);
    }
    result
}

/// Whether an error says that the catalog is unavailable for now, so that the same rows can be
/// handled later.
pub(super) fn is_outage(error: &Error) -> bool {
    match error {
        Error::OutcomeUnknown(_) => true,
        Error::Cluster(problem) => matches!(problem.code, Code::NotReady | Code::NoLeader),
        _ => false,
    }
}

/// Applies lifecycle rules to a key range of one table. A bucket or row that fails does not block
/// the others, unless the catalog is unavailable.
pub(super) async fn expire_range(
    store: &Store,
    range: &Range<String>,
    slice: &TimeSlice,
) -> Result<()> {
    let table = TABLES.into_iter().find(|table| table.contains(&range.start));
    let table = table.ok_or_else(|| Error::internal("a lifecycle range is in an unknown table"))?;
    let mut buckets =
        store.walk(Table::Buckets.prefix()).starting_at(keys::bucket(keys::name_of(&range.start)));
    if table.contains(&range.end) {
        let last = keys::bucket(keys::name_of(&range.end));
        buckets = buckets.ending_before(keys::boundary_after(&last));
    }
    let upload_expiry =
        if table == Table::Uploads { dialect::upload_expiry(store).await? } else { None };
    let mut result = Ok(());
    while let Some((key, row)) = buckets.next_row().await? {
        let name = keys::name_of(&key);
        let expired = async {
            let bucket = Stored::<Bucket>::decode(&key, &row)?;
            let revision = AtomicU64::new(bucket.revision);
            let rules = lifecycle::rules(&bucket.value)?;
            let removals = Semaphore::new(CONCURRENT_VERSIONS);
            let pass = Pass { store, range, slice, bucket, revision, rules, removals };
            match table {
                Table::Objects => pass.expire_current().await,
                Table::Versions => pass.expire_noncurrent().await,
                _ => pass.abort_uploads(upload_expiry.as_ref()).await,
            }
        };
        match expired.await {
            Ok(()) => {}
            Err(error) if is_outage(&error) => return Err(error),
            Err(error) => result = Err(Error::internal(format!("bucket {name}: {error}"))),
        }
        if slice.stops_at(store, keys::with_prefix(table.in_bucket(name)).end) {
            break;
        }
    }
    result
}

struct Pass<'a> {
    store: &'a Store,
    range: &'a Range<String>,
    slice: &'a TimeSlice,
    bucket: Stored<Bucket>,
    /// The latest revision of the bucket's row that differs from `bucket` only in its listeners.
    revision: AtomicU64,
    rules: Vec<Rule>,
    /// Has a permit for each noncurrent version that may be in a commit.
    removals: Semaphore,
}

impl Pass<'_> {
    /// Scans the rows in this pass's range that a rule with `has_action` could match. `None` if no
    /// rule has that action.
    fn walk(&self, table: Table, has_action: fn(&Rule) -> bool) -> Option<Walk<'_>> {
        let prefix = self
            .rules
            .iter()
            .filter(|rule| has_action(rule))
            .map(Rule::prefix)
            .reduce(common_prefix)?;
        Some(self.walk_under(table, prefix))
    }

    fn walk_under(&self, table: Table, prefix: &str) -> Walk<'_> {
        let matching = keys::with_prefix(table.in_bucket(keys::name_of(&self.bucket.key)) + prefix);
        let Range { start, end } = self.range.clone();
        Walk::over(self.store.catalog(), start.max(matching.start)..end.min(matching.end))
    }

    /// Reads the next chunk of rows, which is empty at the end. An error after some rows is left to
    /// the next call, so that those rows are still handled.
    async fn next_chunk(&self, walk: &mut Walk<'_>) -> Result<Rows> {
        let mut rows = Rows::new();
        while rows.len() < CHUNK_ROWS {
            match walk.next_row().await {
                Ok(Some(row)) => rows.push(row),
                Err(error) if rows.is_empty() => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        self.store.progress.lifecycle_rows.inc_by(rows.len() as u64);
        Ok(rows)
    }

    fn begin(&self) -> Transaction<'_> {
        let mut txn = self.store.begin();
        let revision = self.revision.load(Ordering::Relaxed);
        txn.require(&Stored { key: self.bucket.key.clone(), revision, value: () });
        outdated::require_current(&mut txn);
        txn
    }

    /// Commits `deletions` deletions, and returns false on a conflict. If the bucket's row changed only in its
    /// listeners or, after a catalog migration, only in its revision, the rest of the pass
    /// continues with the new revision.
    async fn commit(&self, mut txn: Transaction<'_>, deletions: usize) -> Result<bool> {
        if txn.commit().await? {
            self.slice.count_deletions(deletions);
            return Ok(true);
        }
        let known = &self.bucket;
        if let Some(mut current) =
            codec::get::<Bucket>(self.store.catalog(), known.key.clone()).await?
        {
            current.value.listeners.clone_from(&known.value.listeners);
            if current.value == known.value {
                self.revision.store(current.revision, Ordering::Relaxed);
            }
        }
        Ok(false)
    }

    fn find_rule(&self, version: &StoredVersion, applies: impl Fn(&Rule) -> bool) -> Option<&Rule> {
        let key = ObjectPath::of_row(&version.key).key;
        self.rules.iter().find(|rule| applies(rule) && rule.matches(key, &version.value))
    }

    async fn expire_current(&self) -> Result<()> {
        let Some(mut walk) = self.walk(Table::Objects, Rule::acts_on_current) else {
            return Ok(());
        };
        let mut result = Ok(());
        while let rows @ [.., (last, _)] = self.next_chunk(&mut walk).await?.as_slice() {
            let jobs = rows.iter().map(|(key, row)| self.expire_object(key, row)).collect();
            result = result.and(concurrently(jobs).await);
            if self.slice.stops_at(self.store, keys::boundary_after(last)) {
                break;
            }
        }
        result
    }

    async fn expire_object(&self, key: &str, row: &Row) -> Result<()> {
        let current = &StoredVersion::decode(key, row)?;
        let now = self.store.now().await?;
        let is_due = |rule: &Rule| rule.expires_current(&current.value, now.earliest_ms());
        if self.find_rule(current, is_due).is_none() {
            return Ok(());
        }
        let mut txn = self.begin();
        let path = ObjectPath::of_row(&current.key);
        txn.require(current);
        let history = objects::read_history(&mut txn, path, Purpose::Put).await?;
        match objects::stage_delete(self.store, &mut txn, &history, Deleter::Lifecycle, now).await {
            Ok(_) => self.commit(txn, 1).await.map(drop),
            Err(Error::Locked | Error::QueueFull) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn expire_noncurrent(&self) -> Result<()> {
        let Some(mut walk) = self.walk(Table::Versions, Rule::acts_on_noncurrent) else {
            return Ok(());
        };
        let mut unfinished = Newer::new();
        let mut result = Ok(());
        while let rows @ [.., (last, _)] = self.next_chunk(&mut walk).await?.as_slice() {
            let keys: Vec<_> = rows
                .chunk_by(|one, other| ObjectPath::of_row(&one.0) == ObjectPath::of_row(&other.0))
                .collect();
            // The first key may have begun in the previous chunk.
            let mut newer = vec![unfinished];
            newer.resize_with(keys.len(), Newer::new);
            let jobs = keys.into_iter().zip(&mut newer);
            let jobs = jobs.map(|(rows, newer)| self.expire_versions(rows, newer)).collect();
            result = result.and(concurrently(jobs).await);
            unfinished = newer.pop().unwrap_or_default();
            // The remaining range starts again at the last key, because its older versions can only
            // be judged together with its newer ones.
            let has_advanced = !newer.is_empty();
            let last = ObjectPath::of_row(last);
            if has_advanced && self.slice.stops_at(self.store, keys::versions(last)) {
                break;
            }
        }
        result
    }

    /// Applies the rules to consecutive noncurrent versions of one key, newest first. `newer` holds
    /// the surviving versions before them.
    async fn expire_versions(&self, rows: &[(Arc<str>, Row)], newer: &mut Newer) -> Result<()> {
        let mut result = Ok(());
        // A version that fails is not counted as newer, which only keeps the older ones longer.
        let mut versions = Vec::new();
        for (key, row) in rows {
            result = result.and(StoredVersion::decode(key, row).map(|it| versions.push(it)));
        }
        let Some((first, older)) = versions.split_first() else { return result };
        let path = ObjectPath::of_row(&first.key);
        if newer.front().is_none_or(|newer| ObjectPath::of_row(&newer.key) != path) {
            let current = codec::get(self.store.catalog(), keys::object(path)).await?;
            *newer = current.into_iter().collect();
        }
        let mut remaining = &versions[..];
        if newer.is_empty() {
            result = result.and(self.expire_marker(first).await);
            newer.push_front(first.clone());
            remaining = older;
        }
        let mut limit = objects::removals_per_commit(path);
        while !remaining.is_empty() {
            let (batch, rest) = remaining.split_at(limit.min(remaining.len()));
            match self.expire_batch(batch, newer).await {
                Ok(Staged::TooMany) => limit = batch.len() / 2,
                expired => {
                    result = result.and(expired.map(drop));
                    remaining = rest;
                }
            }
        }
        result
    }

    /// Deletes, in one commit, those of a key's consecutive noncurrent versions that a rule expires,
    /// and adds the others to `newer`.
    async fn expire_batch(&self, batch: &[StoredVersion], newer: &mut Newer) -> Result<Staged> {
        let now = self.store.now().await?;
        let mut txn = self.begin();
        let mut survivors: VecDeque<&StoredVersion> = newer.iter().collect();
        let mut expired = Vec::new();
        for version in batch {
            let is_due = |rule: &Rule| {
                survivors.front().is_some_and(|successor| {
                    let since_ms = successor.value.stored_ms();
                    rule.expires_noncurrent(since_ms, survivors.len() - 1, now.earliest_ms())
                })
            };
            match self.find_rule(version, is_due).filter(|_| self.may_remove(version, now)) {
                Some(rule) => {
                    let counted = survivors.iter().take(rule.newer_noncurrent_versions + 1);
                    counted.for_each(|row| txn.require(row));
                    expired.push(version);
                }
                None => survivors.push_front(version),
            }
        }
        if !expired.is_empty() {
            let permits = self.removals.acquire_many(expired.len() as u32);
            let _permits = permits.await.map_err(Error::internal)?;
            let deleter = Deleter::Lifecycle;
            let is_removed =
                match objects::stage_removals(self.store, &mut txn, &expired, deleter, now).await {
                    Ok(Staged::TooMany) => return Ok(Staged::TooMany),
                    Ok(Staged::All) => self.commit(txn, expired.len()).await?,
                    Err(Error::QueueFull) => false,
                    Err(error) => return Err(error),
                };
            if !is_removed {
                survivors = batch.iter().rev().chain(newer.iter()).collect();
            }
        }
        let most_kept =
            self.rules.iter().map(|rule| rule.newer_noncurrent_versions).max().unwrap_or(0);
        *newer = survivors.into_iter().take(most_kept + 1).cloned().collect();
        Ok(Staged::All)
    }

    /// Whether neither object lock nor a pending replication protects a version.
    fn may_remove(&self, version: &StoredVersion, now: Time) -> bool {
        let key = ObjectPath::of_row(&version.key).key;
        let status = self.bucket.value.replication_status(key, &version.value);
        let metadata = &version.value.metadata;
        status != Some(ReplicationStatus::Pending)
            && object_lock::check_deletable(metadata, Governance::Enforce, now).is_ok()
    }

    /// Deletes a key's newest version if it is a delete marker that hides nothing, and a rule
    /// removes such markers.
    async fn expire_marker(&self, newest: &StoredVersion) -> Result<()> {
        let now = self.store.now().await?;
        let path = ObjectPath::of_row(&newest.key);
        let mut txn = self.begin();
        txn.require_absent(keys::object(path));
        let is_expired = newest.value.is_marker
            && self.may_remove(newest, now)
            && self.find_rule(newest, |rule| rule.removes_expired_markers).is_some()
            && txn.first::<Object>(keys::versions(path), 2).await?.len() == 1;
        if !is_expired {
            return Ok(());
        }
        let deleter = Deleter::Lifecycle;
        match objects::stage_removals(self.store, &mut txn, &[newest], deleter, now).await {
            Ok(_) => self.commit(txn, 1).await.map(drop),
            Err(Error::QueueFull) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Aborts the multipart uploads that are due. `expiry` is the age at which MinIO's dialect
    /// aborts an upload that no rule covers.
    async fn abort_uploads(&self, expiry: Option<&Stored<Duration>>) -> Result<()> {
        let walk = match expiry {
            Some(_) => Some(self.walk_under(Table::Uploads, "")),
            None => self.walk(Table::Uploads, Rule::acts_on_uploads),
        };
        let Some(mut walk) = walk else { return Ok(()) };
        let mut result = Ok(());
        while let rows @ [.., (last, _)] = self.next_chunk(&mut walk).await?.as_slice() {
            let jobs = rows.iter().map(|(key, row)| self.abort_upload(key, row, expiry)).collect();
            result = result.and(concurrently(jobs).await);
            if self.slice.stops_at(self.store, keys::boundary_after(last)) {
                break;
            }
        }
        result
    }

    async fn abort_upload(
        &self,
        key: &str,
        row: &Row,
        expiry: Option<&Stored<Duration>>,
    ) -> Result<()> {
        let upload = &Stored::<Upload>::decode(key, row)?;
        let key = ObjectPath::of_row(&upload.key).key;
        let now = self.store.now().await?;
        let initiated_ms = upload.value.initiated_ms;
        let by_rule = self.rules.iter().filter_map(|rule| rule.abort_ms(key, initiated_ms)).min();
        let is_due = match (by_rule, expiry) {
            (Some(due_ms), _) => due_ms <= now.earliest_ms(),
            (None, Some(expiry)) => {
                self.is_abandoned(upload, expiry.value, now.earliest_ms()).await?
            }
            (None, None) => false,
        };
        if is_due && upload.value.closed_by != uploads::CLOSED_BY_REBUILD {
            let mut txn = self.begin();
            if let Some(record) = expiry {
                txn.require(record);
            }
            uploads::stage_abort(self.store, &mut txn, upload, now).await?;
            self.commit(txn, 1).await?;
        }
        Ok(())
    }

    /// Whether an upload and all its parts are older than `expiry`. Newer releases of MinIO count
    /// from the upload's start, and older ones from its last part, so using the later time aborts
    /// nothing that either would keep.
    async fn is_abandoned(
        &self,
        upload: &Stored<Upload>,
        expiry: Duration,
        now_ms: u64,
    ) -> Result<bool> {
        let is_old = |time_ms: u64| Duration::from_millis(now_ms.saturating_sub(time_ms)) >= expiry;
        if !is_old(upload.value.initiated_ms) {
            return Ok(false);
        }
        let mut parts = self.store.walk(keys::parts(keys::upload_id_of(&upload.key)));
        while let Some(part) = parts.next::<Part>().await? {
            if !is_old(part.value.stored_ms) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Runs all jobs, and returns the first error.
async fn concurrently(jobs: Vec<impl Future<Output = Result<()>>>) -> Result<()> {
    let mut jobs = jobs.into_iter();
    let mut running = FuturesUnordered::new();
    let mut result = Ok(());
    loop {
        running.extend(jobs.by_ref().take(CONCURRENT_KEYS - running.len()));
        match running.next().await {
            Some(finished) => result = result.and(finished),
            None => return result,
        }
    }
}

fn common_prefix<'a>(one: &'a str, other: &str) -> &'a str {
    let same = one.chars().zip(other.chars()).take_while(|(one, other)| one == other);
    one.get(..same.map(|(char, _)| char.len_utf8()).sum()).unwrap_or_default()
}
