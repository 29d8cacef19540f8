//! One connection to the primary, and the statements that it runs. Transactions are the callers' concern.

use std::{
    collections::HashMap,
    fmt,
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::BytesMut;
use dulse_catalog::Row;
use dulse_shared::net::tasks::Tasks;
use futures_util::{
    TryStreamExt,
    future::{join_all, try_join4},
};
use tokio::sync::oneshot;
use tokio_postgres::{
    AsyncMessage, Client, Config, Statement,
    types::{IsNull, ToSql, Type, to_sql_checked},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::{engine::Engine, failure::Failure, schema, stored};

const GET: &str =
    "SELECT key, revision, checksum, value FROM dulse_rows WHERE key = ANY ($1::bytea[])";
const RANGE: &str = "SELECT key, revision, checksum, value FROM dulse_rows
    WHERE key >= $1::bytea AND key < $2::bytea ORDER BY key LIMIT $3::int8";
const PUT: &str = "INSERT INTO dulse_rows (key, revision, checksum, value)
    SELECT w.k, $1::int8, w.c, w.v FROM unnest($2::bytea[], $3::int8[], $4::bytea[]) AS w (k, c, v)
    ON CONFLICT (key) DO UPDATE
    SET revision = excluded.revision, checksum = excluded.checksum, value = excluded.value";
const DELETE: &str = "DELETE FROM dulse_rows WHERE key = ANY ($1::bytea[])";

/// An engine may lack any of them.
const TUNING: [&str; 6] = [
    // A plan that was cached while the table was small must suit it when it is large.
    "SET enable_seqscan = off",
    "SET enable_bitmapscan = off",
    "SET jit = off",
    "SET client_min_messages = warning",
    // The server lets go of what a gateway has given up on.
    "SET statement_timeout = '10s'",
    "SET idle_in_transaction_session_timeout = '30s'",
];

/// Saves planning each statement. CockroachDB's generic plans could not use a limit or an array of keys.
const GENERIC_PLANS: &str = "SET plan_cache_mode = force_generic_plan";
const CUSTOM_PLANS: &str = "SET plan_cache_mode = force_custom_plan";

/// If its wait for the standby is cancelled, COMMIT succeeds with a warning from this file of the server.
/// The warning has no code, and its text is translated.
const STANDBY_WAIT_SOURCE: &str = "syncrep.c";

/// A connection without prepared statements. Dropping it closes it, even while a statement runs.
pub(super) struct Connection {
    pub(super) client: Client,
    keeps_open: Option<oneshot::Sender<()>>,
    skipped_standby: Arc<AtomicBool>,
}

impl Connection {
    pub(super) async fn open(
        config: &Config,
        tls: MakeRustlsConnect,
    ) -> Result<Self, tokio_postgres::Error> {
        let (client, mut driver) = config.connect(tls).await?;
        let (keeps_open, dropped) = oneshot::channel();
        let skipped_standby = Arc::new(AtomicBool::new(false));
        let warned = skipped_standby.clone();
        // Its errors reach the statements.
        let drive = async move {
            while let Some(Ok(message)) = poll_fn(|cx| driver.poll_message(cx)).await {
                if matches!(message, AsyncMessage::Notice(it) if it.file() == Some(STANDBY_WAIT_SOURCE))
                {
                    warned.store(true, Ordering::SeqCst);
                }
            }
        };
        // In no set that stops with the process: requests that are being drained still need it.
        Tasks::new().spawn_contained(async move {
            tokio::select! {
                biased;
                () = drive => {}
                _ = dropped => {}
            }
        });
        Ok(Self { client, keeps_open: Some(keeps_open), skipped_standby })
    }
}

pub(super) struct Session {
    connection: Connection,
    get: Statement,
    range: Statement,
    put: Statement,
    delete: Statement,
    pub(super) may_be_in_transaction: bool,
}

impl Session {
    pub(super) async fn prepare(connection: Connection) -> Result<Self, Failure> {
        let client = &connection.client;
        schema::upgrade(client).await?;
        let plans = if Engine::of(client).await? == Engine::Cockroach {
            CUSTOM_PLANS
        } else {
            GENERIC_PLANS
        };
        for setting in TUNING.into_iter().chain([plans]) {
            if let Err(error) = client.batch_execute(setting).await {
                tracing::debug!("the database refused `{setting}`: {error}");
            }
        }
        let [get, range, put, delete] = [GET, RANGE, PUT, DELETE].map(|sql| client.prepare(sql));
        let (get, range, put, delete) = try_join4(get, range, put, delete).await?;
        Ok(Self { connection, get, range, put, delete, may_be_in_transaction: false })
    }

    pub(super) fn close(&mut self) {
        self.connection.keeps_open = None;
    }

    /// Whether a COMMIT on this connection has succeeded without its standby.
    pub(super) fn has_skipped_standby(&self) -> bool {
        self.connection.skipped_standby.load(Ordering::SeqCst)
    }

    pub(super) fn client(&self) -> &Client {
        &self.connection.client
    }

    /// The stored rows with these keys.
    pub(super) async fn rows(&self, keys: &[&[u8]]) -> Result<HashMap<Arc<str>, Row>, Failure> {
        if keys.is_empty() {
            return Ok(HashMap::new());
        }
        let rows = self.client().query(&self.get, &[&keys]).await?;
        rows.iter().map(|row| stored::decode(row, false)).collect()
    }

    /// The first stored rows of a range.
    pub(super) async fn range(
        &self,
        (from, to): (&str, &str),
        limit: usize,
        only_heads: bool,
    ) -> Result<Vec<(Arc<str>, Row)>, Failure> {
        let (from, to, limit) = (from.as_bytes(), to.as_bytes(), limit as i64);
        let parameters: [&(dyn ToSql + Sync); 3] = [&from, &to, &limit];
        let rows = self.client().query_raw(&self.range, parameters).await?;
        let (mut rows, mut decoded) = (std::pin::pin!(rows), Vec::new());
        while let Some(row) = rows.try_next().await? {
            decoded.push(stored::decode(&row, only_heads)?);
        }
        Ok(decoded)
    }

    /// Whether each range of stored keys has a row.
    pub(super) async fn occupied(&self, ranges: &[(String, String)]) -> Result<Vec<bool>, Failure> {
        // One statement each: as a join, some engines would scan the whole table.
        let first_rows = ranges.iter().map(|(from, to)| self.range((from, to), 1, true));
        join_all(first_rows).await.into_iter().map(|rows| Ok(!rows?.is_empty())).collect()
    }

    pub(super) async fn put(
        &self,
        revision: u64,
        rows: &[(&str, &str)],
    ) -> Result<(), tokio_postgres::Error> {
        if rows.is_empty() {
            return Ok(());
        }
        let checksums: Vec<_> =
            rows.iter().map(|(key, value)| stored::checksum(key, revision, value)).collect();
        let (keys, values): (Vec<_>, Vec<_>) =
            rows.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes())).unzip();
        let (revision, values) = (revision.cast_signed(), Unlogged(values));
        self.client().execute(&self.put, &[&revision, &keys, &checksums, &values]).await.map(drop)
    }

    pub(super) async fn delete(&self, keys: &[&[u8]]) -> Result<(), tokio_postgres::Error> {
        if keys.is_empty() {
            return Ok(());
        }
        self.client().execute(&self.delete, &[&keys]).await.map(drop)
    }
}

/// The driver logs parameters at debug level, and values contain secret keys.
struct Unlogged<T>(T);

impl<T> fmt::Debug for Unlogged<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

impl<T: ToSql> ToSql for Unlogged<T> {
    fn to_sql(
        &self,
        kind: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.to_sql(kind, out)
    }

    fn accepts(kind: &Type) -> bool {
        T::accepts(kind)
    }

    to_sql_checked!();
}
