//! Recognizes a stopped master whose cluster was never used, and may therefore be given up for another.

use std::path::Path;

use dulse_shared::{
    id::{ClusterId, ServerId},
    wire::{FeatureLevel, Item, Scan},
};
use openraft::EntryPayload;

use super::survivor::{replay, unapplied};
use crate::{
    cluster_state::{
        Command,
        desired::{Proposal, ReplicatedState},
    },
    raft::{
        bootstrap::open_catalog,
        persistence::database::{Contents, DATABASE_FILE, Database},
    },
};

/// The number of catalog rows at which a cluster counts as used, whatever the rows are.
const MAX_ROWS: usize = 1_000;

/// A cluster that has had only one master, and never a volume or a setting.
pub struct UnusedCluster {
    pub id: ClusterId,
    /// The volume servers that have joined the cluster.
    pub servers: Vec<ServerId>,
    /// The keys of all rows in the cluster's catalog.
    pub catalog_keys: Vec<String>,
}

impl UnusedCluster {
    /// Reads the stopped master in `dir`, and describes its cluster if that was never used. Returns
    /// `None` if it was used, or if there is any doubt. Blocks on the disk.
    pub fn find(dir: &Path) -> Option<Self> {
        if !dir.join(DATABASE_FILE).exists() {
            return None;
        }
        let (database, contents) = Database::open(dir).and_then(Database::load_or_close).ok()?;
        let (membership, state) = replay(&contents);
        let is_alone = membership.nodes().map(|(node, _)| *node).eq([database.node()]);
        if !is_alone || !is_untouched(&state) {
            return None;
        }
        Some(Self {
            id: state.cluster.cluster?,
            servers: state.desired.roster.servers.keys().copied().collect(),
            catalog_keys: catalog_keys(dir, &contents)?,
        })
    }
}

fn is_untouched(ReplicatedState { cluster, desired }: &ReplicatedState) -> bool {
    // Below that level, the state does not list the servers.
    cluster.feature_level >= FeatureLevel::ROSTER
        && cluster.is_unused()
        && cluster.placements.is_empty()
        && !desired.is_default_pinned
        // A cluster that has shrunk to one master may still be started with its old `--peers`.
        && desired.removed_masters.is_empty()
        && desired.timeline.is_initial()
}

/// Lists the catalog's keys after applying the log's commits in memory, without writing them.
/// Returns `None` if the catalog is unreadable or has too many rows.
fn catalog_keys(dir: &Path, contents: &Contents) -> Option<Vec<String>> {
    let catalog = open_catalog(dir, contents).ok()?;
    for entry in unapplied(contents) {
        if let EntryPayload::Normal(Proposal::Cluster(Command::ChangeCatalog { commits })) =
            &entry.payload
        {
            catalog.apply(entry.log_id.index, commits).ok()?;
        }
    }
    let everything = Scan {
        from: String::new(),
        to: char::MAX.to_string(),
        limit: MAX_ROWS,
        fold: None,
        only_heads: true,
    };
    let page = catalog.scan(&everything).ok().filter(|page| page.items.len() < MAX_ROWS)?;
    let key = |item: Item| match item {
        Item::Row(key, _) => Some(key.to_string()),
        Item::Prefix(_) => None,
    };
    page.items.into_iter().map(key).collect()
}
