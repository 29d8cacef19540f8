//! Notices a database that was rolled back: by a restore, or by a failover to an asynchronous standby.
//!
//! A counter, the epoch, advances in the database and then in the masters. It is read in the opposite order,
//! so a database that is behind has lost commits. It is then marked as outdated, in the same commit that
//! removes the evidence, and lifecycle rules and garbage collection stop until a rebuild.

use std::sync::Arc;

use dulse_catalog::{Catalog, CommitOutcome, Problem, Row, Scan, placement::PLACEMENT_KEY};
use dulse_shared::wire::{Code, OUTDATED_KEY};

use super::{placement::Recorded, refusal};

pub(crate) const EPOCH_KEY: &str = "#epoch";
/// Attempts while other gateways change the epoch.
const MAX_ATTEMPTS: usize = 20;

/// A back end, with the placement row that was admitted for it.
pub(super) type Admitted<'a> = (&'a dyn Catalog, Recorded);

/// The epoch of one back end.
#[derive(Clone, Copy)]
struct Epoch {
    value: u64,
    revision: u64,
}

impl Epoch {
    async fn read((catalog, admitted): Admitted<'_>) -> Result<Self, Problem> {
        let rows = catalog.get(&[PLACEMENT_KEY.to_owned(), EPOCH_KEY.to_owned()]).await?;
        let [placement, epoch] = [0, 1].map(|index| rows.get(index).and_then(Option::as_ref));
        if Recorded::of(placement)? != admitted {
            return Err(refusal::is_migrating());
        }
        let Some(Row { revision, value }) = epoch else {
            return Ok(Self { value: 0, revision: 0 });
        };
        let value = value
            .parse()
            .map_err(|_| Problem::new(Code::Corrupt, "the catalog's epoch is invalid"))?;
        Ok(Self { value, revision: *revision })
    }

    /// Returns whether it was unchanged, and so is replaced.
    async fn replace(
        self,
        (catalog, admitted): Admitted<'_>,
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

/// The write that marks a catalog as outdated. Health reports it even if the catalog is empty.
pub(crate) fn marker_row() -> (String, Option<Arc<str>>) {
    (OUTDATED_KEY.to_owned(), Some(r#"{"is_urgent":true}"#.into()))
}

/// The revision of a catalog's marker. A scan, because masters refuse a lookup until volume servers report.
async fn marker(catalog: &dyn Catalog) -> Result<Option<u64>, Problem> {
    let scan = Scan {
        from: OUTDATED_KEY.to_owned(),
        to: format!("{OUTDATED_KEY}\0"),
        limit: 1,
        ..Scan::default()
    };
    Ok(catalog.scan(&scan).await?.items.into_iter().find_map(|item| match item {
        dulse_catalog::Item::Row(_, row) => Some(row.revision),
        dulse_catalog::Item::Prefix(_) => None,
    }))
}

pub(crate) async fn is_marked(catalog: &dyn Catalog) -> Result<bool, Problem> {
    Ok(marker(catalog).await?.is_some())
}

/// Marks the database as outdated if it is behind the masters, or if they have lost their own history.
pub(crate) async fn detect_rollback(
    masters: Admitted<'_>,
    database: Admitted<'_>,
) -> Result<(), Problem> {
    compare(masters, database).await.map(drop)
}

/// Returns the database's epoch, which is no longer behind.
async fn compare(masters: Admitted<'_>, database: Admitted<'_>) -> Result<Epoch, Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let (witnessed, masters_marker) = (Epoch::read(masters).await?, marker(masters.0).await?);
        let found = Epoch::read(database).await?;
        if found.value >= witnessed.value && masters_marker.is_none() {
            return Ok(found);
        }
        let epoch = found.value.max(witnessed.value) + 1;
        if found.replace(database, epoch, Some(marker_row())).await? {
            tracing::error!(
                "the S3 catalog's database or the masters were rolled back, so lifecycle rules and garbage \
                 collection are paused: run `dulse s3 rebuild --replace`"
            );
            witness(masters, epoch).await?;
            if let Some(revision) = masters_marker {
                let mut handed_over = masters.1.guarding(vec![(OUTDATED_KEY.to_owned(), None)]);
                handed_over.expect.push((OUTDATED_KEY.to_owned(), revision));
                // Unless it is committed, the next round repeats it.
                drop(masters.0.commit(&handed_over).await?);
            }
        }
    }
    Err(contended())
}

/// Afterwards, a rollback to any time before the call is detected.
pub(super) async fn advance(masters: Admitted<'_>, database: Admitted<'_>) -> Result<(), Problem> {
    let before = compare(masters, database).await?;
    if before.replace(database, before.value + 1, None).await? {
        return witness(masters, before.value + 1).await;
    }
    // Another gateway has advanced it during this call, which is as good.
    match compare(masters, database).await?.value {
        epoch if epoch > before.value => witness(masters, epoch).await,
        _ => Err(contended()),
    }
}

/// Raises the masters' epoch to one that the database has committed.
async fn witness(masters: Admitted<'_>, epoch: u64) -> Result<(), Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let witnessed = Epoch::read(masters).await?;
        if witnessed.value >= epoch || witnessed.replace(masters, epoch, None).await? {
            return Ok(());
        }
    }
    Err(contended())
}

fn contended() -> Problem {
    Problem::new(Code::Overloaded, "too many gateways change the catalog's epoch: try again")
}
