//! The last step of a migration, during which writes are paused. If the migrating command dies in
//! that step, a gateway ends the pause.

use std::time::Duration;

use dulse_catalog::{
    Catalog, Commit, Problem, Row,
    lineage::marker_row,
    placement::{MIGRATION_KEY, Placement, State},
};
use dulse_shared::clock::{BootTime, Clock};
use parking_lot::Mutex;

use super::{
    lineage::is_marked,
    placement::{BackendWithPlacement, PlacementRow, resumable},
};

/// The key of the target's row that records the progress of the copy. When the source retires, it
/// stores a copy of the value under [`MIGRATION_KEY`], which proves that a target with the same
/// value is complete.
pub(crate) const CURSOR_KEY: &str = "#cursor";

/// Tracks how long this process has seen a migration pause writes.
pub(crate) struct PauseTimer {
    since: Mutex<Option<BootTime>>,
    /// How long writes may be paused before the migrating command is presumed dead.
    pub(crate) takeover: Duration,
    /// How long writes may be paused before calls fail instead of waiting.
    pub(crate) limit: Duration,
}

impl PauseTimer {
    pub(super) fn new() -> Self {
        Self {
            since: Mutex::default(),
            takeover: Duration::from_secs(5),
            limit: Duration::from_secs(8),
        }
    }

    /// Records that writes are paused. Returns whether the pause has lasted long enough for this
    /// process to end it.
    pub(super) fn observe(&self) -> bool {
        let since = *self.since.lock().get_or_insert_with(|| Clock::System.boot());
        Clock::System.since(since) >= self.takeover
    }

    pub(super) fn end(&self) {
        *self.since.lock() = None;
    }

    pub(super) fn is_too_long(&self) -> bool {
        self.since.lock().is_some_and(|since| Clock::System.since(since) >= self.limit)
    }
}

/// Lets a frozen source accept writes again, unless its migration has no change log and so needs it
/// frozen throughout. Returns the resulting placement row.
pub(crate) async fn thaw(
    (source, recorded): BackendWithPlacement<'_>,
) -> Result<PlacementRow, Problem> {
    match recorded.placement.filter(|it| it.state == State::Frozen) {
        Some(frozen) if is_online(source).await? => {
            recorded.change(source, Placement { state: State::Current, ..frozen }, Vec::new()).await
        }
        _ => Ok(recorded),
    }
}

/// Whether a back end is the source of an online migration, which allows writes during the copy.
pub(crate) async fn is_online(source: &dyn Catalog) -> Result<bool, Problem> {
    Ok(row_of(source, MIGRATION_KEY).await?.is_some())
}

/// Returns the revision of the target's cursor row if the target is complete, which means that its
/// cursor equals the one that the source saved when it retired.
pub(crate) async fn complete_at(
    source: &dyn Catalog,
    target: &dyn Catalog,
) -> Result<Option<u64>, Problem> {
    let rows = row_of(source, MIGRATION_KEY).await?.zip(row_of(target, CURSOR_KEY).await?);
    Ok(rows
        .filter(|(proof, cursor)| proof.value == cursor.value)
        .map(|(_, cursor)| cursor.revision))
}

/// Makes the target of a retired source current. Fails if the target was rolled back since its
/// cursor was read. If the source is marked as outdated, so is the target.
pub(crate) async fn activate(
    source: &dyn Catalog,
    (target, recorded): BackendWithPlacement<'_>,
    cursor_revision: u64,
    is_database: bool,
) -> Result<(), Problem> {
    let mut rows = vec![(CURSOR_KEY.to_owned(), None)];
    if is_marked(source).await? {
        rows.push(marker_row());
    } else if is_database {
        // A database's outdated marker dates from when it was last current, so delete it. The
        // masters' own marker still applies.
        rows.push((marker_row().0, None));
    }
    let commit = Commit {
        expect: vec![(CURSOR_KEY.to_owned(), cursor_revision)],
        rows,
        ..Commit::default()
    };
    recorded.change_with(target, recorded.in_state(State::Current)?, commit).await.map(drop)
}

/// Ends a migration's pause on behalf of its command, and returns whether it did. This is safe even
/// if the command is still running.
pub(super) async fn take_over(
    masters: &dyn Catalog,
    database: Option<&dyn Catalog>,
) -> Result<bool, Problem> {
    let masters = (masters, PlacementRow::read(masters).await?);
    // Avoid the database if possible: its failure may be the reason for the pause.
    let Some(database) = database.filter(|_| masters.1.database_in_use().is_some()) else {
        return Ok(thaw(masters).await? != masters.1);
    };
    let database = (database, PlacementRow::read(database).await?);
    let to_database = resumable(masters.1, database.1);
    let (source, target) = if to_database { (masters, database) } else { (database, masters) };
    if !resumable(source.1, target.1) {
        return Ok(false);
    }
    if source.1.state() == Some(State::Retired)
        && let Some(cursor_revision) = complete_at(source.0, target.0).await?
    {
        return activate(source.0, target, cursor_revision, to_database).await.map(|()| true);
    }
    Ok(thaw(source).await? != source.1)
}

async fn row_of(catalog: &dyn Catalog, key: &str) -> Result<Option<Row>, Problem> {
    Ok(catalog.get(&[key.to_owned()]).await?.pop().flatten())
}
