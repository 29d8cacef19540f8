//! Detects which database engine a server runs, for the places where portable SQL is not enough.

use tokio_postgres::{Client, Error};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Engine {
    Postgres,
    Cockroach,
    Yugabyte,
}

impl Engine {
    pub(super) async fn of(client: &Client) -> Result<Self, Error> {
        let version: String = client.query_typed_one("SELECT version()", &[]).await?.try_get(0)?;
        Ok(match version {
            _ if version.contains("CockroachDB") => Self::Cockroach,
            _ if version.contains("-YB-") => Self::Yugabyte,
            _ => Self::Postgres,
        })
    }
}
