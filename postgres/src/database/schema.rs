//! The tables, and their migrations. Each statement can be repeated, because several gateways may run it,
//! and because distributed engines change schemas outside of transactions.

use dulse_catalog::Problem;
use dulse_shared::wire::Code;
use tokio_postgres::{Client, error::SqlState};

use super::{engine::Engine, failure::Failure};

/// The statements that lead to each version, from 1.
const MIGRATIONS: [&[&str]; 1] = [&[
    "CREATE TABLE IF NOT EXISTS dulse_rows (
        key bytea NOT NULL,
        revision int8 NOT NULL,
        checksum int8 NOT NULL,
        value bytea NOT NULL,
        PRIMARY KEY (key)
    )",
    "CREATE TABLE IF NOT EXISTS dulse_schema (version int8 PRIMARY KEY)",
]];
const READ_VERSION: &str = "SELECT coalesce(max(version), 0) FROM dulse_schema";
const ADD_VERSION: &str = "INSERT INTO dulse_schema (version) VALUES ($1) ON CONFLICT DO NOTHING";
/// YugabyteDB would otherwise hash the key, and could not scan a range. PostgreSQL has no such syntax.
const RANGE_SHARDED: (&str, &str) = ("PRIMARY KEY (key)", "PRIMARY KEY (key ASC)");

/// Creates the tables unless they exist.
pub(super) async fn create(client: &Client) -> Result<(), Failure> {
    match version(client).await {
        Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => migrate(client, 0).await,
        version => migrate(client, version?).await,
    }
}

/// Brings existing tables to this build's version. It creates none: a restore may be about to do that.
pub(super) async fn upgrade(client: &Client) -> Result<(), Failure> {
    match version(client).await? {
        0 => Ok(()),
        version => migrate(client, version).await,
    }
}

async fn version(client: &Client) -> Result<i64, tokio_postgres::Error> {
    client.query_one(READ_VERSION, &[]).await?.try_get(0)
}

async fn migrate(client: &Client, current: i64) -> Result<(), Failure> {
    let newest = MIGRATIONS.len() as i64;
    if current > newest {
        return Err(Failure::Final(Problem::new(
            Code::Conflict,
            format!(
                "the database has schema version {current}, and this build supports {newest}: upgrade dulse"
            ),
        )));
    }
    for (version, statements) in (1_i64..).zip(MIGRATIONS).filter(|(version, _)| *version > current)
    {
        let engine = Engine::of(client).await?;
        for statement in statements {
            let statement = match engine {
                Engine::Yugabyte => statement.replace(RANGE_SHARDED.0, RANGE_SHARDED.1),
                _ => (*statement).to_owned(),
            };
            client.batch_execute(&statement).await.map_err(as_race)?;
        }
        client.execute(ADD_VERSION, &[&version]).await?;
    }
    Ok(())
}

/// `IF NOT EXISTS` does not see a table that another session is creating. YugabyteDB has no code for that.
fn as_race(error: tokio_postgres::Error) -> Failure {
    let races = [
        SqlState::UNIQUE_VIOLATION,
        SqlState::DUPLICATE_TABLE,
        SqlState::DUPLICATE_OBJECT,
        SqlState::INTERNAL_ERROR,
    ];
    match error.code().is_some_and(|code| races.contains(code)) {
        true => Failure::Serialization,
        false => error.into(),
    }
}
