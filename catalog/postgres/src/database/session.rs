//! A connection to a database whose tables exist, and the queries that it runs. Callers begin and
//! end the transactions.

use std::{collections::HashMap, fmt, ops::Deref, sync::Arc};

use bytes::BytesMut;
use dulse_catalog::{Fold, Row};
use futures_util::{TryStreamExt, future::join_all};
use tokio_postgres::{
    error::SqlState,
    types::{IsNull, ToSql, Type, to_sql_checked},
};

use super::{
    connection::Connection, engine::Engine, failure::Failure, protocol::Protocol, schema, stored,
};

// `{checksum}` is replaced with the protocol's name for the checksum column.
const GET: &str = "SELECT key, revision, {checksum}, value FROM dulse_rows WHERE key = ANY ($1)";
const RANGE: &str = "SELECT key, revision, {checksum}, value FROM dulse_rows
    WHERE key >= $1 AND key < $2 ORDER BY key LIMIT $3";
/// Like [`RANGE`], but returns only the first row of each common prefix, as `Fold::prefix_of`
/// defines it. $4 is the delimiter, and $5 is where the search for it starts in the key. The query
/// relies on UTF-8: no text contains the byte FF, or begins with a byte from 80 to BF.
const FOLDED_RANGE: &str = r"WITH RECURSIVE walk (key, revision, checksum, value, number) AS (
        (SELECT key, revision, {checksum}, value, 1::int8 FROM dulse_rows
            WHERE key >= $1 AND key < $2 ORDER BY key LIMIT 1)
        UNION ALL
        SELECT successor.*, walk.number + 1 FROM walk,
            LATERAL (SELECT substring(walk.key FROM $5) AS name) AS n,
            LATERAL (SELECT position($4 IN name) AS found, position(E'\\x00'::bytea IN name) AS nul) AS p,
            LATERAL (SELECT key, revision, {checksum}, value FROM dulse_rows
                WHERE key < $2 AND key >= CASE
                    WHEN name <> ''::bytea AND (name < E'\\x80'::bytea OR name >= E'\\xc0'::bytea)
                        AND found > 0 AND (nul = 0 OR nul >= found + length($4))
                    THEN substring(walk.key FROM 1 FOR $5 + found + length($4) - 2) || E'\\xff'::bytea
                    ELSE walk.key || E'\\x00'::bytea END
                ORDER BY key LIMIT 1) AS successor
        WHERE walk.number < $3
    ) SELECT key, revision, checksum, value FROM walk ORDER BY number";
const FIRST_OF_EACH: &str = "SELECT first.*, number
    FROM unnest($1, $2) WITH ORDINALITY AS bounds (low, high, number),
        LATERAL (SELECT key, revision, {checksum}, value FROM dulse_rows
            WHERE key >= low AND key < high ORDER BY key LIMIT 1) AS first";
/// Selects how many more connections the limits of the role and the database permit, or NULL if
/// neither applies.
const FREE_CONNECTIONS: &str = "SELECT least(
        CASE WHEN rolconnlimit >= 0
            THEN rolconnlimit - (SELECT count(*) FROM pg_stat_activity WHERE usesysid = r.oid) END,
        CASE WHEN datconnlimit >= 0
            THEN datconnlimit - (SELECT count(usesysid) FROM pg_stat_activity WHERE datid = d.oid) END)
    FROM pg_roles AS r, pg_database AS d
    WHERE rolname = session_user AND NOT rolsuper AND datname = current_database()";
/// Counts the role's commits that have waited for the synchronous standby for about as long as a
/// gateway waits for a response.
const STALLED_COMMITS: &str = "SELECT count(*) FROM pg_stat_activity
    WHERE wait_event = 'SyncRep' AND usename = session_user AND datname = current_database()
        AND query_start < now() - interval '9 seconds'";

/// The settings that each transaction applies. A setting that the engine lacks is skipped.
const TUNING: [(&str, &str); 8] = [
    // Stale statistics from when the table was small must not cause a sequential scan once it is large.
    ("enable_seqscan", "off"),
    ("enable_bitmapscan", "off"),
    ("jit", "off"),
    ("client_min_messages", "warning"),
    // Release server resources after a gateway has timed out.
    ("statement_timeout", "'10s'"),
    ("idle_in_transaction_session_timeout", "'10s'"),
    // The two timeouts above suffice, and this one would end an export or a wait for the standby.
    ("transaction_timeout", "0"),
    // Avoids estimating the selectivity of each key in an array.
    (PLAN_MODE, "force_generic_plan"),
];
/// The name of the setting that forces generic plans. It is not set on CockroachDB, whose generic
/// plans cannot use a limit or an array of keys.
const PLAN_MODE: &str = "plan_cache_mode";

pub(super) type Rows = Vec<(Arc<str>, Row)>;
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

pub(super) struct Session {
    pub(super) connection: Connection,
    pub(super) engine: Engine,
    pub(super) protocol: Protocol,
    pub(super) may_be_in_transaction: bool,
}

impl Deref for Session {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

impl Session {
    pub(super) async fn start(mut connection: Connection) -> Result<Self, Failure> {
        let protocol = schema::protocol(&connection).await?;
        let engine = Engine::of(&connection.client).await?;
        if engine == Engine::Postgres {
            schema::refuse_citus(&connection).await?;
        } else if protocol != Protocol::Serializable {
            return Err(Failure::Final(schema::needs_postgres()));
        }
        let names = TUNING.map(|(name, _)| name);
        let known = "SELECT name FROM pg_settings WHERE name = ANY ($1)";
        let known =
            connection.client.query_typed(known, &[(&&names[..], Type::TEXT_ARRAY)]).await?;
        for (name, value) in TUNING {
            let is_known = known.iter().any(|row| row.try_get(0).is_ok_and(|it: &str| it == name));
            if is_known && (engine, name) != (Engine::Cockroach, PLAN_MODE) {
                connection.settings += &format!("SET LOCAL {name} = {value}; ");
            }
        }
        Ok(Self { connection, engine, protocol, may_be_in_transaction: false })
    }

    /// Runs a query and decodes its rows. The statement is sent when the future is first polled.
    async fn select(
        &self,
        sql: &str,
        parameters: &[Parameter<'_>],
        only_heads: bool,
    ) -> Result<Rows, Failure> {
        let sql = self.with_checksum_column(sql);
        let rows = self.client.query_typed_raw(&sql, parameters.iter().cloned()).await?;
        let mut rows = std::pin::pin!(rows);
        let mut decoded = Vec::new();
        while let Some(row) = rows.try_next().await? {
            decoded.push(stored::decode(&row, only_heads)?);
        }
        Ok(decoded)
    }

    pub(super) fn with_checksum_column(&self, sql: &str) -> String {
        sql.replace("{checksum}", self.protocol.checksum_column())
    }

    /// Fetches the stored rows with these keys.
    pub(super) async fn rows(&self, keys: &[&[u8]]) -> Result<HashMap<Arc<str>, Row>, Failure> {
        Ok(self.select(GET, &[(&keys, Type::BYTEA_ARRAY)], false).await?.into_iter().collect())
    }

    /// Fetches the first `limit` stored rows of a range. With `fold`, only the first row of each
    /// common prefix is returned.
    pub(super) async fn range(
        &self,
        (from, to): (&str, &str),
        limit: usize,
        fold: Option<&Fold>,
        only_heads: bool,
    ) -> Result<Rows, Failure> {
        let from = from.as_bytes();
        let to = to.as_bytes();
        let limit = limit as i64;
        let bounds: [Parameter<'_>; 3] =
            [(&from, Type::BYTEA), (&to, Type::BYTEA), (&limit, Type::INT8)];
        let Some(fold) = fold else { return self.select(RANGE, &bounds, only_heads).await };
        let delimiter = fold.delimiter.as_bytes();
        let name_position = i32::try_from(fold.behind).unwrap_or(i32::MAX).saturating_add(1);
        let folding: [Parameter<'_>; 2] = [(&delimiter, Type::BYTEA), (&name_position, Type::INT4)];
        self.select(FOLDED_RANGE, &[&bounds[..], &folding[..]].concat(), only_heads).await
    }

    /// Returns, for each range of stored keys, whether it contains a row.
    pub(super) async fn occupied(&self, ranges: &[(String, String)]) -> Result<Vec<bool>, Failure> {
        if self.engine != Engine::Postgres || ranges.is_empty() {
            // Use one statement per range, because some engines would execute the join as a full
            // table scan.
            let first_rows = ranges.iter().map(|(from, to)| self.range((from, to), 1, None, true));
            let first_rows = join_all(first_rows).await;
            return first_rows.into_iter().map(|rows| Ok(!rows?.is_empty())).collect();
        }
        let (lows, highs) = bounds_of(ranges);
        let bounds: [Parameter<'_>; 2] = [(&lows, Type::BYTEA_ARRAY), (&highs, Type::BYTEA_ARRAY)];
        let sql = self.with_checksum_column(FIRST_OF_EACH);
        let mut numbers = Vec::<i64>::new();
        for row in self.client.query_typed(&sql, &bounds).await? {
            stored::decode(&row, true)?;
            numbers.push(row.try_get(4)?);
        }
        numbers.sort_unstable();
        Ok((1..).zip(ranges).map(|(number, _)| numbers.binary_search(&number).is_ok()).collect())
    }

    /// Whether abandoned commits still wait for the synchronous standby. False if the server does
    /// not tell.
    pub(super) async fn has_stalled_commits(&self) -> Result<bool, Failure> {
        if self.engine != Engine::Postgres {
            return Ok(false);
        }
        match self.execute(STALLED_COMMITS).await {
            Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(false),
            messages => Ok(schema::first_number(&messages?).is_some_and(|count| count > 0)),
        }
    }

    /// Returns how many more connections the role may open to this database, or `None` if no limit
    /// is known.
    pub(super) async fn free_connections(&self) -> Result<Option<i64>, Failure> {
        if self.engine != Engine::Postgres {
            return Ok(None);
        }
        let messages = self.execute(FREE_CONNECTIONS).await?;
        Ok(schema::first_number(&messages))
    }
}

/// Splits ranges into a list of lower bounds and a list of upper bounds.
pub(super) fn bounds_of(ranges: &[(String, String)]) -> (Vec<&[u8]>, Vec<&[u8]>) {
    ranges.iter().map(|(from, to)| (from.as_bytes(), to.as_bytes())).unzip()
}

/// Hides an SQL parameter from `Debug` output. The driver logs parameters at debug level, and row
/// values contain secret keys.
pub(super) struct Unlogged<T>(pub(super) T);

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
