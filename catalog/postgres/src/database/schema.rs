//! Creates and upgrades the tables. Each statement that creates them is idempotent, because several
//! gateways may run it, and because distributed engines change schemas outside of transactions.

use dulse_catalog::Problem;
use dulse_shared::wire::Code;
use tokio_postgres::{SimpleQueryMessage, error::SqlState};

use super::{connection::Connection, engine::Engine, failure::Failure, protocol::Protocol};

const CREATE_VERSION_1: [&str; 3] = [
    "CREATE TABLE IF NOT EXISTS dulse_rows (
        key bytea NOT NULL,
        revision int8 NOT NULL,
        checksum int8 NOT NULL,
        value bytea NOT NULL,
        PRIMARY KEY (key)
    )",
    "CREATE TABLE IF NOT EXISTS dulse_schema (version int8 PRIMARY KEY)",
    "INSERT INTO dulse_schema (version) VALUES (1) ON CONFLICT DO NOTHING",
];
const READ_VERSION: &str = "SELECT coalesce(max(version), 0) FROM dulse_schema";
const READ_COLUMNS: &str = "SELECT * FROM dulse_rows LIMIT 0";
const HAS_CITUS: &str = "SELECT count(to_regclass('pg_dist_partition'))";
const COUNT_DISTRIBUTED: &str = "SELECT count(*) FROM pg_dist_partition
    WHERE logicalrelid IN ('dulse_rows'::regclass, 'dulse_schema'::regclass)";
/// A text replacement that makes YugabyteDB shard the table by range. By default it hashes the key,
/// which prevents range scans. PostgreSQL has no such syntax.
const RANGE_SHARDED: (&str, &str) = ("PRIMARY KEY (key)", "PRIMARY KEY (key ASC)");

/// Creates the tables unless they exist.
pub(super) async fn create(connection: &Connection) -> Result<(), Failure> {
    match connection.execute(READ_VERSION).await {
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => {}
        messages => match supported_version(&messages?)? {
            0 => {}
            _ => return Ok(()),
        },
    }
    let engine = Engine::of(&connection.client).await?;
    for statement in CREATE_VERSION_1 {
        let statement = match engine {
            Engine::Yugabyte => statement.replace(RANGE_SHARDED.0, RANGE_SHARDED.1),
            _ => statement.to_owned(),
        };
        connection.execute(&statement).await.map_err(as_race)?;
    }
    Ok(())
}

/// Detects the isolation protocol from the existing tables. Missing tables are not created, because
/// a restore may be about to do that.
pub(super) async fn protocol(connection: &Connection) -> Result<Protocol, Failure> {
    let messages = connection.execute(&format!("{READ_VERSION}; {READ_COLUMNS}")).await?;
    supported_version(&messages)?;
    let has_column = |name: &str| {
        messages.iter().any(|message| match message {
            SimpleQueryMessage::RowDescription(columns) => {
                columns.iter().any(|it| it.name() == name)
            }
            _ => false,
        })
    };
    let found = Protocol::ALL.into_iter().find(|protocol| has_column(protocol.checksum_column()));
    Ok(found.unwrap_or(Protocol::Serializable))
}

/// Upgrades the schema to a newer protocol, which older gateways cannot use.
///
/// Renaming the column waits for transactions that use the table and blocks new ones meanwhile,
/// hence the short lock timeout.
pub(super) async fn upgrade(
    connection: &Connection,
    from: Protocol,
    to: Protocol,
) -> Result<(), Failure> {
    let old = from.checksum_column();
    let new = to.checksum_column();
    let version = to.schema_version();
    // Lock the tables in the same order as commits do.
    let statements = format!(
        "SET LOCAL lock_timeout = '250ms';
        INSERT INTO dulse_schema (version) SELECT generate_series(2, {version}) ON CONFLICT DO NOTHING;
        ALTER TABLE dulse_rows RENAME COLUMN {old} TO {new}"
    );
    Ok(connection.execute(&statements).await.map(drop)?)
}

pub(super) async fn refuse_citus(connection: &Connection) -> Result<(), Failure> {
    for query in [HAS_CITUS, COUNT_DISTRIBUTED] {
        if first_number(&connection.execute(query).await?) == Some(0) {
            return Ok(());
        }
    }
    let message = "Citus distributes the catalog's tables, and has no snapshot across nodes, so requests could \
                   miss or lose objects: call undistribute_table() on dulse_rows and dulse_schema";
    Err(Failure::Final(Problem::new(Code::Conflict, message)))
}

/// Returns the first column of the first result row as a number, or `None` if it is missing or
/// NULL.
pub(super) fn first_number(messages: &[SimpleQueryMessage]) -> Option<i64> {
    let row = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => Some(row),
        _ => None,
    });
    row?.try_get(0).ok()??.parse().ok()
}

fn supported_version(messages: &[SimpleQueryMessage]) -> Result<i64, Failure> {
    let newest = Protocol::NEWEST.schema_version();
    match first_number(messages).unwrap_or(0) {
        version if version <= newest => Ok(version),
        version => Err(Failure::Final(Problem::new(
            Code::Conflict,
            format!(
                "the database has schema version {version}, and this build supports {newest}: \
                 upgrade dulse"
            ),
        ))),
    }
}

pub(super) fn needs_postgres() -> Problem {
    let message = "the database has schema version 2 or later, which needs PostgreSQL itself: move the catalog to \
                   another engine with `dulse s3 catalog migrate`, not with a dump";
    Problem::new(Code::Conflict, message)
}

/// Converts an error from creating the tables, treating a race with a concurrent creation as
/// retryable. `IF NOT EXISTS` does not prevent that race, and YugabyteDB reports it as an internal
/// error.
fn as_race(error: tokio_postgres::Error) -> Failure {
    let races = [
        SqlState::UNIQUE_VIOLATION,
        SqlState::DUPLICATE_TABLE,
        SqlState::DUPLICATE_OBJECT,
        SqlState::INTERNAL_ERROR,
    ];
    if error.code().is_some_and(|code| races.contains(code)) {
        Failure::Serialization
    } else {
        error.into()
    }
}
