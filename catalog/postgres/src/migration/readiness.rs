//! Checks that every gateway can use the database before the catalog moves there. A gateway that
//! cannot would refuse all requests after the switch.
//!
//! The gateways are those that have registered in the source. Releases that do not answer count as
//! not ready.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{Catalog, Item, Problem, Row, Scan};
use dulse_shared::{
    clock::Clock,
    wire::{Code, behind_all},
};
use serde::Deserialize;

use super::copy::{MigrationBackend, PAGE_ROWS, with_retries};
use crate::selection::{ANSWER_PREFIX, QUESTION_KEY};

/// How long a running gateway gets to answer. It looks for the question every second.
const ANSWER_LIMIT: Duration = Duration::from_secs(if cfg!(test) { 6 } else { 10 });
/// How long the command waits for a registration that may be stale to expire. A gateway leaves one
/// behind if it is killed, or if it restarts at another address.
const EXPIRY_LIMIT: Duration = Duration::from_secs(if cfg!(test) { 14 } else { 70 });
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The key prefix of the gateways' registrations, as `s3/FORMAT.md` defines it.
const REGISTRATION_PREFIX: &str = "g";
/// The maximum number of gateways that a refusal names.
const MAX_NAMED: usize = 8;

#[derive(Deserialize)]
struct Registration {
    /// The gateway's `host:port`.
    gateway: String,
}

type Rows = Vec<(Arc<str>, Row)>;

/// Fails unless every registered gateway writes to `database`. Returns whether there was any gateway
/// to wait for.
pub(super) async fn require_ready_gateways(
    masters: MigrationBackend<'_>,
    database: MigrationBackend<'_>,
) -> Result<bool, Problem> {
    let registered = rows_under(masters.catalog, REGISTRATION_PREFIX).await?;
    if registered.is_empty() {
        return Ok(false);
    }
    delete_answers(database).await?;
    let target_id = database.placement.placement.map_or(0, |placement| placement.database);
    masters.write(vec![(QUESTION_KEY.to_owned(), Some(target_id.to_string().into()))]).await?;
    let silent = await_answers(masters.catalog, database.catalog, &registered).await?;
    masters.write(vec![(QUESTION_KEY.to_owned(), None)]).await?;
    delete_answers(database).await?;
    if silent.is_empty() { Ok(true) } else { Err(not_ready(&silent)) }
}

/// Waits until every gateway has answered, or until it is clear that one will not. Returns the
/// addresses of those that have not. `earlier` has the registrations from before the question.
async fn await_answers(
    masters: &dyn Catalog,
    database: &dyn Catalog,
    earlier: &Rows,
) -> Result<Vec<String>, Problem> {
    let asked_at = Clock::System.boot();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let waited = Clock::System.since(asked_at);
        let mut registered = rows_under(masters, REGISTRATION_PREFIX).await?;
        let answers = rows_under(database, ANSWER_PREFIX).await?;
        let silent = silent_among(&registered, &answers);
        // A gateway that has renewed its registration is running.
        registered.retain(|row| !earlier.contains(row));
        let is_hopeless = answers.is_empty() || !silent_among(&registered, &answers).is_empty();
        let limit = if is_hopeless { ANSWER_LIMIT } else { EXPIRY_LIMIT };
        if silent.is_empty() || waited >= limit {
            return Ok(silent);
        }
    }
}

/// Returns the address of each registered gateway that has not answered. Gateways that share an
/// address need one answer each.
fn silent_among(registered: &Rows, answers: &Rows) -> Vec<String> {
    let mut answered: Vec<&str> = answers.iter().map(|(_, row)| &*row.value).collect();
    let mut silent = Vec::new();
    for (key, row) in registered {
        let registration = serde_json::from_str::<Registration>(&row.value);
        let gateway = registration.map_or_else(|_| key.to_string(), |it| it.gateway);
        if let Some(position) = answered.iter().position(|address| *address == gateway) {
            answered.swap_remove(position);
        } else {
            silent.push(gateway);
        }
    }
    silent
}

async fn delete_answers(database: MigrationBackend<'_>) -> Result<(), Problem> {
    let answers = rows_under(database.catalog, ANSWER_PREFIX).await?;
    let deletions: Vec<_> = answers.into_iter().map(|(key, _)| (key, None)).collect();
    database.apply(&deletions).await
}

async fn rows_under(catalog: &dyn Catalog, prefix: &str) -> Result<Rows, Problem> {
    let mut rows = Vec::new();
    let mut next = Some(prefix.to_owned());
    while let Some(from) = next {
        let to = behind_all(prefix).unwrap_or_default();
        let scan = Scan { from, to, limit: PAGE_ROWS, ..Scan::default() };
        let page = with_retries(|| catalog.scan(&scan)).await?;
        for item in page.items {
            if let Item::Row(key, row) = item {
                rows.push((key, row));
            }
        }
        next = page.next;
    }
    Ok(rows)
}

fn not_ready(silent: &[String]) -> Problem {
    let mut names = silent[..silent.len().min(MAX_NAMED)].join(", ");
    if silent.len() > MAX_NAMED {
        names += &format!(" and {} more", silent.len() - MAX_NAMED);
    }
    let message = format!(
        "the catalog was not switched, because these gateways have not reached the database: {names}. \
         Restart each with this release and this --catalog-url, and run the command again. If their URL \
         has another user, first drop the tables, and then run the command with their URL. A gateway \
         that has the URL logs why it fails. One that is down is forgotten once another has run for a minute"
    );
    Problem::new(Code::Conflict, message)
}
