//! Classifies transaction failures, and decides whether to retry.

use std::{error::Error as _, time::Duration};

use dulse_catalog::{PRIVATE_DETAIL, Problem, protocol::unknown_outcome};
use dulse_shared::wire::Code;
use tokio_postgres::error::{Severity, SqlState};

use super::tls;

/// How often a transaction is retried after a serialization failure. One of the competing
/// transactions commits in each round, so a few retries usually suffice.
const MAX_SERIALIZATION_FAILURES: u32 = 30;
/// How often a transaction is retried after a lost connection. The first retry already uses a new
/// connection.
const MAX_LOST_CONNECTIONS: u32 = 2;
/// How often a transaction is retried after a schema change. Sessions that were in use during the
/// change return to the pool, and each may fail one attempt.
const MAX_SCHEMA_CHANGES: u32 = 10;
/// How many times the upper bound of the random backoff may double.
const MAX_DOUBLINGS: u32 = 7;

/// Why a transaction failed. It was not applied, unless the failure is [`Self::Unknown`].
#[derive(Debug)]
pub(super) enum Failure {
    /// A serialization failure or deadlock. The transaction was rolled back.
    Serialization,
    /// The connection is lost, or its server is no longer the primary.
    Connection(String),
    /// The server is at a connection limit.
    ConnectionLimit(String),
    /// The schema, and with it the isolation protocol, has changed since the connection was opened.
    SchemaChanged(String),
    /// An error that a retry would not fix.
    Final(Problem),
    /// The outcome is unknown: COMMIT may have been executed.
    Unknown(String),
}

impl From<tokio_postgres::Error> for Failure {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(reported) = error.as_db_error() else { return Self::Connection(describe(&error)) };
        // A pooler reports a lost server in class 08.
        let is_fatal = reported.code().code().starts_with("08")
            || matches!(reported.parsed_severity(), Some(Severity::Fatal | Severity::Panic));
        match *reported.code() {
            SqlState::T_R_SERIALIZATION_FAILURE | SqlState::T_R_DEADLOCK_DETECTED => {
                Self::Serialization
            }
            SqlState::UNDEFINED_TABLE => Self::Final(no_catalog()),
            SqlState::UNDEFINED_COLUMN => Self::SchemaChanged(describe(&error)),
            SqlState::READ_ONLY_SQL_TRANSACTION => Self::Connection(describe(&error)),
            SqlState::INSUFFICIENT_PRIVILEGE if !is_fatal => Self::Final(unavailable(format!(
                "{}: the user should own the database",
                describe(&error)
            ))),
            SqlState::OUT_OF_MEMORY if !is_fatal => Self::Final(unavailable(format!(
                "{}: if the lock table is full, raise max_locks_per_transaction",
                describe(&error)
            ))),
            _ if is_fatal => Self::Connection(describe(&error)),
            _ => Self::Final(unavailable(describe(&error))),
        }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Serialization => Self::new(
                Code::Overloaded,
                "too many transactions compete in the catalog's database: try again",
            ),
            Failure::Connection(cause)
            | Failure::ConnectionLimit(cause)
            | Failure::SchemaChanged(cause) => unavailable(cause),
            Failure::Final(problem) => problem,
            Failure::Unknown(cause) => unknown_outcome(unavailable(cause)),
        }
    }
}

/// Counts the failed attempts at one transaction, by cause.
#[derive(Default)]
pub(super) struct Retries {
    serialization_failures: u32,
    lost_connections: u32,
    schema_changes: u32,
}

impl Retries {
    /// Waits until the transaction may be retried. Returns the failure as an error if it is not
    /// retryable or the retries are exhausted.
    pub(super) async fn after(&mut self, failure: Failure) -> Result<(), Problem> {
        match failure {
            Failure::Serialization if self.serialization_failures < MAX_SERIALIZATION_FAILURES => {
                let longest_ms = (1 << self.serialization_failures.min(MAX_DOUBLINGS)) - 1;
                self.serialization_failures += 1;
                if longest_ms > 0 {
                    tokio::time::sleep(Duration::from_millis(rand::random_range(0..=longest_ms)))
                        .await;
                }
                Ok(())
            }
            Failure::Connection(_) if self.lost_connections < MAX_LOST_CONNECTIONS => {
                self.lost_connections += 1;
                Ok(())
            }
            Failure::SchemaChanged(_) if self.schema_changes < MAX_SCHEMA_CHANGES => {
                self.schema_changes += 1;
                Ok(())
            }
            failure => Err(failure.into()),
        }
    }
}

pub(super) fn unavailable(cause: impl std::fmt::Display) -> Problem {
    Problem::new(
        Code::NotReady,
        format!("the S3 catalog's database is unavailable{PRIVATE_DETAIL}{cause}"),
    )
}

fn no_catalog() -> Problem {
    Problem::new(Code::NotFound, "the database has no catalog")
}

/// Formats an error without the server's DETAIL field, which may quote a row.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(reported), _) => {
            format!("{} (SQLSTATE {})", reported.message(), reported.code().code())
        }
        (None, Some(cause)) => tls::with_advice(format!("{error}: {cause}")),
        (None, None) => error.to_string(),
    }
}
