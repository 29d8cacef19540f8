//! Brings a copy of the catalog to one consistent state, without a long snapshot.
//!
//! An open snapshot makes PostgreSQL keep every version of the rows that commits keep rewriting, and
//! each later commit steps over them. So rows are read in rounds of pages. Each round reads the rows
//! that changed during the previous one, until few enough remain for the last round, which is one
//! snapshot.

use dulse_shared::wire::Problem;

use crate::changes::{
    paged_read::PagedRead,
    reader::{Change, Cut, Position, Reader, Snapshot, truncated},
};

/// The maximum number of rounds in pages. Under heavy writes, the changes of a round stop shrinking
/// before they count as few.
const MAX_PAGED_ROUNDS: usize = 8;

enum Round<'a> {
    Paged(PagedRead<'a>),
    Last(Snapshot),
}

impl<'a> Round<'a> {
    async fn begin(reader: Reader<'a>, cut: Cut, copy_bytes: u64) -> Result<Self, Problem> {
        match PagedRead::open(reader, cut, copy_bytes).await? {
            Some(pages) => Ok(Self::Paged(pages)),
            None => reader.read(cut).await.map(Self::Last),
        }
    }
}

/// The changes that make a copy equal to one state of the catalog. They must be applied in order.
pub struct CopyUpdate<'a> {
    reader: Reader<'a>,
    /// The position of the stored copy, which stays valid in case this update fails.
    stored: Option<Position>,
    round: Round<'a>,
    finished_rounds: usize,
}

impl<'a> CopyUpdate<'a> {
    /// Begins to update a copy of about `copy_bytes`, or an empty one if `cut` is not incremental.
    pub async fn begin(reader: Reader<'a>, cut: Cut, copy_bytes: u64) -> Result<Self, Problem> {
        let stored = cut.previous.map(|slot| slot.token);
        let round = Round::begin(reader, cut, copy_bytes).await?;
        Ok(Self { reader, stored, round, finished_rounds: 0 })
    }

    /// Returns the next change of the current round, or `None` at its end. The first round for an
    /// empty copy has all rows, in key order. The copy is consistent only after [`Self::next_change`]
    /// has returned `None`.
    pub async fn next_of_round(&mut self) -> Result<Option<Change>, Problem> {
        match &mut self.round {
            Round::Paged(pages) => pages.next_change().await,
            Round::Last(snapshot) => snapshot.next_change().await,
        }
    }

    /// Returns the next change, or `None` once the copy is consistent.
    pub async fn next_change(&mut self) -> Result<Option<Change>, Problem> {
        loop {
            if let Some(change) = self.next_of_round().await? {
                return Ok(Some(change));
            }
            let Round::Paged(pages) = &self.round else { return Ok(None) };
            let position = pages.position();
            let copy_bytes = pages.copy_bytes();
            let cut = self.reader.cut_keeping(Some(position), self.stored, copy_bytes).await?;
            if !cut.is_incremental() {
                return Err(truncated());
            }
            self.finished_rounds += 1;
            self.round = if self.finished_rounds < MAX_PAGED_ROUNDS {
                Round::begin(self.reader, cut, copy_bytes).await?
            } else {
                Round::Last(self.reader.read(cut).await?)
            };
        }
    }

    /// Returns the new position of a copy that has applied every change, or `None` if it has none.
    pub async fn confirm(self, copy_bytes: u64) -> Result<Option<Position>, Problem> {
        match self.round {
            Round::Last(snapshot) => self.reader.confirm(snapshot, copy_bytes).await,
            Round::Paged(_) => Ok(None),
        }
    }
}
