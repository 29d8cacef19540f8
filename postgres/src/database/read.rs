//! Lookups, scans and exports. A read sends its whole transaction at once, so it takes one round trip.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use dulse_catalog::{Export, Item, Page, Problem, Row, Scan, counter};
use dulse_shared::wire::behind_all;
use futures_util::{StreamExt, TryStreamExt, future::join3, stream};
use tokio_postgres::error::SqlState;

use super::{
    failure::{Failure, Retries},
    pool::{Lease, Pool, in_time},
    session::Session,
    stored::{self, SHARDS},
};

const BEGIN: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY";
/// Waits for a snapshot that no transaction can invalidate, and then needs no predicate locks.
const BEGIN_DEFERRED: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE";
/// An export waits for its reader.
const ALLOW_PAUSES: &str = "SET LOCAL idle_in_transaction_session_timeout = 0";
/// Follows every key that S3 writes.
const END: &str = "\u{10ffff}\u{10ffff}";

/// A full listing and one more row.
const MAX_PAGE_ROWS: usize = 1_001;
/// A folded scan fetches few rows at first, because all may have one prefix.
const FIRST_FOLDED_ROWS: usize = 32;
const EXPORT_ROWS: usize = 500;

type Rows = Vec<(Arc<str>, Row)>;

/// Consecutive rows of a range.
struct Chunk {
    rows: Rows,
    is_last: bool,
}

/// The driver sends statements in the order in which they are first polled.
async fn in_transaction<T>(
    session: &Session,
    read: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let client = session.client();
    in_time(async {
        let (began, result, ended) =
            join3(client.batch_execute(BEGIN), read, client.batch_execute("COMMIT")).await;
        began?;
        let result = result?;
        Ok(ended.map(|()| result)?)
    })
    .await
}

/// The results of several lookups, from one state.
pub(super) async fn lookups(
    pool: &Pool,
    lookups: &[Vec<String>],
) -> Result<Vec<Vec<Option<Row>>>, Problem> {
    let (counters, plain): (BTreeSet<&String>, BTreeSet<&String>) =
        lookups.iter().flatten().partition(|key| counter::is_counter(key));
    let shards: Vec<String> =
        counters.into_iter().flat_map(|key| stored::stored_keys(key)).collect();
    let keys: Vec<&[u8]> = shards.iter().chain(plain).map(String::as_bytes).collect();
    let mut retries = Retries::default();
    let found = loop {
        match fetch_rows(pool, &keys).await {
            Ok(found) => break found,
            Err(failure) => retries.after(failure).await?,
        }
    };
    let row = |key: &String| stored::assemble(key, |key| found.get(key).cloned());
    Ok(lookups.iter().map(|keys| keys.iter().map(row).collect()).collect())
}

async fn fetch_rows(pool: &Pool, keys: &[&[u8]]) -> Result<HashMap<Arc<str>, Row>, Failure> {
    let lease = pool.lease().await?;
    let result = in_transaction(&lease, lease.rows(keys)).await;
    lease.finish(result)
}

pub(super) async fn scan(pool: &Pool, scan: &Scan) -> Result<Page, Problem> {
    let limit = scan.limit.min(MAX_PAGE_ROWS);
    let (mut items, mut next) = (Vec::new(), Some(scan.from.clone()));
    let mut wanted = if scan.fold.is_some() { FIRST_FOLDED_ROWS } else { limit };
    while items.len() < limit
        && let Some(from) = next.take().filter(|from| *from < scan.to)
    {
        let (before, mut retries) = (items.len(), Retries::default());
        let chunk = loop {
            match fetch_chunk(pool, &from, scan, wanted.min(limit - before)).await {
                Ok(chunk) => break chunk,
                Err(failure) => retries.after(failure).await?,
            }
        };
        next = fold_into(&mut items, chunk, scan);
        wanted = 2 * (items.len() - before);
    }
    Ok(Page { items, next, ..Page::default() })
}

async fn fetch_chunk(
    pool: &Pool,
    from: &str,
    scan: &Scan,
    wanted: usize,
) -> Result<Chunk, Failure> {
    let lease = pool.lease().await?;
    let result =
        in_transaction(&lease, chunk(&lease, (from, &scan.to), wanted, scan.only_heads)).await;
    lease.finish(result)
}

/// Returns where the scan continues.
fn fold_into(items: &mut Vec<Item>, chunk: Chunk, scan: &Scan) -> Option<String> {
    for (key, row) in chunk.rows {
        match scan.fold.as_ref().and_then(|fold| fold.prefix_of(&key)) {
            Some(prefix) if matches!(items.last(), Some(Item::Prefix(last)) if last == prefix) => {}
            Some(prefix) => items.push(Item::Prefix(prefix.to_owned())),
            None => items.push(Item::Row(key, row)),
        }
    }
    match items.last().filter(|_| !chunk.is_last)? {
        Item::Prefix(prefix) => behind_all(prefix),
        Item::Row(key, _) => Some(format!("{key}\0")),
    }
}

/// At most `wanted` rows, and at least one unless the range is empty.
async fn chunk(
    session: &Session,
    (from, to): (&str, &str),
    wanted: usize,
    only_heads: bool,
) -> Result<Chunk, Failure> {
    let limit = wanted + if stored::may_have_counters(from, to) { usize::from(SHARDS) } else { 0 };
    let (from, to) = (stored::stored_bound(from), stored::stored_bound(to));
    let fetched = session.range((&from, &to), limit, only_heads).await?;
    let is_cut = fetched.len() == limit;
    let mut rows = Rows::with_capacity(fetched.len());
    for (key, row) in fetched {
        if !counter::is_counter(&key) {
            rows.push((key, row));
            continue;
        }
        let owner = stored::owner_key(&key);
        match rows.last_mut() {
            Some((last, sum)) if **last == *owner => *sum = stored::add_shard(sum.clone(), row),
            _ => rows.push((owner.into(), row)),
        }
    }
    if is_cut {
        // It may have more shards.
        rows.pop_if(|(key, _)| counter::is_counter(key));
    }
    let is_last = !is_cut && rows.len() <= wanted;
    rows.truncate(wanted);
    Ok(Chunk { rows, is_last })
}

pub(super) async fn export(pool: &Pool) -> Result<Export, Problem> {
    let mut retries = Retries::default();
    let (lease, first) = loop {
        match begin_export(pool).await {
            Ok(begun) => break begun,
            Err(failure) => retries.after(failure).await?,
        }
    };
    let chunks = stream::try_unfold(Some((lease, first)), |state| async move {
        let Some((lease, Chunk { rows, is_last })) = state else { return Ok(None) };
        let Some((last, _)) = rows.last().filter(|_| !is_last) else {
            let ended = in_time(async { Ok(lease.client().batch_execute("COMMIT").await?) }).await;
            return lease.finish(ended).map(|()| Some((rows, None)));
        };
        let from = format!("{last}\0");
        let next = in_time(chunk(&lease, (&from, END), EXPORT_ROWS, false)).await?;
        Ok(Some((rows, Some((lease, next)))))
    });
    let chunks = chunks.map_err(Problem::from);
    Ok(chunks.map_ok(|rows| stream::iter(rows).map(Ok)).try_flatten().boxed())
}

/// The first chunk fixes the snapshot.
async fn begin_export(pool: &Pool) -> Result<(Lease, Chunk), Failure> {
    let lease = pool.lease().await?;
    let first = in_time(async {
        let client = lease.client();
        match client.batch_execute(BEGIN_DEFERRED).await {
            // CockroachDB, whose reads never fail a writer and need no such wait.
            Err(error) if error.code() == Some(&SqlState::FEATURE_NOT_SUPPORTED) => {
                client.batch_execute(BEGIN).await?;
            }
            began => began?,
        }
        client.batch_execute(ALLOW_PAUSES).await?;
        chunk(&lease, ("", END), EXPORT_ROWS, false).await
    });
    let first = first.await?;
    Ok((lease, first))
}
