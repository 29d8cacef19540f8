//! The backups, gateways and faults of one seeded history.

use std::cell::{Cell, RefCell};

use dulse_shared::wire::Problem;
use futures_util::{FutureExt, future::LocalBoxFuture};

use super::world::{Connection, Flaw, Rows, World, finish};
use crate::changes::{CopyUpdate, Position, Reader, drop_all_slots, log, trim};

const STEPS: usize = 200;

/// Counts of the simulated backup runs that were compared with the catalog, by kind.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub(super) increments: Cell<u64>,
    /// Full copies after a lost position, in histories without a rollback.
    pub(super) overflows: Cell<u64>,
    /// Full copies after a lost position, in histories with rollbacks.
    pub(super) rollbacks: Cell<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Copy {
    pub(super) rows: Rows,
    pub(super) position: Option<Position>,
}

impl Copy {
    /// Updates the copy from the catalog. Returns whether the update was incremental.
    pub(super) async fn update(&mut self, reader: Reader<'_>) -> Result<bool, Problem> {
        let cut = reader.cut(self.position, 0).await?;
        if !cut.is_incremental() {
            self.rows.clear();
        }
        let mut update = CopyUpdate::begin(reader, cut, 0).await?;
        while let Some((key, value)) = update.next_change().await? {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        self.position = update.confirm(0).await?;
        Ok(cut.is_incremental())
    }
}

struct Run<'a> {
    seed: u64,
    world: World,
    has_rollbacks: bool,
    /// Each directory's published backups, the latest last.
    directories: [RefCell<Vec<Copy>>; 2],
    coverage: &'a Coverage,
}

impl Run<'_> {
    async fn back_up(&self, number: usize) -> Result<(), Problem> {
        let connection = Connection::new(&self.world);
        let directory = &self.directories[number];
        let world = &self.world;
        let owner = number as u64;
        let reader = Reader { catalog: &connection, owner, random: &|| world.token() };
        // The operator may put an older copy of the directory back.
        let age = usize::from(self.has_rollbacks && world.below(4) == 0);
        let mut copy = directory.borrow().iter().rev().nth(age).cloned().unwrap_or_default();
        let had_position = copy.position.is_some();
        let counter = if copy.update(reader).await? {
            &self.coverage.increments
        } else if self.has_rollbacks {
            &self.coverage.rollbacks
        } else {
            &self.coverage.overflows
        };
        counter.set(counter.get() + u64::from(had_position));
        assert_eq!(
            copy.rows,
            *connection.at_snapshot.lock(),
            "seed {}: the copy differs",
            self.seed
        );
        directory.borrow_mut().push(copy.clone());
        reader.keep_only(copy.position).await
    }

    /// Starts an actor's next operation. Actors 0 and 1 are backups, and the others are gateways
    /// that trim the log.
    fn start(&self, actor: usize) -> LocalBoxFuture<'_, Result<(), Problem>> {
        match actor {
            0 | 1 => self.back_up(actor).boxed_local(),
            _ => async { trim(&Connection::new(&self.world)).await }.boxed_local(),
        }
    }
}

pub(super) fn run(seed: u64, flaw: Option<Flaw>, coverage: &Coverage) {
    let world = World::new(seed, flaw);
    let has_rollbacks = !seed.is_multiple_of(4);
    let run = Run { seed, world, has_rollbacks, directories: Default::default(), coverage };
    let world = &run.world;
    let mut actors = [0, 1, 2, 3].map(|actor| run.start(actor));
    for _ in 0..STEPS {
        let actor = [0, 0, 0, 1, 2, 2, 2, 3][world.below(8)];
        match world.below(100) {
            0..20 => world.write(),
            20..23 if has_rollbacks => world.roll_back(),
            23..27 => world.deliver_delayed(),
            27 => actors[actor] = run.start(actor),
            _ if (&mut actors[actor]).now_or_never().is_some() => actors[actor] = run.start(actor),
            _ => {}
        }
    }
    finish(drop_all_slots(&world.catalog));
    finish(trim(&world.catalog));
    world.write();
    let has_records = world.rows().keys().any(|key| log::segment_of(key).is_some());
    assert!(!has_records, "seed {seed}: the log outlives its slots");
}
