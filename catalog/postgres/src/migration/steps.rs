//! The steps of a migration, and where an interrupted one continues.

use std::{fmt, sync::Arc};

use dulse_catalog::{
    Catalog, Problem,
    changes::{log, trim},
    placement::{MIGRATION_KEY, Placement, State},
};
use dulse_shared::{id::ClusterId, wire::Code};
use serde::Serialize;

use super::{
    copy::MigrationBackend,
    digest::digest,
    progress::{Migrated, Progress},
    readiness::require_ready_gateways,
    transfer::Transfer,
};
use crate::{
    Database,
    selection::{
        Backends, CURSOR_KEY, EPOCH_KEY, PlacementRow, activate, complete_at, is_empty, is_foreign,
        is_online, resumable, thaw,
    },
};

/// How often a migration may pause writes to attempt the switch. Each pause may last several
/// seconds.
const MAX_PAUSES: usize = 3;
const OTHER_DIRECTION: &str =
    "a migration in the other direction is unfinished: finish or --abort it";

/// Where a catalog is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Backend {
    /// The catalog is stored in the masters.
    Embedded,
    /// The catalog is stored in a database.
    Postgres,
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Embedded => "the embedded catalog",
            Self::Postgres => "PostgreSQL",
        })
    }
}

/// Moves a cluster's catalog between back ends. Every method can be interrupted and repeated.
pub struct Migration {
    pub(super) masters: Arc<dyn Catalog>,
    pub(super) database: Option<Arc<dyn Database>>,
}

/// The placement rows of the masters and the database.
#[derive(Clone, Copy)]
pub(super) struct Placements {
    pub(super) cluster: ClusterId,
    pub(super) masters: PlacementRow,
    pub(super) database: PlacementRow,
}

impl Placements {
    /// Returns the database's state, or `None` unless the masters name this database as the one in
    /// use.
    pub(super) fn database_in_use(self) -> Option<State> {
        let named = self.masters.database_in_use()?;
        self.database.placement.filter(|found| found.database == named).map(|found| found.state)
    }
}

pub(super) fn refused(message: &str) -> Problem {
    Problem::new(Code::Conflict, message)
}

impl Migration {
    /// Creates a handle for migrations. Without a `database`, operations that need one fail.
    pub fn new(masters: Arc<dyn Catalog>, database: Option<Arc<dyn Database>>) -> Self {
        Self { masters, database }
    }

    pub(super) fn database(&self) -> Result<&dyn Database, Problem> {
        let missing =
            || refused("this needs the database: pass --catalog-url or set DULSE_CATALOG_URL");
        self.database.as_deref().ok_or_else(missing)
    }

    /// Reads the placement rows of both back ends. Fails if the database belongs to another
    /// cluster.
    pub(super) async fn placements(&self) -> Result<Placements, Problem> {
        self.masters.feature_level().await?.require_lowest()?;
        let cluster = self.masters.cluster_id().await?;
        let masters = PlacementRow::read(&*self.masters).await?;
        let database = PlacementRow::read(self.database()?).await?;
        if database.placement.is_some_and(|found| found.cluster != cluster) {
            return Err(is_foreign());
        }
        Ok(Placements { cluster, masters, database })
    }

    pub(super) fn backends(&self, now: Placements) -> Result<Backends<'_>, Problem> {
        let masters = (&*self.masters, now.masters);
        Ok(Backends { masters, database: (self.database()?, now.database) })
    }

    /// Returns writable handles for the masters and the database, in that order.
    pub(super) fn targets(
        &self,
        now: Placements,
    ) -> Result<(MigrationBackend<'_>, MigrationBackend<'_>), Problem> {
        Ok((
            MigrationBackend::new(&*self.masters, now.masters),
            MigrationBackend::new(self.database()?, now.database),
        ))
    }

    /// Moves the catalog to the back end `to`. Returns `None` if it is already there.
    pub async fn migrate(
        &self,
        to: Backend,
        progress: &(dyn Fn(Progress) + Sync),
    ) -> Result<Option<Migrated>, Problem> {
        self.run(to, progress).await
    }

    async fn run(
        &self,
        to: Backend,
        progress: &(dyn Fn(Progress) + Sync),
    ) -> Result<Option<Migrated>, Problem> {
        let Some((source, target)) = self.begin(to).await? else { return Ok(None) };
        let mut transfer = Transfer::open(source, target, progress).await?;
        if source.placement.state() != Some(State::Retired) {
            copy_and_retire(&mut transfer, to).await?;
        } else if transfer.verified().is_none()
            && complete_at(source.catalog, target.catalog).await?
                != Some(transfer.cursor_revision())
        {
            // The target was restored to an earlier time, so check it again. No back end serves
            // meanwhile. It is also copied again unless the source was pruned, which `is_online`
            // tells.
            transfer.restore(is_online(source.catalog).await?).await?;
        }
        progress(Progress::Retired);
        activate(
            source.catalog,
            target.admitted(),
            transfer.cursor_revision(),
            to == Backend::Postgres,
        )
        .await?;
        progress(Progress::Switched);
        match transfer.verified() {
            Some(migrated) => Ok(Some(migrated)),
            None => digest(source.catalog).await.map(Some).map_err(|problem| {
                refused(&format!(
                    "the migration is complete, but its digest cannot be computed: {problem}"
                ))
            }),
        }
    }

    /// Begins or resumes a migration, and returns its source and target. Returns `None` if the
    /// catalog is already at `to`.
    async fn begin(
        &self,
        to: Backend,
    ) -> Result<Option<(MigrationBackend<'_>, MigrationBackend<'_>)>, Problem> {
        let now = self.placements().await?;
        let (masters, database) = self.targets(now)?;
        let (mut source, mut target) = match to {
            Backend::Postgres => (masters, database),
            Backend::Embedded => (database, masters),
        };
        if resumable(target.placement, source.placement) {
            return Err(refused(OTHER_DIRECTION));
        }
        if !resumable(source.placement, target.placement) {
            let Some(receiving) = self.new_target_placement(to, now).await? else {
                return Ok(None);
            };
            let stale = [CURSOR_KEY, MIGRATION_KEY].map(|key| (key.to_owned(), None));
            target = target.change(receiving, [&stale[..], &log::ending()].concat()).await?;
            // Delete the target's old change log, because its next one numbers its segments from 1
            // again.
            trim(target.catalog).await?;
            self.database()?.upgrade_schema().await;
            // Ask before the source changes, so that a refusal leaves no migration unfinished.
            if to == Backend::Postgres {
                require_ready_gateways(source, target).await?;
            }
            let (state, marker) = if source.catalog.logs_changes().await? {
                (State::Current, Some("".into()))
            } else {
                (State::Frozen, None)
            };
            let rows = vec![(MIGRATION_KEY.to_owned(), marker)];
            source = source.change(Placement { state, ..receiving }, rows).await?;
        }
        self.backends(self.placements().await?)?.exclude_clones().await?;
        source.placement = thaw(source.admitted()).await?;
        Ok(Some((source, target)))
    }

    /// Returns the target's placement for a new migration, or `None` if the catalog is already at
    /// `to`. Fails unless the source is current and the target may be overwritten.
    async fn new_target_placement(
        &self,
        to: Backend,
        now: Placements,
    ) -> Result<Option<Placement>, Problem> {
        let backends = self.backends(now)?;
        let database = self.database()?;
        let in_use = now.database_in_use().filter(|state| state.is_authoritative());
        let id = match (to, now.masters.database_in_use(), in_use) {
            (_, Some(_), None) => {
                return Err(refused(
                    "the database does not have the cluster's current catalog: correct --catalog-url, or see \
                     `dulse s3 catalog status`",
                ));
            }
            (Backend::Postgres, Some(_), Some(State::Current)) => return Ok(None),
            (Backend::Embedded, None, _) if now.masters.state() != Some(State::Frozen) => {
                return Ok(None);
            }
            (Backend::Postgres, Some(_), _) | (Backend::Embedded, None, _) => {
                return Err(refused(OTHER_DIRECTION));
            }
            (Backend::Embedded, Some(id), _) => {
                backends.verify().await?;
                database.upgrade_schema().await;
                if let Some(error) = database.upgrade_error() {
                    return Err(refused(&format!(
                        "the database's schema must be upgraded first: {error}"
                    )));
                }
                id
            }
            (Backend::Postgres, None, _) => {
                database.create_schema().await?;
                let is_stale = now.database.state().is_some_and(|state| !state.is_authoritative());
                if !is_stale && !is_empty(database).await? {
                    return Err(refused(
                        "the database already has a catalog, which may be the newer one: use an empty \
                         database, or see `dulse s3 catalog replace --help`",
                    ));
                }
                backends.require_owner().await?;
                rand::random()
            }
        };
        let migration = rand::random_range(1..=u64::MAX);
        Ok(Some(Placement {
            state: State::Receiving,
            cluster: now.cluster,
            database: id,
            migration,
        }))
    }
}

async fn copy_and_retire(transfer: &mut Transfer<'_>, to: Backend) -> Result<(), Problem> {
    let catalog = transfer.source.catalog;
    if !is_online(catalog).await? {
        (transfer.progress)(Progress::Paused);
        transfer.synchronize().await?;
        transfer.save_result(digest(catalog).await?).await?;
        return retire(transfer, to, None).await;
    }
    for _ in 0..MAX_PAUSES {
        transfer.synchronize().await?;
        // Gateways may have started or restarted during the copy.
        if to == Backend::Postgres
            && require_ready_gateways(transfer.source, transfer.target).await?
        {
            // Copy what changed during the wait now, and not during the pause.
            transfer.synchronize().await?;
        }
        let finished = pause_and_retire(transfer, to).await;
        if finished == Ok(true) {
            return Ok(());
        }
        transfer.refresh_source().await?;
        if transfer.source.placement.state() == Some(State::Retired) {
            return finished.map(drop);
        }
        // A gateway may have ended the pause already.
        transfer.source.placement = thaw(transfer.source.admitted()).await?;
        if let Err(error) = finished {
            tracing::warn!("the last step of the migration failed, and writes go on: {error}");
        }
    }
    let message = "the last changes could not be copied within the pause that gateways allow: try again \
                   under less load";
    Err(Problem::new(Code::Overloaded, message))
}

/// Pauses writes, copies the last changes, and retires the source. Returns false, without retiring
/// it, if those changes do not complete the copy.
async fn pause_and_retire(transfer: &mut Transfer<'_>, to: Backend) -> Result<bool, Problem> {
    let frozen = transfer.source.placement.in_state(State::Frozen)?;
    transfer.source = transfer.source.change(frozen, Vec::new()).await?;
    (transfer.progress)(Progress::Paused);
    if to == Backend::Embedded {
        // The database may have been rolled back since the migration began. That could not be
        // detected after the switch.
        let masters = transfer.target.admitted();
        let database = transfer.source.admitted();
        Backends { masters, database }.verify().await?;
    }
    let Some(proof) = transfer.finish().await? else { return Ok(false) };
    retire(transfer, to, Some(proof)).await.map(|()| true)
}

/// Retires the source. Fails unless it has been frozen ever since the transfer read its placement.
async fn retire(
    transfer: &Transfer<'_>,
    to: Backend,
    proof: Option<Arc<str>>,
) -> Result<(), Problem> {
    let source = transfer.source;
    let mut rows = log::ending();
    if source.placement.state() != Some(State::Frozen) {
        return Err(refused(
            "the source still accepts writes: --abort the migration, and run it again",
        ));
    }
    rows.push((MIGRATION_KEY.to_owned(), proof));
    // The masters' rollback counter belongs to an earlier database.
    rows.extend((to == Backend::Postgres).then(|| (EPOCH_KEY.to_owned(), None)));
    source.change(source.placement.in_state(State::Retired)?, rows).await.map(drop)
}
