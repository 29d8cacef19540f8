//! Establishes that a database is the one that the masters name. A new cluster claims a blank one.

use std::sync::Arc;

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Problem,
    placement::{Placement, State},
};
use dulse_shared::id::ClusterId;

use super::{
    epoch_counter::EPOCH_KEY,
    lineage::Backends,
    placement::{PlacementRow, data_ranges, is_empty, placement_row},
    refusal,
};
use crate::Database;

/// The identity of the database that the masters say holds the catalog.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DatabaseBinding {
    pub(super) cluster: ClusterId,
    pub(super) database: u64,
    /// The masters' placement row, which names the database.
    pub(super) masters: PlacementRow,
}

impl DatabaseBinding {
    /// Reads which database the masters name, or `None` if the embedded catalog is current. If the
    /// embedded catalog was never used, `database` is first claimed for the cluster.
    pub(super) async fn read(
        masters: &dyn Catalog,
        database: &dyn Database,
    ) -> Result<Option<Self>, Problem> {
        let mut recorded = PlacementRow::read(masters).await?;
        if recorded.placement.is_none() && is_empty(masters).await? {
            claim(masters, database).await?;
            recorded = PlacementRow::read(masters).await?;
        }
        let named = recorded.placement.zip(recorded.database_in_use());
        Ok(named.map(|(Placement { cluster, .. }, database)| Self {
            cluster,
            database,
            masters: recorded,
        }))
    }

    /// Checks that the placement row `found` belongs to this database and that it holds the current
    /// catalog. Returns its state.
    pub(super) fn admit(self, found: PlacementRow) -> Result<State, Problem> {
        match found.placement {
            None => Err(refusal::is_empty()),
            Some(found) if found.cluster != self.cluster => Err(refusal::is_foreign()),
            Some(found) if found.database == self.database && found.state.is_authoritative() => {
                Ok(found.state)
            }
            Some(_) => Err(refusal::is_not_current()),
        }
    }
}

/// Checks a database that is configured while the embedded catalog is current. It must be blank, or
/// the target or retired source of one of this cluster's migrations.
pub(super) async fn require_unused(
    masters: &dyn Catalog,
    database: &dyn Database,
) -> Result<(), Problem> {
    let advise = |Problem { code, message }| {
        Problem::new(
            code,
            format!("{message}; the catalog is still embedded, so you can remove --catalog-url"),
        )
    };
    match PlacementRow::read(database).await.map_err(advise)?.placement {
        Some(found) if found.cluster != masters.cluster_id().await? => Err(refusal::is_foreign()),
        Some(found) if found.state.is_authoritative() => Err(refusal::is_embedded()),
        _ => Ok(()),
    }
}

/// Claims a database for a cluster whose embedded catalog is unused. The database gets its
/// placement row first, and is not used until the masters name it. Gateways that start together
/// thus agree on the first row written, and masters that were recovered from the volumes find their
/// database again.
async fn claim(masters: &dyn Catalog, database: &dyn Database) -> Result<(), Problem> {
    let cluster = masters.cluster_id().await?;
    if PlacementRow::read(database).await?.placement.is_none() {
        database.create_schema().await?;
        let new =
            Placement { state: State::Current, cluster, database: rand::random(), migration: 0 };
        write_if_unused(database, new, Vec::new()).await?;
    }
    let recorded = PlacementRow::read(database).await?;
    match recorded.placement {
        Some(found) if found.cluster != cluster => Err(refusal::is_foreign()),
        Some(found) if found.state == State::Current => {
            let backends = Backends {
                masters: (masters, PlacementRow::default()),
                database: (database, recorded),
            };
            let rows = backends.link().takeover_rows().await?;
            write_if_unused(masters, Placement { state: State::Retired, ..found }, rows).await
        }
        _ => Err(refusal::is_not_current()),
    }
}

async fn write_if_unused(
    catalog: &dyn Catalog,
    placement: Placement,
    mut rows: Vec<(String, Option<Arc<str>>)>,
) -> Result<(), Problem> {
    rows.extend([placement_row(placement)?, (EPOCH_KEY.to_owned(), None)]);
    let commit = Commit { expect_none: data_ranges(), ..PlacementRow::default().guarding(rows) };
    match catalog.commit(&commit).await? {
        // The caller reads what the winner wrote.
        CommitOutcome::Committed | CommitOutcome::Conflict => Ok(()),
        CommitOutcome::Unknown(problem) => Err(problem),
    }
}
