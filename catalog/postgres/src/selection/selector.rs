//! Finds the cluster's current back end, and follows it through a migration.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_catalog::{
    Catalog, Problem, Row,
    lineage::SharedRounds,
    placement::{PAUSED, PLACEMENT_KEY, State, paused},
};
use dulse_shared::wire::Code;
use futures_util::future::BoxFuture;
use parking_lot::RwLock;

use super::{
    binding::{DatabaseBinding, require_unused},
    lineage::Backends,
    pause::{PauseTimer, take_over},
    placement::{PlacementRow, resumable},
    refusal,
};
use crate::Database;

const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many migration pauses one call waits out before it fails.
const MAX_PAUSES: usize = 4;

/// A back end that was current when its placement row was last read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct SelectedBackend {
    /// The identity of the database, or `None` for the embedded catalog.
    pub(super) binding: Option<DatabaseBinding>,
    pub(super) placement: PlacementRow,
}

impl SelectedBackend {
    /// Returns the id of the database, or `None` for the embedded catalog.
    pub(super) fn database(self) -> Option<u64> {
        self.binding.map(|binding| binding.database)
    }

    pub(super) fn require_writable(self) -> Result<(), Problem> {
        match self.placement.state() {
            Some(State::Frozen) => Err(paused()),
            _ => Ok(()),
        }
    }
}

pub(crate) struct Selector {
    pub(super) masters: Arc<dyn Catalog>,
    pub(super) database: Option<Arc<dyn Database>>,
    /// The last verified back end. `None` before the first verification, and after a refusal.
    known: RwLock<Option<SelectedBackend>>,
    /// Whether the database was anchored for rollback detection since it was selected.
    has_anchored: AtomicBool,
    /// If `Some`, only the first selected back end is accepted. The cell holds that back end's
    /// database id, which is `None` for the embedded catalog.
    pub(super) pinned: Option<OnceLock<Option<u64>>>,
    pub(crate) pause: PauseTimer,
    pauses: SharedRounds,
}

impl Selector {
    pub(super) fn new(masters: Arc<dyn Catalog>, database: Option<Arc<dyn Database>>) -> Self {
        Self {
            masters,
            database,
            known: RwLock::default(),
            has_anchored: AtomicBool::new(false),
            pinned: None,
            pause: PauseTimer::new(),
            pauses: SharedRounds::default(),
        }
    }

    pub(super) fn known(&self) -> Option<SelectedBackend> {
        *self.known.read()
    }

    pub(super) fn has_anchored(&self) -> bool {
        self.has_anchored.load(Ordering::Relaxed)
    }

    /// Returns the selected back end, verifying it first if this is its first use.
    pub(super) async fn selected(&self) -> Result<SelectedBackend, Problem> {
        match self.known() {
            Some(known) => Ok(known),
            None => self.verify(false).await,
        }
    }

    pub(super) fn backend(&self, selection: SelectedBackend) -> &dyn Catalog {
        match selection.binding.and(self.database.as_deref()) {
            Some(database) => database,
            None => &*self.masters,
        }
    }

    /// Returns the masters together with the selected database, or `None` if the embedded catalog
    /// is selected.
    pub(super) fn backends(&self, selection: SelectedBackend) -> Option<Backends<'_>> {
        let masters = (&*self.masters, selection.binding?.masters);
        Some(Backends { masters, database: (self.backend(selection), selection.placement) })
    }

    /// Asks the masters which back end is current, and checks for a rollback. With `anchors`, a
    /// later rollback of the database to before this call is detected too.
    pub(super) fn verify(&self, anchors: bool) -> BoxFuture<'_, Result<SelectedBackend, Problem>> {
        Box::pin(async move {
            let selected = self.select(anchors).await.and_then(|found| self.require_pinned(found));
            if let Ok(selection) = selected {
                *self.known.write() = Some(selection);
            }
            match selected.clone().and_then(SelectedBackend::require_writable) {
                Ok(()) => self.pause.end(),
                Err(problem) if problem.code == PAUSED && self.pause.observe() => {
                    self.end_pause().await
                }
                Err(problem) if problem.code == refusal::REFUSED => self.forget(),
                // If the masters are merely unavailable, the last selection remains valid.
                Err(_) => {}
            }
            selected
        })
    }

    fn require_pinned(&self, selection: SelectedBackend) -> Result<SelectedBackend, Problem> {
        let database = selection.database();
        match &self.pinned {
            Some(first) if *first.get_or_init(|| database) != database => {
                Err(refusal::has_moved_during_command())
            }
            _ => Ok(selection),
        }
    }

    fn forget(&self) {
        *self.known.write() = None;
        self.has_anchored.store(false, Ordering::Relaxed);
    }

    async fn select(&self, anchors: bool) -> Result<SelectedBackend, Problem> {
        // Every gateway and command selects a back end first, so none works on a cluster of a lower level.
        if self.known().is_none() {
            self.masters.feature_level().await?.require_lowest()?;
        }
        let embedded = async { Ok(self.read(SelectedBackend::default(), &[]).await?.1) };
        let Some(database) = self.database.as_deref() else { return embedded.await };
        let binding = DatabaseBinding::read(&*self.masters, database).await?;
        let id = binding.map(|binding| binding.database);
        let is_new = self.known().is_none_or(|known| known.database() != id);
        if is_new {
            // Otherwise calls would go on with a back end that the masters no longer name.
            self.forget();
        }
        match binding {
            Some(binding) => self.verify_database(database, binding, anchors).await,
            None if is_new => {
                let is_unused = require_unused(&*self.masters, database).await;
                // Read the masters' placement second, because a migration may just have ended.
                let selection = embedded.await?;
                is_unused.map(|()| selection)
            }
            None => embedded.await,
        }
    }

    async fn verify_database(
        &self,
        database: &dyn Database,
        binding: DatabaseBinding,
        anchors: bool,
    ) -> Result<SelectedBackend, Problem> {
        let placement = PlacementRow::read(database).await?;
        let is_switching =
            resumable(binding.masters, placement) || resumable(placement, binding.masters);
        let state = binding
            .admit(placement)
            .map_err(|refused| if is_switching { paused() } else { refused })?;
        let backends = Backends {
            masters: (&*self.masters, binding.masters),
            database: (database, placement),
        };
        if anchors && state == State::Current {
            backends.anchor().await?;
            self.has_anchored.store(true, Ordering::Relaxed);
        } else {
            backends.verify().await?;
        }
        // Only now is the database known to be this cluster's.
        database.upgrade_schema().await;
        Ok(SelectedBackend { binding: Some(binding), placement })
    }

    /// Reads rows together with the placement row, and fails unless the back end is still current.
    /// Returns the rows and the updated selection.
    pub(super) async fn read(
        &self,
        from: SelectedBackend,
        keys: &[String],
    ) -> Result<(Vec<Option<Row>>, SelectedBackend), Problem> {
        let keys: Vec<String> = keys.iter().cloned().chain([PLACEMENT_KEY.to_owned()]).collect();
        let mut rows =
            self.backend(from).get(&keys).await.map_err(|problem| explain(from, problem))?;
        let row = rows.pop().flatten();
        if row.as_ref().map_or(0, |row| row.revision) == from.placement.revision {
            return Ok((rows, from));
        }
        let found = SelectedBackend { placement: PlacementRow::of(row.as_ref())?, ..from };
        self.admit(found)?;
        if let Some(known) = self.known.write().as_mut().filter(|known| **known == from) {
            *known = found;
        }
        Ok((rows, found))
    }

    fn admit(
        &self,
        SelectedBackend { binding, placement }: SelectedBackend,
    ) -> Result<(), Problem> {
        let has_moved = placement.state().is_some_and(|state| !state.is_authoritative());
        match (has_moved, &self.database) {
            (true, None) => Err(refusal::needs_url()),
            (true, Some(_)) => Err(paused()),
            (false, _) => binding.map_or(Ok(()), |binding| binding.admit(placement).map(drop)),
        }
    }

    /// Runs `call`. If a migration has paused writes, waits until a back end accepts them again,
    /// and retries.
    pub(super) async fn following<T, F>(&self, call: impl Fn() -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<T, Problem>>,
    {
        self.waiting_out_pauses(call).await.map_err(refusal::for_callers)
    }

    /// Like [`Self::following`], but a pause that lasts too long keeps the code [`PAUSED`].
    pub(super) async fn waiting_out_pauses<T, F>(&self, call: impl Fn() -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<T, Problem>>,
    {
        for _ in 0..MAX_PAUSES {
            match call().await {
                Err(problem) if problem.code == PAUSED => {}
                result => return result,
            }
            self.await_end_of_pause().await?;
        }
        Err(paused())
    }

    fn await_end_of_pause(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(self.pauses.run(async {
            loop {
                match self.verify(false).await.and_then(SelectedBackend::require_writable) {
                    Err(problem) if problem.code == PAUSED && !self.pause.is_too_long() => {}
                    result => return result,
                }
                tokio::time::sleep(PAUSE_POLL_INTERVAL).await;
            }
        }))
    }

    async fn end_pause(&self) {
        let database = self.database.as_deref().map(|database| database as &dyn Catalog);
        match take_over(&*self.masters, database).await {
            Ok(true) => {
                self.pause.end();
                tracing::warn!(
                    "S3: writes go on, because `dulse s3 catalog migrate` did not end its pause in time: see \
                     `dulse s3 catalog status`"
                );
            }
            Ok(false) => {}
            Err(error) => tracing::debug!("S3: cannot end the pause of a migration: {error}"),
        }
    }
}

/// Rewords a back end's error for an operator: missing tables mean that the database has no
/// catalog.
pub(super) fn explain(selection: SelectedBackend, problem: Problem) -> Problem {
    match problem.code {
        Code::NotFound if selection.binding.is_some() => refusal::is_empty(),
        _ => problem,
    }
}
