//! A gateway's proof that it can follow a migration to a database.
//!
//! The migrating command asks with a row in the masters. A gateway answers with a row in the target,
//! which takes the right URL, a route to the server, and the privilege to write.

use dulse_catalog::{Catalog, CommitOutcome, Problem, placement::State};

use super::{placement::PlacementRow, refusal};

/// The key of the masters' row that asks the gateways to answer. Its value is the target's id.
pub(crate) const QUESTION_KEY: &str = "#ready";
/// The key prefix of the target's rows with the answers. Each value is a gateway's `host:port`.
pub(crate) const ANSWER_PREFIX: &str = "#ready/";

/// Answers each question once, on behalf of one gateway process.
pub(super) struct Responder {
    gateway: String,
    /// The key of this process's answer. It is random, because gateways may share an address.
    key: String,
    /// The catalog revision of the last readiness request that this gateway answered.
    answered: u64,
    /// The most recently logged error.
    error: Option<Problem>,
}

impl Responder {
    pub(super) fn new(gateway: String) -> Self {
        let key = format!("{ANSWER_PREFIX}{:016x}", rand::random::<u64>());
        Self { gateway, key, answered: 0, error: None }
    }

    /// Answers a new question, or logs why this gateway cannot.
    pub(super) async fn respond(&mut self, masters: &dyn Catalog, database: &dyn Catalog) {
        // The masters report their own faults.
        let Ok(mut rows) = masters.get(&[QUESTION_KEY.to_owned()]).await else { return };
        let Some(question) = rows.pop().flatten().filter(|row| row.revision != self.answered)
        else {
            return;
        };
        let error = self.answer(database, &question.value).await.err();
        match &error {
            None => self.answered = question.revision,
            Some(error) if self.error.as_ref() != Some(error) => {
                tracing::warn!("S3: this gateway cannot follow the catalog's migration: {error}");
            }
            Some(_) => {}
        }
        self.error = error;
    }

    async fn answer(&self, database: &dyn Catalog, target_id: &str) -> Result<(), Problem> {
        let found = PlacementRow::read(database).await?;
        let is_target = found.placement.is_some_and(|placement| {
            placement.state == State::Receiving && placement.database.to_string() == target_id
        });
        if !is_target {
            return Err(refusal::is_not_target());
        }
        let answer = (self.key.clone(), Some(self.gateway.as_str().into()));
        match database.commit(&found.guarding(vec![answer])).await? {
            CommitOutcome::Committed => Ok(()),
            CommitOutcome::Conflict => Err(refusal::is_not_target()),
            CommitOutcome::Unknown(problem) => Err(problem),
        }
    }
}
