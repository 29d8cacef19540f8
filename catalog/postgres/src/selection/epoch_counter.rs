//! Detects a rollback of the database to a time below feature level 3.
//!
//! A rollback counter (the row `#epoch`) then advanced in the database and then in the masters. It is
//! read in the opposite order, so a database with the lower value has lost commits. The commit that
//! raises its counter again also marks it as outdated, which stops lifecycle rules and garbage
//! collection until a rebuild.

use std::sync::Arc;

use dulse_catalog::{
    CommitOutcome, Problem, Row,
    lineage::{marker_revision, marker_row},
    placement::{PLACEMENT_KEY, paused},
};
use dulse_shared::wire::{Code, OUTDATED_KEY};

use super::placement::{BackendWithPlacement, PlacementRow};

pub(crate) const EPOCH_KEY: &str = "#epoch";
/// The maximum number of attempts while other gateways keep changing the rollback counter.
const MAX_ATTEMPTS: usize = 20;

/// One back end's rollback counter, with the revision of its row.
#[derive(Clone, Copy)]
struct RollbackCounter {
    value: u64,
    revision: u64,
}

impl RollbackCounter {
    async fn read((catalog, admitted): BackendWithPlacement<'_>) -> Result<Self, Problem> {
        let rows = catalog.get(&[PLACEMENT_KEY.to_owned(), EPOCH_KEY.to_owned()]).await?;
        let [placement, epoch] = [0, 1].map(|index| rows.get(index).and_then(Option::as_ref));
        if PlacementRow::of(placement)? != admitted {
            return Err(paused());
        }
        let Some(Row { revision, value }) = epoch else {
            return Ok(Self { value: 0, revision: 0 });
        };
        let value = value
            .parse()
            .map_err(|_| Problem::new(Code::Corrupt, "the catalog's epoch is invalid"))?;
        Ok(Self { value, revision: *revision })
    }

    /// Sets the counter to `value` and writes `other_rows`, unless the counter has changed since it
    /// was read. Returns whether the commit succeeded.
    async fn replace(
        self,
        (catalog, admitted): BackendWithPlacement<'_>,
        value: u64,
        other_rows: Option<(String, Option<Arc<str>>)>,
    ) -> Result<bool, Problem> {
        let epoch = (EPOCH_KEY.to_owned(), Some(value.to_string().into()));
        let mut commit = admitted.guarding(other_rows.into_iter().chain([epoch]).collect());
        commit.expect.push((EPOCH_KEY.to_owned(), self.revision));
        match catalog.commit(&commit).await? {
            CommitOutcome::Unknown(problem) => Err(problem),
            outcome => Ok(outcome == CommitOutcome::Committed),
        }
    }
}

/// Marks the database as outdated if its rollback counter is lower than the masters', or if the
/// masters are marked as outdated themselves.
pub(super) async fn detect_rollback(
    masters: BackendWithPlacement<'_>,
    database: BackendWithPlacement<'_>,
) -> Result<(), Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let witnessed = RollbackCounter::read(masters).await?;
        let masters_marker = marker_revision(masters.0).await?;
        let found = RollbackCounter::read(database).await?;
        if found.value >= witnessed.value && masters_marker.is_none() {
            return Ok(());
        }
        let epoch = found.value.max(witnessed.value) + 1;
        if found.replace(database, epoch, Some(marker_row())).await? {
            log_rollback();
            witness(masters, epoch).await?;
            if let Some(revision) = masters_marker {
                let mut handed_over = masters.1.guarding(vec![(OUTDATED_KEY.to_owned(), None)]);
                handed_over.expect.push((OUTDATED_KEY.to_owned(), revision));
                // If this commit fails, the next iteration repeats it.
                drop(masters.0.commit(&handed_over).await?);
            }
        }
    }
    Err(contended())
}

/// Raises the masters' rollback counter to a value that the database has committed.
async fn witness(masters: BackendWithPlacement<'_>, epoch: u64) -> Result<(), Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let witnessed = RollbackCounter::read(masters).await?;
        if witnessed.value >= epoch || witnessed.replace(masters, epoch, None).await? {
            return Ok(());
        }
    }
    Err(contended())
}

pub(super) fn log_rollback() {
    tracing::error!(
        "the S3 catalog's database, the masters or a volume server was rolled back, so lifecycle rules and \
         garbage collection are paused: run `dulse s3 rebuild --replace`"
    );
}

fn contended() -> Problem {
    Problem::new(Code::Overloaded, "too many gateways change the catalog's epoch: try again")
}
