//! Migration status and abort, pruning of the retired source, and replacement of a lost catalog.

use dulse_catalog::{
    Problem,
    changes::{drop_all_slots, trim},
    lineage::{LINK_KEY, marker_row},
    placement::{MIGRATION_KEY, Placement, State},
};
use dulse_shared::{clock::Clock, wire::OUTDATED_KEY};
use serde::Serialize;

use super::{
    copy::MigrationBackend,
    progress::{PROGRESS_INTERVAL, Progress},
    steps::{Backend, Migration, refused},
    transfer::log_reader,
};
use crate::selection::{EPOCH_KEY, PlacementRow, is_marked, is_online, resumable};

/// Which back end holds a cluster's catalog, and the state of any migration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CatalogStatus {
    /// The back end that is current according to the masters.
    pub current: Backend,
    /// The target of an unfinished migration.
    pub migrating_to: Option<Backend>,
    /// Whether an unfinished migration is pausing writes. `None` if only the database can tell, and
    /// no database was given.
    pub is_paused: Option<bool>,
    /// What the database contains, or `None` if no database was given.
    pub database: Option<DatabaseContent>,
    /// Whether the database has seen a history that the masters lack, which means that they are a
    /// clone or were rolled back.
    pub has_diverged: bool,
}

/// What a database contains, relative to the cluster's current catalog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseContent {
    /// The database holds the current catalog.
    Current,
    /// The database holds the current catalog, but has lost commits and needs a rebuild.
    Outdated,
    /// The database holds a partial copy from an unfinished or aborted migration.
    PartialCopy,
    /// The database holds a catalog that is no longer current.
    StaleCopy,
    /// The database holds no catalog.
    Empty,
}

impl Migration {
    /// Reports which back end holds the catalog, and any unfinished migration. This works without a
    /// database.
    pub async fn status(&self) -> Result<CatalogStatus, Problem> {
        let masters = PlacementRow::read(&*self.masters).await?;
        let mut status = CatalogStatus {
            current: masters.database_in_use().map_or(Backend::Embedded, |_| Backend::Postgres),
            migrating_to: match masters.state() {
                Some(State::Frozen) => Some(Backend::Postgres),
                Some(State::Receiving) => Some(Backend::Embedded),
                Some(State::Current) if is_online(&*self.masters).await? => Some(Backend::Postgres),
                _ => None,
            },
            is_paused: masters
                .database_in_use()
                .is_none()
                .then(|| masters.state() == Some(State::Frozen)),
            database: None,
            has_diverged: false,
        };
        if self.database.is_some() {
            let now = self.placements().await?;
            status.has_diverged = self.backends(now)?.has_diverged().await?;
            status.database = Some(match now.database.state() {
                None => DatabaseContent::Empty,
                Some(State::Receiving) => DatabaseContent::PartialCopy,
                _ if !now.database_in_use().is_some_and(State::is_authoritative) => {
                    DatabaseContent::StaleCopy
                }
                _ if is_marked(self.database()?).await? => DatabaseContent::Outdated,
                _ => DatabaseContent::Current,
            });
            if resumable(now.masters, now.database) {
                status.migrating_to = Some(Backend::Postgres);
            } else if now.database_in_use() == Some(State::Frozen) {
                status.migrating_to = Some(Backend::Embedded);
            }
            let is_writable = now.database_in_use() == Some(State::Current);
            status.is_paused.get_or_insert(status.migrating_to.is_some() && !is_writable);
        }
        Ok(status)
    }

    /// Cancels an unfinished migration, so that its source accepts writes again. Returns whether there was one.
    pub async fn abort(&self) -> Result<bool, Problem> {
        let masters = PlacementRow::read(&*self.masters).await?;
        if masters.database_in_use().is_none() {
            // Avoid the database: its failure may be the reason for the abort.
            let is_source =
                masters.state() == Some(State::Frozen) || is_online(&*self.masters).await?;
            if is_source {
                set_state(MigrationBackend::new(&*self.masters, masters), State::Current).await?;
            }
            return Ok(is_source);
        }
        let now = self.placements().await?;
        if !now.database_in_use().is_some_and(State::is_authoritative) {
            return Err(refused(
                if resumable(now.masters, now.database) || resumable(now.database, now.masters) {
                    "the source is retired already: run the migration again to finish it"
                } else {
                    "the database does not have the cluster's current catalog: correct --catalog-url"
                },
            ));
        }
        if now.database.state() == Some(State::Current)
            && now.masters.state() == Some(State::Retired)
        {
            return Ok(false);
        }
        self.backends(now)?.require_owner().await?;
        let (masters, database) = self.targets(now)?;
        // Rewrite the placement even if the database is not frozen yet, so that a migration that is
        // about to freeze it fails.
        set_state(database, State::Current).await?;
        set_state(masters, State::Retired).await.map(|_| true)
    }

    /// Makes a back end current without copying anything, and marks it as outdated, so that a
    /// rebuild adds what it lacks. A database gets a new id, so that any other masters that used it
    /// are refused.
    pub async fn replace(&self, with: Backend) -> Result<(), Problem> {
        let masters = &*self.masters;
        let is_current = || refused("that is the cluster's current catalog already");
        let no_epoch = (EPOCH_KEY.to_owned(), None);
        if with == Backend::Embedded {
            masters.feature_level().await?.require_lowest()?;
            let recorded = PlacementRow::read(masters).await?;
            let placement = recorded
                .placement
                .filter(|it| !it.state.is_authoritative())
                .ok_or_else(is_current)?;
            let current = Placement { state: State::Current, migration: 0, ..placement };
            let rows = vec![marker_row(), no_epoch, (MIGRATION_KEY.to_owned(), None)];
            return recorded.change(masters, current, rows).await.map(drop);
        }
        let now = self.placements().await?;
        let database = self.database()?;
        if now.database_in_use().is_some_and(State::is_authoritative)
            && !self.backends(now)?.has_diverged().await?
        {
            return Err(is_current());
        }
        database.create_schema().await?;
        let current = Placement {
            state: State::Current,
            cluster: now.cluster,
            database: rand::random(),
            migration: 0,
        };
        now.database
            .change(database, current, vec![marker_row(), (LINK_KEY.to_owned(), None)])
            .await?;
        now.masters
            .change(masters, Placement { state: State::Retired, ..current }, vec![no_epoch])
            .await
            .map(drop)
    }

    /// Returns the back end whose stale copy [`Self::prune`] would delete. Fails while that copy
    /// could still be needed.
    pub async fn retired(&self) -> Result<Backend, Problem> {
        Ok(self.find_retired().await?.0)
    }

    async fn find_retired(&self) -> Result<(Backend, MigrationBackend<'_>), Problem> {
        let now = self.placements().await?;
        self.backends(now)?.require_owner().await?;
        // This read makes the masters check for a rollback against the volume servers, or fail.
        self.masters.get(&[OUTDATED_KEY.to_owned()]).await?;
        if resumable(now.masters, now.database) {
            return Err(refused(
                "a migration is unfinished: finish or --abort it before you prune",
            ));
        }
        let (masters, database) = self.targets(now)?;
        let (current, retired) = match (now.masters.state(), now.database.state()) {
            (Some(State::Retired), _) if now.database_in_use() == Some(State::Current) => {
                self.backends(now)?.verify().await?;
                (database, (Backend::Embedded, masters))
            }
            (Some(State::Current), Some(State::Retired | State::Receiving)) => {
                (masters, (Backend::Postgres, database))
            }
            _ => {
                return Err(refused(
                    "a stale copy is pruned only while the other back end is current: see `dulse s3 catalog status`",
                ));
            }
        };
        if is_marked(current.catalog).await? {
            return Err(refused(
                "the current catalog is outdated: run `dulse s3 rebuild --replace` first",
            ));
        }
        Ok(retired)
    }

    /// Deletes the rows that a migration left in its source, and returns their number.
    pub async fn prune(&self, progress: &(dyn Fn(Progress) + Sync)) -> Result<u64, Problem> {
        let (_, mut retired) = self.find_retired().await?;
        if retired.placement.state() == Some(State::Receiving) {
            retired = set_state(retired, State::Retired).await?;
        }
        // Delete the marker first, so that no migration copies from this back end any more.
        retired.write(vec![(MIGRATION_KEY.to_owned(), None)]).await?;
        let mut deleted = 0;
        let mut next = Some(String::new());
        let mut reported_at = Clock::System.boot();
        while let Some(from) = next {
            let rows;
            (rows, next) = retired.delete_page(&from).await?;
            deleted += rows;
            if Clock::System.since(reported_at) >= PROGRESS_INTERVAL {
                progress(Progress::Deleted(deleted));
                reported_at = Clock::System.boot();
            }
        }
        drop_all_slots(retired.catalog).await?;
        trim(retired.catalog).await.map(|()| deleted)
    }
}

/// Sets a back end's state, and detaches it from any migration, whose later commits then conflict.
async fn set_state(
    target: MigrationBackend<'_>,
    state: State,
) -> Result<MigrationBackend<'_>, Problem> {
    let placement = Placement { migration: 0, ..target.placement.in_state(state)? };
    let target = target.change(placement, vec![(MIGRATION_KEY.to_owned(), None)]).await?;
    log_reader(target.catalog).keep_only(None).await.map(|()| target)
}
