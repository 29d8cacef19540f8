//! Verifies every row of the catalog file and the pages that lead to it, in short steps.
//!
//! The pages of a view cannot be reused, so one view for a whole scrub would make the file grow. A
//! scrub therefore continues in a fresh view once flushes have outdated its own. It verifies the
//! digest too if it needs only one view.

use std::{io, time::Duration};

use dulse_shared::clock::{BootTime, Clock};
use tokio_util::sync::CancellationToken;

use super::{
    corruption::is_corrupt,
    persist::unless_stopped,
    rows::Catalog,
    shrink::ROW_OVERHEAD_BYTES,
    state::State,
    view::{Cursor, View},
};

/// How long one step reads. A step verifies at least one row.
const STEP_TIME: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 10 });
/// How long a view is used even if it is outdated, because opening one reads redb's free lists.
const VIEW_TIME: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 3 });

/// A scrub in progress. It reads from the file system instead of redb's cache.
pub(crate) struct Scrub {
    catalog: Catalog,
    /// The least key that is still to be verified.
    next_key: String,
    row_bytes: u64,
    range: Option<Range>,
}

pub(crate) enum ScrubStep {
    More(Box<Scrub>),
    /// Every row is verified. `row_bytes` is their total size in the file.
    Done {
        row_bytes: u64,
    },
}

/// The rows from the scrub's position on, in one view.
struct Range {
    cursor: Cursor,
    /// The serving view of the same state, which keeps flushes from reusing the cursor's pages.
    serving: View,
    generation: u64,
    opened: BootTime,
}

impl Scrub {
    pub(crate) fn new(catalog: Catalog) -> Box<Self> {
        Box::new(Self { catalog, next_key: String::new(), row_bytes: 0, range: None })
    }

    /// Verifies every row and the digest, in one view and without pauses, before a decision that
    /// relies on the catalog's health. Damage is no error: the catalog records it. This call blocks.
    pub(crate) fn verify_all(catalog: &Catalog, stop: &CancellationToken) -> io::Result<()> {
        let writing = catalog.0.writing.lock();
        let verified = catalog.read(
            |_| (),
            |(), serving| {
                let shadow = catalog.shadow_of(serving)?;
                drop(writing);
                shadow.for_each(|_, _| unless_stopped(stop))
            },
        );
        verified.or_else(|error| if is_corrupt(&error) { Ok(()) } else { Err(error) })
    }

    /// Verifies the next rows. This call blocks.
    pub(crate) fn step(mut self: Box<Self>) -> io::Result<ScrubStep> {
        let usable =
            self.range.take().filter(|range| range.is_usable(&self.catalog.0.state.read()));
        let mut range = usable.map_or_else(|| self.open_range(), Ok)?;
        let read = self.read_rows(&mut range.cursor);
        let read = range.serving.unless_damaged(read);
        if read.inspect_err(|error| self.catalog.report(range.generation, error))? {
            self.range = Some(range);
            Ok(ScrubStep::More(self))
        } else {
            Ok(ScrubStep::Done { row_bytes: self.row_bytes })
        }
    }

    fn open_range(&self) -> io::Result<Range> {
        let writing = self.catalog.0.writing.lock();
        self.catalog.read(
            |state| state.generation,
            |generation, serving| {
                let shadow = self.catalog.shadow_of(serving)?;
                drop(writing);
                let cursor = shadow.cursor(&self.next_key)?;
                let opened = Clock::System.boot();
                Ok(Range { cursor, serving: serving.clone(), generation, opened })
            },
        )
    }

    /// Returns whether more rows may follow.
    fn read_rows(&mut self, cursor: &mut Cursor) -> io::Result<bool> {
        let began = Clock::System.boot();
        while let Some((key, row)) = cursor.next()? {
            self.row_bytes += (key.len() + row.value.len()) as u64 + ROW_OVERHEAD_BYTES;
            if Clock::System.since(began) >= STEP_TIME {
                self.next_key = format!("{key}\0");
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Range {
    fn is_usable(&self, state: &State) -> bool {
        let is_current = state.view.header == self.serving.header;
        state.damage.is_none()
            && state.generation == self.generation
            && (is_current || Clock::System.since(self.opened) < VIEW_TIME)
    }
}

#[cfg(test)]
impl Catalog {
    /// Scrubs without pauses, and returns the total size of the rows in bytes.
    pub(super) fn scrub(&self) -> io::Result<u64> {
        let mut scrub = Scrub::new(self.clone());
        loop {
            match scrub.step()? {
                ScrubStep::More(rest) => scrub = rest,
                ScrubStep::Done { row_bytes } => return Ok(row_bytes),
            }
        }
    }
}
