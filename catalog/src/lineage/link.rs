//! Detects rollbacks between the masters and their database. Each stores its own lineage, and a
//! copy of the other's.
//!
//! A copy is written after its original and read before it, so no crash or race looks like a
//! rollback. A lineage is extended only by a commit that is conditional on the row that was
//! compared.
//!
//! A database that has lost lineage epochs is marked as outdated. Masters that have lost lineage
//! epochs cannot be distinguished from a clone, so they are refused, and nothing is written for
//! them.

use dulse_shared::wire::{Code, Commit, Lineage, OUTDATED_KEY, Problem};
use serde::{Deserialize, Serialize};

use super::row::{self, Write, marker_revision, marker_row, try_commit};
use crate::{
    contract::Catalog,
    placement::{PLACEMENT_KEY, paused},
};

/// The key of the row in which the masters and the database each store their own lineage and a copy
/// of the other's.
pub const LINK_KEY: &str = "#link";
/// The maximum number of attempts to update the lineages. An attempt fails only if another
/// gateway's has succeeded, and anchoring needs three successes.
const MAX_ATTEMPTS: usize = 20;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct LinkRow {
    /// The id of the database. If it differs from the one in use, the masters ignore their copy of
    /// the database's lineage.
    database: u64,
    own: Lineage,
    other: Lineage,
}

/// The lineages stored at one end of the link, with the revision of their row when it was read.
#[derive(Clone)]
struct StoredLinkRow {
    records: LinkRow,
    revision: u64,
}

/// One end of the link between the masters' embedded catalog and a database.
#[derive(Clone, Copy)]
pub struct LinkEnd<'a> {
    catalog: &'a dyn Catalog,
    placement_revision: u64,
}

impl<'a> LinkEnd<'a> {
    /// Creates a link end, whose calls succeed only while the catalog's placement row has this
    /// revision.
    pub fn new(catalog: &'a dyn Catalog, placement_revision: u64) -> Self {
        Self { catalog, placement_revision }
    }

    async fn read(self) -> Result<StoredLinkRow, Problem> {
        let rows = self.catalog.get(&[PLACEMENT_KEY.to_owned(), LINK_KEY.to_owned()]).await?;
        let [placement, link] = [0, 1].map(|index| rows.get(index).and_then(Option::as_ref));
        if placement.map_or(0, |row| row.revision) != self.placement_revision {
            return Err(paused());
        }
        let (records, revision) = row::decode(LINK_KEY, link)?;
        Ok(StoredLinkRow { records, revision })
    }

    /// Commits `commit` together with the `new` lineages. Returns whether it was applied, which
    /// requires that the row is unchanged since `old` was read.
    async fn write(
        self,
        old: &StoredLinkRow,
        new: &LinkRow,
        mut commit: Commit,
    ) -> Result<bool, Problem> {
        commit.expect.push((PLACEMENT_KEY.to_owned(), self.placement_revision));
        commit.expect.push((LINK_KEY.to_owned(), old.revision));
        commit.rows.push(row::encode(LINK_KEY.to_owned(), new)?);
        try_commit(self.catalog, &commit).await
    }
}

/// The link between the masters' embedded catalog and a database, through which each detects a
/// rollback of the other.
pub struct Link<'a> {
    masters: LinkEnd<'a>,
    database: LinkEnd<'a>,
    database_id: u64,
    token: &'a (dyn Fn() -> u64 + Sync),
}

/// The result of comparing both ends of the link. The masters' lineage includes the database's copy
/// of it.
struct ComparedEnds {
    masters: StoredLinkRow,
    database: StoredLinkRow,
    is_database_behind: bool,
}

impl<'a> Link<'a> {
    /// Creates a link. `database_id` is the id in the database's placement row, and `token`
    /// generates random tokens for lineage epochs.
    pub fn new(
        masters: LinkEnd<'a>,
        database: LinkEnd<'a>,
        database_id: u64,
        token: &'a (dyn Fn() -> u64 + Sync),
    ) -> Self {
        Self { masters, database, database_id, token }
    }

    /// Whether either end has recorded a lineage for this link.
    pub async fn is_established(&self) -> Result<bool, Problem> {
        Ok(self.read_masters().await?.records.other.epoch() > 0
            || self.database.read().await?.revision != 0)
    }

    /// Fails with [`Code::Conflict`] if the masters lack lineage epochs that the database has seen.
    /// Writes nothing.
    pub async fn require_owner(&self) -> Result<(), Problem> {
        self.compare().await.map(drop)
    }

    /// Like [`Self::require_owner`], and makes that check fail from now on for every existing clone
    /// of the masters. It does not touch the outdated markers, so the database need not be current.
    pub async fn exclude_clones(&self) -> Result<(), Problem> {
        for _ in 0..MAX_ATTEMPTS {
            let ComparedEnds { masters, database, .. } = self.compare().await?;
            let extended = self.extended(&masters.records, &masters.records.other);
            let copied = LinkRow { other: extended.own.clone(), ..database.records.clone() };
            if self.masters.write(&masters, &extended, Commit::default()).await?
                && self.database.write(&database, &copied, Commit::default()).await?
            {
                return Ok(());
            }
        }
        Err(contended())
    }

    /// Fails if the masters have diverged from the database. Marks the database as outdated if it
    /// has lost lineage epochs, or if the masters are marked as outdated. Returns whether it marked
    /// the database.
    pub async fn verify(&self) -> Result<bool, Problem> {
        let mut has_marked = false;
        self.reconcile(&mut has_marked).await.map(|_| has_marked)
    }

    /// Like [`Self::verify`]. Afterwards, a rollback of either end to a time before the call is detected.
    pub async fn anchor(&self) -> Result<bool, Problem> {
        self.anchor_ends(true).await
    }

    /// Like [`Self::anchor`] for the database alone, which saves one of its commits. The caller then anchors the
    /// masters in the volume servers.
    pub async fn anchor_database(&self) -> Result<bool, Problem> {
        self.anchor_ends(false).await
    }

    async fn anchor_ends(&self, anchors_masters: bool) -> Result<bool, Problem> {
        let mut has_marked = false;
        let mut epochs_before = None;
        for _ in 0..MAX_ATTEMPTS {
            let ComparedEnds { masters, database, .. } = self.reconcile(&mut has_marked).await?;
            let epochs = (masters.records.own.epoch(), database.records.own.epoch());
            let (masters_before, database_before) = *epochs_before.get_or_insert(epochs);
            let has_masters_part =
                epochs.0 > masters_before && masters.records.other.epoch() > database_before;
            let has_database_part = database.records.other.epoch() > masters_before;
            if has_masters_part && (has_database_part || !anchors_masters) {
                return Ok(has_marked);
            }
            let (end, old, other, is_last) = if epochs.1 > database_before && !has_masters_part {
                (self.masters, &masters, &database, !anchors_masters)
            } else {
                (self.database, &database, &masters, has_masters_part)
            };
            let new = self.extended(&old.records, &other.records.own);
            if end.write(old, &new, Commit::default()).await? && is_last {
                return Ok(has_marked);
            }
        }
        Err(contended())
    }

    /// The rows with which masters that were recovered without their state take over the database.
    /// They include the outdated marker, because the volumes may be from a different time.
    pub async fn takeover_rows(&self) -> Result<Vec<Write>, Problem> {
        let LinkRow { own, other, .. } = self.database.read().await?.records;
        if other.epoch() == 0 {
            return Ok(Vec::new());
        }
        let mirrored = LinkRow { database: self.database_id, own: other, other: own };
        Ok(vec![row::encode(LINK_KEY.to_owned(), &mirrored)?, marker_row()])
    }

    async fn read_masters(&self) -> Result<StoredLinkRow, Problem> {
        let mut masters = self.masters.read().await?;
        if masters.records.database != self.database_id {
            masters.records.other = Lineage::default();
        }
        Ok(masters)
    }

    async fn compare(&self) -> Result<ComparedEnds, Problem> {
        let mut masters = self.read_masters().await?;
        let database = self.database.read().await?;
        let is_database_behind = !database.records.own.includes(&masters.records.other);
        if !masters.records.own.includes(&database.records.other) {
            // Another gateway may have extended the masters' lineage between the two reads.
            masters = self.read_masters().await?;
        }
        if masters.records.own.includes(&database.records.other) {
            Ok(ComparedEnds { masters, database, is_database_behind })
        } else {
            Err(diverged())
        }
    }

    /// Compares both ends, and marks the database as outdated if it was rolled back or the masters
    /// have that marker. The commit that overwrites the evidence of a rollback also writes the
    /// marker.
    async fn reconcile(&self, has_marked: &mut bool) -> Result<ComparedEnds, Problem> {
        for _ in 0..MAX_ATTEMPTS {
            let masters_marker = marker_revision(self.masters.catalog).await?;
            let found = self.compare().await?;
            if !found.is_database_behind && masters_marker.is_none() {
                return Ok(found);
            }
            let ComparedEnds { masters, database, is_database_behind } = found;
            let mut base = database.records.clone();
            if is_database_behind {
                base.own = masters.records.other.clone();
            }
            let marked = self.extended(&base, &masters.records.own);
            let marking = Commit { rows: vec![marker_row()], ..Commit::default() };
            if !self.database.write(&database, &marked, marking).await? {
                continue;
            }
            *has_marked = true;
            let mut handover = Commit::default();
            if let Some(revision) = masters_marker {
                handover.expect.push((OUTDATED_KEY.to_owned(), revision));
                handover.rows.push((OUTDATED_KEY.to_owned(), None));
            }
            let witnessed = self.extended(&masters.records, &marked.own);
            self.masters.write(&masters, &witnessed, handover).await?;
        }
        Err(contended())
    }

    /// Returns `records` with a new epoch in its own lineage. Its copy of the other end's lineage
    /// is replaced by `other` only if that moves it forward.
    fn extended(&self, records: &LinkRow, other: &Lineage) -> LinkRow {
        let other = if other.includes(&records.other) { other } else { &records.other };
        let own = records.own.advanced((self.token)());
        LinkRow { database: self.database_id, own, other: other.clone() }
    }
}

fn diverged() -> Problem {
    Problem::new(
        Code::Conflict,
        "the database has diverged from the masters, which are a clone or were rolled back: give a clone its \
         own catalog; in the original, run `dulse s3 catalog replace --with postgres`",
    )
}

fn contended() -> Problem {
    Problem::new(Code::Overloaded, "too many gateways change the catalog's lineage: try again")
}
