//! The steps of a migration, and where an interrupted one continues.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use dulse_catalog::{
    Catalog, Problem,
    lineage::marker_row,
    placement::{Placement, State},
};
use dulse_shared::{clock::Clock, id::ClusterId, wire::Code};
use futures_util::{
    TryStreamExt,
    future::{BoxFuture, try_join},
};
use serde::{Deserialize, Serialize};

use super::{copy::Target, digest::digest};
use crate::{
    Database,
    selection::{
        Backends, EPOCH_KEY, Recorded, is_empty, is_foreign, is_marked, require_feature_level,
    },
};

/// The row in the target that records the progress of the copy.
const CURSOR_KEY: &str = "#cursor";
/// The interval for reporting progress and saving the cursor.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Where a catalog is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Backend {
    /// In the masters.
    Embedded,
    /// In a database.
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

/// The number of rows that a command has processed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Progress {
    /// Rows that an earlier run copied.
    Resumed(u64),
    /// Rows copied to the target so far.
    Copied(u64),
    /// Rows included in the target's digest so far.
    Verified(u64),
    /// Rows deleted from the retired back end so far.
    Deleted(u64),
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resumed(rows) => write!(f, "resuming after {rows} rows"),
            Self::Copied(rows) => write!(f, "copied {rows} rows"),
            Self::Verified(rows) => write!(f, "verified {rows} rows"),
            Self::Deleted(rows) => write!(f, "deleted {rows} rows"),
        }
    }
}

/// The verified contents of both back ends at the time of the switch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Migrated {
    /// The number of rows.
    pub rows: u64,
    /// The SHA-256 of their keys and values, in hexadecimal.
    pub digest: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    next: String,
    rows: u64,
    /// Set once the digests were equal.
    verified: Option<Migrated>,
}

impl Cursor {
    async fn read(target: Target<'_>) -> Result<Option<Self>, Problem> {
        let row = target.catalog.get(&[CURSOR_KEY.to_owned()]).await?.pop().flatten();
        Ok(row.and_then(|row| serde_json::from_str(&row.value).ok()))
    }

    async fn save(&self, target: Target<'_>) -> Result<(), Problem> {
        let value = serde_json::to_string(self).ok().map(Arc::from);
        target.write(vec![(CURSOR_KEY.to_owned(), value)]).await
    }
}

/// Changes which back end has a cluster's catalog. Every method can be interrupted and repeated.
pub struct Migration {
    pub(super) masters: Arc<dyn Catalog>,
    pub(super) database: Option<Arc<dyn Database>>,
}

/// Both placement rows.
#[derive(Clone, Copy)]
pub(super) struct Placements {
    pub(super) cluster: ClusterId,
    pub(super) masters: Recorded,
    pub(super) database: Recorded,
}

impl Placements {
    /// The database's state, if it is the one that the masters name.
    pub(super) fn database_in_use(self) -> Option<State> {
        let named = self.masters.database_in_use()?;
        self.database.placement.filter(|found| found.database == named).map(|found| found.state)
    }
}

pub(super) fn refused(message: &str) -> Problem {
    Problem::new(Code::Conflict, message)
}

impl Migration {
    /// Without a `database`, operations that need one fail.
    pub fn new(masters: Arc<dyn Catalog>, database: Option<Arc<dyn Database>>) -> Self {
        Self { masters, database }
    }

    pub(super) fn database(&self) -> Result<&dyn Database, Problem> {
        let missing =
            || refused("this needs the database: pass --catalog-url or set DULSE_CATALOG_URL");
        self.database.as_deref().ok_or_else(missing)
    }

    /// Refuses a database of another cluster.
    pub(super) async fn placements(&self) -> Result<Placements, Problem> {
        require_feature_level(&*self.masters).await?;
        let (cluster, masters) =
            (self.masters.cluster_id().await?, Recorded::read(&*self.masters).await?);
        let database = Recorded::read(self.database()?).await?;
        if database.placement.is_some_and(|found| found.cluster != cluster) {
            return Err(is_foreign());
        }
        Ok(Placements { cluster, masters, database })
    }

    pub(super) fn backends(&self, now: Placements) -> Result<Backends<'_>, Problem> {
        let masters = (&*self.masters, now.masters);
        Ok(Backends { masters, database: (self.database()?, now.database) })
    }

    /// The masters and the database.
    pub(super) fn targets(&self, now: Placements) -> Result<(Target<'_>, Target<'_>), Problem> {
        let masters = Target { catalog: &*self.masters, placement: now.masters };
        Ok((masters, Target { catalog: self.database()?, placement: now.database }))
    }

    /// Moves the catalog. Returns None if it is there already.
    pub async fn migrate(
        &self,
        to: Backend,
        progress: &(dyn Fn(Progress) + Sync),
    ) -> Result<Option<Migrated>, Problem> {
        let now = self.placements().await?;
        let (masters, database) = self.targets(now)?;
        let (source, target) = match to {
            Backend::Postgres => (masters, database),
            Backend::Embedded => (database, masters),
        };
        let (source, target) = match resumable(source.placement, target.placement) {
            true => (source, target),
            false => match self.new_target_placement(to, now).await? {
                Some(placement) => begin(source, target, placement).await?,
                None => return Ok(None),
            },
        };
        self.backends(self.placements().await?)?.exclude_clones().await?;
        let cursor = Cursor::read(target).await?;
        let migrated = match (source.placement.state(), cursor) {
            (Some(State::Frozen), cursor) => {
                let cursor = copy(source.catalog, target, cursor, progress).await?;
                let migrated = verify(source, target, progress).await?;
                Cursor { verified: Some(migrated.clone()), ..cursor }.save(target).await?;
                migrated
            }
            // No back end serves until the switch is complete.
            (_, Some(Cursor { verified: Some(migrated), .. })) => migrated,
            // The target was restored to a time before the verification.
            _ => verify(source, target, progress).await?,
        };
        switch(source, target, to).await?;
        Ok(Some(migrated))
    }

    /// None if the catalog is at `to` already. Refuses unless the source is current and the target may be
    /// overwritten.
    async fn new_target_placement(
        &self,
        to: Backend,
        now: Placements,
    ) -> Result<Option<Placement>, Problem> {
        let (backends, database) = (self.backends(now)?, self.database()?);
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
                return Err(refused(
                    "a migration in the other direction is unfinished: finish or --abort it",
                ));
            }
            (Backend::Embedded, Some(id), _) => {
                backends.verify().await?;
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

/// Whether the two rows are those of one unfinished migration.
pub(super) fn resumable(source: Recorded, target: Recorded) -> bool {
    source.placement.zip(target.placement).is_some_and(|(source, target)| {
        source.migration == target.migration
            && matches!(source.state, State::Frozen | State::Retired)
            && target.state == State::Receiving
    })
}

async fn begin<'a>(
    source: Target<'a>,
    target: Target<'a>,
    receiving: Placement,
) -> Result<(Target<'a>, Target<'a>), Problem> {
    let target = target.change(receiving, vec![(CURSOR_KEY.to_owned(), None)]).await?;
    let frozen = Placement { state: State::Frozen, ..receiving };
    Ok((source.change(frozen, Vec::new()).await?, target))
}

fn copy<'a>(
    source: &'a dyn Catalog,
    target: Target<'a>,
    saved: Option<Cursor>,
    progress: &'a (dyn Fn(Progress) + Sync),
) -> BoxFuture<'a, Result<Cursor, Problem>> {
    Box::pin(async move {
        let mut cursor =
            saved.inspect(|saved| progress(Progress::Resumed(saved.rows))).unwrap_or_default();
        let mut ranges = std::pin::pin!(target.copy_from(source, cursor.next.clone()));
        let mut saved_at = Clock::System.boot();
        while let Some(copied) = ranges.try_next().await? {
            let is_last = copied.is_last();
            cursor = Cursor { next: copied.next, rows: cursor.rows + copied.rows, verified: None };
            if is_last || Clock::System.since(saved_at) >= PROGRESS_INTERVAL {
                cursor.save(target).await?;
                progress(Progress::Copied(cursor.rows));
                saved_at = Clock::System.boot();
            }
        }
        Ok(cursor)
    })
}

fn verify<'a>(
    source: Target<'a>,
    target: Target<'a>,
    progress: &'a (dyn Fn(Progress) + Sync),
) -> BoxFuture<'a, Result<Migrated, Problem>> {
    Box::pin(async move {
        let (source_rows, target_rows) = (AtomicU64::new(0), AtomicU64::new(0));
        let mut digests = std::pin::pin!(try_join(
            digest(source.catalog, &source_rows),
            digest(target.catalog, &target_rows)
        ));
        let (expected, found) = loop {
            match tokio::time::timeout(PROGRESS_INTERVAL, &mut digests).await {
                Ok(digests) => break digests?,
                Err(_) => progress(Progress::Verified(
                    target_rows.load(std::sync::atomic::Ordering::Relaxed),
                )),
            }
        };
        if expected == found {
            return Ok(Migrated { rows: found.0, digest: found.1 });
        }
        target.write(vec![(CURSOR_KEY.to_owned(), None)]).await?;
        let remedy = match source.placement.state() {
            Some(State::Frozen) => "run the command again to repeat the copy",
            _ => "see `dulse s3 catalog replace --help`",
        };
        Err(Problem::new(
            Code::Corrupt,
            format!(
                "the copy differs from the source ({} rows with digest {}, instead of {} with {}), so it is not \
             used: {remedy}",
                found.0, found.1, expected.0, expected.1
            ),
        ))
    })
}

/// An outdated source makes the target outdated.
async fn switch(source: Target<'_>, target: Target<'_>, to: Backend) -> Result<(), Problem> {
    let placement =
        target.placement.placement.ok_or_else(|| refused("the target has no placement"))?;
    if source.placement.state() == Some(State::Frozen) {
        // The masters' epoch is that of an earlier database.
        let epoch = (to == Backend::Postgres).then(|| (EPOCH_KEY.to_owned(), None));
        let retired = Placement { state: State::Retired, ..placement };
        source.change(retired, epoch.into_iter().collect()).await?;
    }
    let mut rows = vec![(CURSOR_KEY.to_owned(), None)];
    match is_marked(source.catalog).await? {
        true => rows.push(marker_row()),
        // The masters' own marker still holds, but a database's is from when it was last current.
        false => rows.extend((to == Backend::Postgres).then(|| (marker_row().0, None))),
    }
    let current = Placement { state: State::Current, ..placement };
    target.change(current, rows).await.map(drop)
}
