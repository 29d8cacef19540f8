//! Reads the change log, to update a copy of the catalog from one snapshot to a later one.

use std::sync::Arc;

use dulse_shared::wire::{Code, Problem};
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::{
    changes::{
        log::{
            SLOTS_KEY, {self},
        },
        slots::{Slot, Slots, update},
    },
    contract::{Catalog, Export},
};

/// The minimum amount of log that a slot may retain. The slot of a larger copy may retain as much
/// as that copy's size.
const MIN_LIMIT_BYTES: u64 = if cfg!(test) { 600 } else { 64 << 20 };
/// The maximum number of slots. Beyond it, the oldest slots are dropped.
const MAX_SLOTS: usize = 64;

/// A copy's position in the change log: the token of its slot. While that slot exists, the log has
/// all changes since the copy was made.
pub type Position = u64;
/// A changed row's key and new value. The value is `None` if the row was deleted.
pub type Change = (Arc<str>, Option<Arc<str>>);

/// A reader of the change log, acting for one copy of the catalog.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub catalog: &'a dyn Catalog,
    /// The id of the copy, which marks the slots that it owns.
    pub owner: u64,
    pub random: &'a (dyn Fn() -> u64 + Sync),
}

/// A cut in the change log: a new slot at the start of a new segment.
#[derive(Clone, Copy)]
pub struct Cut {
    /// The new slot's token. It is the position of a copy that is read after the cut, and not from
    /// a [`Snapshot`].
    pub position: Position,
    pub(crate) segment: u64,
    pub(crate) previous: Option<Slot>,
}

impl Cut {
    /// Whether the log has all changes since the previous position.
    pub fn is_incremental(self) -> bool {
        self.previous.is_some()
    }
}

/// A slot's new token, which a rollback loses together with any earlier commit.
pub(crate) struct Renewal {
    pub(crate) position: Position,
    /// The segment that was open when the token was written. All earlier segments precede the token.
    pub(crate) open_segment: u64,
}

/// The error of a reader whose slot was dropped, or lost in a rollback.
pub(crate) fn truncated() -> Problem {
    let message = "the catalog's change log was truncated while it was read: try again";
    Problem::new(Code::NotReady, message)
}

/// A stream of rows from one consistent state of the catalog: either the changed rows, in any order
/// and possibly repeated, or all rows in key order.
pub struct Snapshot {
    cut: Cut,
    rows: Export,
    slots: Slots,
    /// The keys that changed between the cut and the snapshot.
    late_keys: Vec<String>,
}

impl Snapshot {
    /// Returns the next row, or `None` at the end. An incomplete snapshot ends with an error
    /// instead.
    pub async fn next_change(&mut self) -> Result<Option<Change>, Problem> {
        while let Some((key, row)) = self.rows.try_next().await? {
            if log::is_logged(&key) {
                return Ok(Some((key, (row.revision != 0).then_some(row.value))));
            } else if &*key == SLOTS_KEY {
                self.slots = Slots::decode(&row.value);
            } else if log::segment_of(&key) >= Some(self.cut.segment) {
                self.late_keys.extend(log::keys_of(&row.value)?);
            }
        }
        // An export must not be polled again after its end.
        self.rows = stream::empty().boxed();
        if self.cut.previous.is_some_and(|previous| self.slots.find(previous.token).is_none()) {
            return Err(truncated());
        }
        Ok(None)
    }
}

impl Reader<'_> {
    /// Adds a slot for a copy of about `copy_bytes`. The `previous` position stays valid.
    pub async fn cut(self, previous: Option<Position>, copy_bytes: u64) -> Result<Cut, Problem> {
        self.cut_keeping(previous, None, copy_bytes).await
    }

    /// Like [`Self::cut`], but the position `stored` stays valid too.
    pub(crate) async fn cut_keeping(
        self,
        previous: Option<Position>,
        stored: Option<Position>,
        copy_bytes: u64,
    ) -> Result<Cut, Problem> {
        let token = (self.random)();
        let limit_bytes = copy_bytes.max(MIN_LIMIT_BYTES);
        let add = |all: &mut Slots| {
            self.drop_others(all, &[previous, stored]);
            all.open_segment += 1;
            let owner = self.owner;
            let segment = all.open_segment;
            all.slots.push(Slot { token, owner, segment, backlog_bytes: 0, limit_bytes });
            all.slots.drain(..all.slots.len().saturating_sub(MAX_SLOTS));
        };
        let mut slots = update(self.catalog, &[], &add).await?;
        let previous = previous.and_then(|token| slots.find(token).copied());
        Ok(Cut { position: token, segment: slots.open_segment, previous })
    }

    pub async fn read(self, cut: Cut) -> Result<Snapshot, Problem> {
        let rows = self.catalog.export_changes(cut.previous.map(|slot| slot.segment)).await?;
        Ok(Snapshot { cut, rows, slots: Slots::default(), late_keys: Vec::new() })
    }

    /// Returns the new position of a copy that has applied the whole snapshot, or `None` if its
    /// slot has been dropped.
    pub async fn confirm(
        self,
        mut snapshot: Snapshot,
        copy_bytes: u64,
    ) -> Result<Option<Position>, Problem> {
        if snapshot.slots.find(snapshot.cut.position).is_none() {
            return Ok(None);
        }
        let renewal = self.renew(snapshot.cut, &snapshot.late_keys, copy_bytes).await?;
        Ok(renewal.map(|renewal| renewal.position))
    }

    /// Replaces the token of the cut's slot. Returns `None` if the slot has been dropped.
    ///
    /// A rollback may have undone the latest changes that the reader has seen, so their `late_keys`
    /// are logged again. Each of those commits replaces the token, so that none can be lost
    /// unnoticed.
    pub(crate) async fn renew(
        self,
        cut: Cut,
        late_keys: &[String],
        copy_bytes: u64,
    ) -> Result<Option<Renewal>, Problem> {
        let mut renewal = Renewal { position: cut.position, open_segment: cut.segment };
        let mut keys = late_keys.iter().map(String::as_str);
        let records = log::records(&log::segment_name(cut.segment), (self.random)(), &mut keys);
        for rows in records.chunks(1).chain(records.is_empty().then_some(&records[..])) {
            let position = renewal.position;
            let token = (self.random)();
            let replace_token = |slots: &mut Slots| {
                if let Some(slot) = slots.find(position) {
                    *slot = Slot { token, limit_bytes: copy_bytes.max(MIN_LIMIT_BYTES), ..*slot };
                }
            };
            let mut slots = update(self.catalog, rows, &replace_token).await?;
            if slots.find(token).is_none() {
                return Ok(None);
            }
            renewal = Renewal { position: token, open_segment: slots.open_segment };
        }
        Ok(Some(renewal))
    }

    /// Drops all slots of this copy, except the one for the position that it has stored.
    pub async fn keep_only(self, stored: Option<Position>) -> Result<(), Problem> {
        update(self.catalog, &[], &|slots| self.drop_others(slots, &[stored])).await.map(drop)
    }

    fn drop_others(self, all: &mut Slots, kept: &[Option<Position>]) {
        all.slots.retain(|slot| slot.owner != self.owner || kept.contains(&Some(slot.token)));
    }
}
