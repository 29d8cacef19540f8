//! The masters, the database and the volume servers, as values that can be cloned and rolled back.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use dulse_catalog::{Catalog, Commit, CommitOutcome, MemoryCatalog};
use dulse_s3_store::data::record::Record;
use dulse_shared::{
    id::Fid,
    wire::{Lineage, LineageOffer, LineageReply},
};
use futures_util::FutureExt;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::oracle::{Actor, Oracle};
use crate::simulation::sharing::renewals::is_false_renewal;

/// The rows of the masters or of a database, and the commits that led to them.
#[derive(Default)]
pub(super) struct Rows {
    pub(super) catalog: MemoryCatalog,
    pub(super) log: Vec<Arc<Commit>>,
}

impl Rows {
    /// Rebuilds the rows by replaying `log`. Pads it with empty commits, so that no revision up to
    /// `used` is issued again.
    pub(super) fn replay(log: &[Arc<Commit>], used: usize) -> Self {
        let mut rows = Self::default();
        let padding = Arc::new(Commit::default());
        for commit in log.iter().chain(std::iter::repeat(&padding)).take(used.max(log.len())) {
            assert_eq!(rows.apply(commit.clone()), CommitOutcome::Committed);
        }
        rows
    }

    pub(super) fn apply(&mut self, commit: Arc<Commit>) -> CommitOutcome {
        let outcome = self.catalog.commit(&commit).now_or_never().unwrap().unwrap();
        if outcome == CommitOutcome::Committed {
            self.log.push(commit);
        }
        outcome
    }
}

/// The disk of one volume server.
#[derive(Clone, Default)]
pub(super) struct Disk {
    pub(super) lineage: Lineage,
    pub(super) needles: HashMap<Fid, Arc<(Record, String)>>,
}

impl Disk {
    pub(super) fn consider(&mut self, offer: &LineageOffer) -> LineageReply {
        offer.refusal(&self.lineage).unwrap_or_else(|| {
            self.lineage = offer.lineage.clone();
            LineageReply::Stored
        })
    }
}

/// The stores that some gateways use, as indexes into the [`World`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Site {
    pub(super) masters: usize,
    pub(super) database: Option<usize>,
    pub(super) disks: usize,
}

impl Site {
    /// The index of the store that holds the S3 catalog: the database if there is one, otherwise
    /// the masters.
    pub(super) fn catalog(self) -> usize {
        self.database.unwrap_or(self.masters)
    }
}

/// A message whose sender has given up on it, and which may still arrive.
pub(super) enum Delayed {
    Commit { actor: Actor, rows: usize, commit: Commit },
    Offer { disks: usize, server: usize, offer: LineageOffer },
}

pub(super) struct World {
    pub(super) random: SmallRng,
    /// The failure rate of messages, per thousand.
    pub(super) fault_rate: u32,
    pub(super) rows: Vec<Rows>,
    /// The volume servers' disks of each site, starting with the original site's.
    pub(super) disks: Vec<Vec<Disk>>,
    /// A volume server that is not asked for its lineage.
    pub(super) absent_server: Option<usize>,
    /// The database's identity, which each `catalog replace` changes.
    pub(super) database_id: u64,
    pub(super) assigned: u32,
    pub(super) delayed: Vec<Delayed>,
    pub(super) actor: Actor,
    pub(super) oracle: Oracle,
    pub(super) coverage: BTreeMap<&'static str, u64>,
}

impl World {
    pub(super) fn new(seed: u64, servers: usize) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            fault_rate: 0,
            rows: vec![Rows::default(), Rows::default()],
            disks: vec![vec![Disk::default(); servers]],
            absent_server: None,
            database_id: 1,
            assigned: 0,
            delayed: Vec::new(),
            actor: Actor::Housekeeping,
            oracle: Oracle::default(),
            coverage: BTreeMap::new(),
        }
    }

    pub(super) fn fails(&mut self) -> bool {
        self.random.random_ratio(self.fault_rate, 1_000)
    }

    pub(super) fn count(&mut self, event: &'static str) {
        *self.coverage.entry(event).or_default() += 1;
    }

    /// The disk that has a needle's volume.
    pub(super) fn disk_of(&mut self, disks: usize, fid: Fid) -> &mut Disk {
        let servers = self.disks[disks].len();
        &mut self.disks[disks][fid.volume.as_u32() as usize % servers]
    }

    pub(super) fn commit(&mut self, actor: Actor, rows: usize, commit: Commit) -> CommitOutcome {
        let commit = Arc::new(commit);
        let is_false = is_false_renewal(&self.rows[rows].catalog, &commit);
        let outcome = self.rows[rows].apply(commit.clone());
        if outcome == CommitOutcome::Committed {
            assert!(!is_false, "violation: {commit:?} is not anchored, but is more than a renewal");
            self.oracle.note_commit(actor, rows, &commit);
        }
        outcome
    }

    pub(super) fn deliver(&mut self, message: Delayed) {
        match message {
            Delayed::Commit { actor, rows, commit } => drop(self.commit(actor, rows, commit)),
            Delayed::Offer { disks, server, offer } => {
                drop(self.disks[disks][server].consider(&offer))
            }
        }
    }
}
