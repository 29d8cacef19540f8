//! Lookups and scans. A read sends its whole transaction at once, so it takes one round trip.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use dulse_catalog::{Fold, Item, Page, Problem, Row, RowsAndPages, Scan, counter};
use dulse_shared::wire::behind_all;
use futures_util::future::{join_all, join3};

use super::{
    failure::{Failure, Retries},
    pool::Pool,
    session::{Rows, Session},
    stored::{self, SHARDS},
    timeouts::with_timeout,
};

/// The maximum number of rows in a page: a full S3 listing, plus one.
const MAX_PAGE_ROWS: usize = 1_001;
/// Makes the server drop a client that stops reading a large result, such as a suspended backup. No
/// other timeout ends that wait, during which the transaction keeps its snapshot.
const LIMIT_SENDING: &str = "SET LOCAL tcp_user_timeout = '10s'";

/// Consecutive rows of a range.
pub(super) struct Chunk {
    pub(super) rows: Rows,
    pub(super) is_last: bool,
}

/// Runs `read` in a transaction, pipelined between BEGIN and COMMIT. The driver sends statements in
/// the order in which they are first polled, so `read` must send all of its statements in its first
/// poll.
pub(super) async fn in_transaction<T>(
    session: &Session,
    read: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let client = &session.client;
    let begin = session.begin(session.protocol.read_mode());
    with_timeout(async {
        let (began, result, ended) =
            join3(client.batch_execute(&begin), read, client.batch_execute("COMMIT")).await;
        began?;
        let result = result?;
        Ok(ended.map(|()| result)?)
    })
    .await
}

/// Runs several lookups against one snapshot, and returns the rows of each.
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
    let mut items = Vec::new();
    let mut next = Some(scan.from.clone());
    while items.len() < limit
        && let Some(from) = next.take().filter(|from| *from < scan.to)
    {
        let mut retries = Retries::default();
        let chunk = loop {
            match fetch_chunk(pool, &from, scan, limit - items.len()).await {
                Ok(chunk) => break chunk,
                Err(failure) => retries.after(failure).await?,
            }
        };
        next = fold_into(&mut items, chunk, scan);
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
    let chunk = chunk(&lease, (from, &scan.to), wanted, scan.fold.as_ref(), scan.only_heads);
    let result = in_transaction(&lease, chunk).await;
    lease.finish(result)
}

/// Reads rows and one page of each scan from one snapshot. The engine must be PostgreSQL itself.
pub(super) async fn together(
    pool: &Pool,
    keys: &[String],
    scans: &[Scan],
) -> Result<RowsAndPages, Problem> {
    let stored_keys: Vec<String> = keys.iter().flat_map(|key| stored::stored_keys(key)).collect();
    let stored_keys: Vec<&[u8]> = stored_keys.iter().map(String::as_bytes).collect();
    let mut retries = Retries::default();
    let (found, pages) = loop {
        match fetch_together(pool, &stored_keys, scans).await {
            Ok(fetched) => break fetched,
            Err(failure) => retries.after(failure).await?,
        }
    };
    let row = |key: &String| stored::assemble(key, |key| found.get(key).cloned());
    Ok((keys.iter().map(row).collect(), pages))
}

async fn fetch_together(
    pool: &Pool,
    keys: &[&[u8]],
    scans: &[Scan],
) -> Result<(HashMap<Arc<str>, Row>, Vec<Page>), Failure> {
    let lease = pool.lease().await?;
    let read = async {
        let pages: Vec<_> = scans.iter().map(|scan| first_page(&lease, scan)).collect();
        let limit = lease.client.batch_execute(LIMIT_SENDING);
        let (limited, rows, pages) = join3(limit, lease.rows(keys), join_all(pages)).await;
        limited?;
        Ok((rows?, pages.into_iter().collect::<Result<Vec<Page>, Failure>>()?))
    };
    let result = in_transaction(&lease, read).await;
    lease.finish(result)
}

async fn first_page(session: &Session, scan: &Scan) -> Result<Page, Failure> {
    let wanted = scan.limit.min(MAX_PAGE_ROWS);
    let range = (&*scan.from, &*scan.to);
    let chunk = chunk(session, range, wanted, scan.fold.as_ref(), scan.only_heads).await?;
    let mut items = Vec::new();
    let next = fold_into(&mut items, chunk, scan);
    Ok(Page { items, next, ..Page::default() })
}

/// Appends a chunk's rows to `items`, collapsing common prefixes. Returns the key at which the scan
/// continues, or `None` at its end.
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

/// Reads at most `wanted` rows from the start of a range, and at least one unless the range is
/// empty. With `fold`, further rows under the same common prefix may be omitted.
pub(super) async fn chunk(
    session: &Session,
    (from, to): (&str, &str),
    wanted: usize,
    fold: Option<&Fold>,
    only_heads: bool,
) -> Result<Chunk, Failure> {
    let (limit, fold) = if stored::may_have_counters(from, to) {
        (wanted + usize::from(SHARDS), None)
    } else {
        (wanted, fold)
    };
    let from = stored::stored_bound(from);
    let to = stored::stored_bound(to);
    let fetched = session.range((&from, &to), limit, fold, only_heads).await?;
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
        // The last counter may have more shards beyond the limit.
        rows.pop_if(|(key, _)| counter::is_counter(key));
    }
    let is_last = !is_cut && rows.len() <= wanted;
    rows.truncate(wanted);
    Ok(Chunk { rows, is_last })
}
