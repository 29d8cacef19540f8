//! The slots, which record how much of the change log each reader still needs.

use dulse_shared::wire::{Code, Commit, Problem};
use serde::{Deserialize, Serialize};

use crate::{
    changes::log::{
        SEGMENT_KEY, SLOTS_KEY, Write, {self},
    },
    contract::{Catalog, CommitOutcome},
};

/// The maximum number of attempts to update the slots. An attempt fails only if another reader or
/// gateway has changed them.
const MAX_ATTEMPTS: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slot {
    pub(crate) token: u64,
    /// The id of the catalog copy that owns this slot.
    pub(crate) owner: u64,
    /// The first log segment that this slot retains.
    pub(crate) segment: u64,
    /// The total size of the segments that this slot retains, as far as they have been measured.
    pub(crate) backlog_bytes: u64,
    pub(crate) limit_bytes: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slots {
    pub(crate) open_segment: u64,
    /// The first segment whose size is not yet included in the slots' backlogs.
    pub(crate) unmeasured_segment: u64,
    /// The slots, oldest first.
    pub(crate) slots: Vec<Slot>,
}

impl Slots {
    /// Parses the row of slots. An invalid row yields no slots, which costs each reader a full
    /// copy.
    pub(crate) fn decode(value: &str) -> Self {
        serde_json::from_str(value).unwrap_or_default()
    }

    pub(crate) fn find(&mut self, token: u64) -> Option<&mut Slot> {
        self.slots.iter_mut().find(|slot| slot.token == token)
    }

    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.slots.first().map(|slot| slot.segment)
    }
}

/// The slots as they were read from the catalog, with their row's revision.
pub(crate) struct StoredSlots {
    pub(crate) slots: Slots,
    revision: u64,
    /// The segment to which batches of commits are logged. `None` if logging is off.
    logged_segment: Option<u64>,
}

impl StoredSlots {
    pub(crate) async fn read(catalog: &dyn Catalog) -> Result<Self, Problem> {
        let rows = catalog.get(&[SLOTS_KEY.to_owned(), SEGMENT_KEY.to_owned()]).await?;
        let [row, segment] = [0, 1].map(|index| rows.get(index).and_then(Option::as_ref));
        let logged_segment = segment.and_then(|row| log::parse_segment(&row.value));
        let mut slots = row.map(|row| Slots::decode(&row.value)).unwrap_or_default();
        if logged_segment != Some(slots.open_segment) {
            slots.slots.clear();
            slots.open_segment = slots.open_segment.max(logged_segment.unwrap_or(0));
        }
        Ok(Self { slots, revision: row.map_or(0, |row| row.revision), logged_segment })
    }

    /// Stores `new` and writes `rows`. Returns false if the slots have changed since they were read.
    pub(crate) async fn replace(
        &self,
        catalog: &dyn Catalog,
        new: &Slots,
        mut rows: Vec<Write>,
    ) -> Result<bool, Problem> {
        let segment = (!new.slots.is_empty()).then_some(new.open_segment);
        if segment != self.logged_segment {
            rows.push((SEGMENT_KEY.to_owned(), segment.map(|it| log::segment_name(it).into())));
        }
        if *new != self.slots || segment != self.logged_segment {
            let value = serde_json::to_string(new)
                .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
            rows.push((SLOTS_KEY.to_owned(), Some(value.into())));
        }
        if rows.is_empty() {
            return Ok(true);
        }
        let expect = vec![(SLOTS_KEY.to_owned(), self.revision)];
        match catalog.commit(&Commit { expect, rows, ..Commit::default() }).await? {
            CommitOutcome::Unknown(problem) => Err(problem),
            outcome => Ok(outcome == CommitOutcome::Committed),
        }
    }
}

/// Changes the slots, and writes `rows` in the same commit. Returns the new slots.
pub(crate) async fn update(
    catalog: &dyn Catalog,
    rows: &[Write],
    change: &(dyn Fn(&mut Slots) + Sync),
) -> Result<Slots, Problem> {
    for _ in 0..MAX_ATTEMPTS {
        let stored = StoredSlots::read(catalog).await?;
        let mut new = stored.slots.clone();
        change(&mut new);
        if stored.replace(catalog, &new, rows.to_vec()).await? {
            return Ok(new);
        }
    }
    Err(Problem::new(
        Code::Overloaded,
        "too many commands read the catalog's change log: try again",
    ))
}

/// Drops all slots, so that every reader's next copy is a full one. Call it when rows may have
/// changed without a commit.
pub async fn drop_all_slots(catalog: &dyn Catalog) -> Result<(), Problem> {
    update(catalog, &[], &|slots| slots.slots.clear()).await.map(drop)
}
