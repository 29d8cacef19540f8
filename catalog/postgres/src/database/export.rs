//! Streams all rows, or only the changed rows that the change log lists, from one snapshot.

use dulse_catalog::{
    Export, Problem,
    changes::{Step, Walk, log},
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    engine::Engine,
    failure::{Failure, Retries},
    pool::{Pool, PooledSession},
    protocol::Protocol,
    read::{Chunk, chunk},
    session::{Rows, Session},
    stored,
    timeouts::with_timeout,
};

/// The transaction mode of an export under schema 1. It waits for a snapshot that no transaction
/// can invalidate, and then needs no predicate locks.
const DEFERRED_MODE: &str = "SERIALIZABLE, READ ONLY, DEFERRABLE";
/// Raises the idle timeout, because an export waits for its consumer inside its transaction. The
/// timeout still ends a stalled export, such as a backup to a hung disk, whose snapshot would hold
/// back PostgreSQL's VACUUM.
const ALLOW_PAUSES: &str = "SET LOCAL idle_in_transaction_session_timeout = '10min'";
/// A key that sorts after every key that S3 writes.
const END: &str = "\u{10ffff}\u{10ffff}";
const EXPORT_ROWS: usize = 500;

/// The part of an export that has not been read yet.
enum ExportRemainder {
    RowsFrom(String),
    Changes(Walk),
    Nothing,
}

impl ExportRemainder {
    async fn read(&mut self, session: &Session) -> Result<Option<Rows>, Failure> {
        match self {
            Self::RowsFrom(from) => {
                let Chunk { rows, is_last } =
                    chunk(session, (from, END), EXPORT_ROWS, None, false).await?;
                let last = rows.last().filter(|_| !is_last);
                *self = last.map_or(Self::Nothing, |(key, _)| Self::RowsFrom(format!("{key}\0")));
                Ok(Some(rows))
            }
            Self::Changes(walk) => read_changes(session, walk).await,
            Self::Nothing => Ok(None),
        }
    }
}

async fn read_changes(session: &Session, walk: &mut Walk) -> Result<Option<Rows>, Failure> {
    match walk.next_step() {
        Some(Step::Records { from, limit }) => {
            let records = session.range((&from, log::END), limit, None, false).await?;
            walk.add_records(&records).map_err(Failure::Final)?;
            Ok(Some(records))
        }
        Some(Step::Rows(keys)) => {
            let stored: Vec<String> =
                keys.iter().flat_map(|key| stored::stored_keys(key)).collect();
            let found =
                session.rows(&stored.iter().map(String::as_bytes).collect::<Vec<_>>()).await?;
            let row = |key: &str| stored::assemble(key, |key| found.get(key).cloned());
            Ok(Some(keys.iter().map(|key| Walk::exported(key, row(key))).collect()))
        }
        None => Ok(None),
    }
}

pub(super) async fn export(pool: &Pool, since: Option<u64>) -> Result<Export, Problem> {
    let mut retries = Retries::default();
    let (lease, remainder, first) = loop {
        match begin(pool, since).await {
            Ok(begun) => break begun,
            Err(failure) => retries.after(failure).await?,
        }
    };
    let others = stream::try_unfold((lease, remainder), |(lease, mut remainder)| async move {
        if let Some(rows) = with_timeout(remainder.read(&lease)).await? {
            return Ok(Some((rows, (lease, remainder))));
        }
        let ended = with_timeout(async { Ok(lease.client.batch_execute("COMMIT").await?) }).await;
        lease.finish(ended).map(|()| None)
    });
    let chunks = stream::iter(first.map(Ok)).chain(others).map_err(Problem::from);
    Ok(chunks.map_ok(|rows| stream::iter(rows).map(Ok)).try_flatten().boxed())
}

/// Begins the export's transaction and reads the first rows, which fixes the snapshot.
async fn begin(
    pool: &Pool,
    since: Option<u64>,
) -> Result<(PooledSession, ExportRemainder, Option<Rows>), Failure> {
    let mut lease = pool.lease().await?;
    lease.release_permit();
    let mode = match (lease.protocol, lease.engine) {
        // CockroachDB's reads never abort a writer, so it need not wait for a safe snapshot.
        (Protocol::Serializable, Engine::Postgres | Engine::Yugabyte) => DEFERRED_MODE,
        (protocol, _) => protocol.read_mode(),
    };
    let mut remainder = since
        .map(Walk::since)
        .map_or(ExportRemainder::RowsFrom(String::new()), ExportRemainder::Changes);
    let first = with_timeout(async {
        lease.client.batch_execute(&(lease.begin(mode) + ALLOW_PAUSES)).await?;
        remainder.read(&lease).await
    });
    let first = first.await?;
    Ok((lease, remainder, first))
}
