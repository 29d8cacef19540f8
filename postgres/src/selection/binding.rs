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
    placement::{Recorded, data_ranges, is_empty, placement_row},
    refusal::{self, REFUSED},
};
use crate::{Database, database::FEATURE_LEVEL};

/// The database that the masters name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Binding {
    pub(super) cluster: ClusterId,
    pub(super) database: u64,
    /// The masters' row that names it.
    pub(super) masters: Recorded,
}

impl Binding {
    /// Reads the masters' current binding: None if their own catalog is current. If that was never used, `database` is
    /// claimed for the cluster.
    pub(super) async fn read(
        masters: &dyn Catalog,
        database: &dyn Database,
    ) -> Result<Option<Self>, Problem> {
        let mut recorded = Recorded::read(masters).await?;
        if recorded.placement.is_none() && is_empty(masters).await? {
            claim(masters, database).await?;
            recorded = Recorded::read(masters).await?;
        }
        let named = recorded.placement.zip(recorded.database_in_use());
        Ok(named.map(|(Placement { cluster, .. }, database)| Self {
            cluster,
            database,
            masters: recorded,
        }))
    }

    /// The state of a database whose row is `found`, if it is this one.
    pub(super) fn admit(self, found: Recorded) -> Result<State, Problem> {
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

/// Beside a current embedded catalog, a database may only be the target or the source of a migration.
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
    match Recorded::read(database).await.map_err(advise)?.placement {
        Some(found) if found.cluster != masters.cluster_id().await? => Err(refusal::is_foreign()),
        Some(found) if found.state.is_authoritative() => Err(refusal::is_embedded()),
        _ => Ok(()),
    }
}

pub(crate) async fn require_feature_level(masters: &dyn Catalog) -> Result<(), Problem> {
    if masters.feature_level().await? >= FEATURE_LEVEL {
        Ok(())
    } else {
        Err(Problem::new(
            REFUSED,
            "older gateways would ignore the database: upgrade every server, then run `dulse cluster \
             finalize-upgrade`",
        ))
    }
}

/// The database is marked first, and is not used until the masters name it. Gateways that start together
/// agree on the first mark. Masters that were recovered from the volumes find their database again.
async fn claim(masters: &dyn Catalog, database: &dyn Database) -> Result<(), Problem> {
    require_feature_level(masters).await?;
    let cluster = masters.cluster_id().await?;
    if Recorded::read(database).await?.placement.is_none() {
        database.create_schema().await?;
        let new =
            Placement { state: State::Current, cluster, database: rand::random(), migration: 0 };
        write_if_unused(database, new, Vec::new()).await?;
    }
    let recorded = Recorded::read(database).await?;
    match recorded.placement {
        Some(found) if found.cluster != cluster => Err(refusal::is_foreign()),
        Some(found) if found.state == State::Current => {
            let backends = Backends {
                masters: (masters, Recorded::default()),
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
    let commit = Commit { expect_none: data_ranges(), ..Recorded::default().guarding(rows) };
    match catalog.commit(&commit).await? {
        // The caller reads what the winner wrote.
        CommitOutcome::Committed | CommitOutcome::Conflict => Ok(()),
        CommitOutcome::Unknown(problem) => Err(problem),
    }
}
