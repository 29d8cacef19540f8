//! The write transaction of [`Protocol::Locking`]. It locks the batch's keys, verifies that what
//! the batch has read is unchanged, writes, and commits.
//!
//! Invariant: the server never waits for the client while it holds a lock, so a stalled or
//! partitioned gateway blocks no other. Everything from LOCK to COMMIT is therefore one simple
//! query. A simple query takes no parameters, and its text may be logged, so the data is first
//! staged in transaction-local settings.
//!
//! [`Protocol::Locking`]: super::protocol::Protocol::Locking

use futures_util::{TryStreamExt, future::join3};
use tokio_postgres::{Error, SimpleQueryMessage, error::Severity, types::Type};

use super::{
    batch::{Columns, ReadResults, Reads},
    failure::{Failure, describe},
    locks::key_locks,
    session::{Parameter, Session, Unlogged, bounds_of},
};

const STAGE: &str = "SELECT
    set_config('dulse.read_keys', $1::text, true) IS NULL,
    set_config('dulse.read_revisions', $2::text, true) IS NULL,
    set_config('dulse.lows', $3::text, true) IS NULL,
    set_config('dulse.highs', $4::text, true) IS NULL,
    set_config('dulse.revision', $5::text, true) IS NULL,
    set_config('dulse.keys', $6::text, true) IS NULL,
    set_config('dulse.checksums', $7::text, true) IS NULL,
    set_config('dulse.values', $8::text, true) IS NULL,
    set_config('dulse.deleted_keys', $9::text, true) IS NULL,
    set_config('dulse.lock_ids', $10::text, true) IS NULL,
    set_config('dulse.are_exclusive', $11::text, true) IS NULL";

/// Takes a table lock that excludes every other commit. It is on `dulse_schema`, so it blocks
/// neither readers nor VACUUM.
const LOCK_ALL: &str = "LOCK TABLE dulse_schema IN EXCLUSIVE MODE";
/// Takes the batch's advisory locks, and a table lock that conflicts only with [`LOCK_ALL`]. Each
/// advisory lock includes the table's oid, to set it apart from those of other applications.
const LOCK_KEYS: &str = "LOCK TABLE dulse_schema IN ROW EXCLUSIVE MODE;
    SELECT count(CASE WHEN is_exclusive
        THEN pg_advisory_xact_lock('dulse_schema'::regclass::oid::int4, id)
        ELSE pg_advisory_xact_lock_shared('dulse_schema'::regclass::oid::int4, id) END)
    FROM unnest(
        (SELECT current_setting('dulse.lock_ids')::int4[]),
        (SELECT current_setting('dulse.are_exclusive')::bool[])) AS l (id, is_exclusive)";

/// Verifies that the batch's reads are unchanged, writes if so, and commits. Each statement takes a
/// new snapshot, so this one sees the commits of the locks' previous holders. The subqueries keep
/// the planner from parsing the settings.
const APPLY: &str = "WITH verified AS (
        SELECT NOT EXISTS (
            SELECT FROM unnest(
                (SELECT current_setting('dulse.read_keys')::bytea[]),
                (SELECT current_setting('dulse.read_revisions')::int8[])) AS r (k, v)
            WHERE v <> coalesce((SELECT revision FROM dulse_rows WHERE key = k), 0)
        ) AND NOT EXISTS (
            SELECT FROM unnest(
                (SELECT current_setting('dulse.lows')::bytea[]),
                (SELECT current_setting('dulse.highs')::bytea[])) AS r (low, high)
            WHERE (SELECT key FROM dulse_rows WHERE key >= low AND key < high ORDER BY key LIMIT 1)
                IS NOT NULL
        ) AS is_unchanged
    ), written AS (
        INSERT INTO dulse_rows (key, revision, {checksum}, value)
        SELECT k, (SELECT current_setting('dulse.revision')::int8), c, v FROM unnest(
            (SELECT current_setting('dulse.keys')::bytea[]),
            (SELECT current_setting('dulse.checksums')::int8[]),
            (SELECT current_setting('dulse.values')::bytea[])) AS w (k, c, v)
        WHERE (SELECT is_unchanged FROM verified)
        ON CONFLICT (key) DO UPDATE
        SET revision = excluded.revision, {checksum} = excluded.{checksum}, value = excluded.value
    ), deleted AS (
        DELETE FROM dulse_rows
        WHERE key = ANY ((SELECT current_setting('dulse.deleted_keys'))::bytea[])
            AND (SELECT is_unchanged FROM verified)
    ) SELECT is_unchanged FROM verified;
    COMMIT";

/// Writes `columns` and commits. Fails with [`Failure::Serialization`] unless the keys of `reads`
/// are still as they were `found`, and its ranges are empty. `begin` is the SQL that starts the
/// transaction.
pub(super) async fn write(
    session: &Session,
    begin: &str,
    (reads, found): (&Reads, &ReadResults),
    columns: &Columns<'_>,
) -> Result<(), Failure> {
    let read_keys: Vec<&[u8]> = reads.keys.iter().map(String::as_bytes).collect();
    let revision_of =
        |key: &String| found.rows.get(key.as_str()).map_or(0, |row| row.revision.cast_signed());
    let read_revisions: Vec<i64> = reads.keys.iter().map(revision_of).collect();
    let (lows, highs) = bounds_of(&reads.ranges);
    let values = Unlogged(&columns.values);
    let locks = key_locks(session.protocol, reads, columns);
    let lock = if locks.is_some() { LOCK_KEYS } else { LOCK_ALL };
    let (lock_ids, are_exclusive): (Vec<i32>, Vec<bool>) = locks.into_iter().flatten().unzip();
    let parameters: [Parameter<'_>; 11] = [
        (&read_keys, Type::BYTEA_ARRAY),
        (&read_revisions, Type::INT8_ARRAY),
        (&lows, Type::BYTEA_ARRAY),
        (&highs, Type::BYTEA_ARRAY),
        (&columns.revision, Type::INT8),
        (&columns.keys, Type::BYTEA_ARRAY),
        (&columns.checksums, Type::INT8_ARRAY),
        (&values, Type::BYTEA_ARRAY),
        (&columns.deleted_keys, Type::BYTEA_ARRAY),
        (&lock_ids, Type::INT4_ARRAY),
        (&are_exclusive, Type::BOOL_ARRAY),
    ];
    let client = &session.client;
    let mut is_unchanged = None;
    let (began, staged, applied) = join3(
        client.batch_execute(begin),
        client.execute_typed(STAGE, &parameters),
        apply(session, lock, &mut is_unchanged),
    )
    .await;
    match (began.and(staged).and(applied), is_unchanged) {
        (Ok(()), Some(true)) => Ok(()),
        (Ok(()), _) => Err(Failure::Serialization),
        (Err(error), None) if has_aborted(&error) => {
            client.batch_execute("ROLLBACK").await?;
            Err(error.into())
        }
        (Err(error), _) => Err(Failure::Unknown(describe(&error))),
    }
}

/// Sends everything from `lock` to COMMIT as one query, and stores the result of the verification
/// in `is_unchanged`.
async fn apply(
    session: &Session,
    lock: &str,
    is_unchanged: &mut Option<bool>,
) -> Result<(), Error> {
    let query = format!("{lock}; {}", session.with_checksum_column(APPLY));
    let mut messages = std::pin::pin!(session.client.simple_query_raw(&query).await?);
    while let Some(message) = messages.try_next().await? {
        if let SimpleQueryMessage::Row(row) = message
            && let Ok(value) = row.try_get("is_unchanged")
        {
            *is_unchanged = Some(value == Some("t"));
        }
    }
    Ok(())
}

/// Whether the error proves that the server aborted the transaction. SQLSTATE class 08 does not: a
/// pooler uses it for a lost server.
fn has_aborted(error: &Error) -> bool {
    error.as_db_error().is_some_and(|reported| {
        reported.parsed_severity() == Some(Severity::Error)
            && !reported.code().code().starts_with("08")
    })
}
