//! Everything that requests and workers need to store objects, with no protocol attached.

use std::sync::Arc;

use super::{downloads::Downloads, fids::Fids, needles::NeedleStore};
use crate::metadata::store::Store;

pub struct Storage {
    pub store: Store,
    pub needles: Arc<dyn NeedleStore>,
    pub fids: Arc<Fids>,
    pub downloads: Downloads,
    pub sizes: Sizes,
}

/// Sizes that the simulation shrinks.
#[derive(Clone, Copy)]
pub struct Sizes {
    /// The largest needle: a range is served without reading much more than this.
    pub piece_bytes: u64,
    /// The largest needle that shares a volume, and its syncs, with the other small ones.
    pub small_bytes: u64,
    /// The smallest part, unless it is the last.
    pub min_part_bytes: u64,
    /// Needles in one manifest: volume servers read manifests of up to 1 MiB.
    pub manifest_needles: usize,
}

impl Sizes {
    pub const STANDARD: Self = Self {
        piece_bytes: 8 << 20,
        small_bytes: 64 << 10,
        min_part_bytes: 5 << 20,
        manifest_needles: 5_000,
    };
}

impl Storage {
    pub fn new(store: Store, needles: Arc<dyn NeedleStore>, gateway: String, sizes: Sizes) -> Self {
        let fids = Arc::new(Fids::new(gateway, store.random()));
        Self { store, needles, fids, downloads: Downloads::default(), sizes }
    }

    /// The same storage, through another handle on its catalog.
    pub fn with_store(&self, store: Store) -> Self {
        let needles = self.needles.clone();
        let fids = self.fids.clone();
        Self { store, needles, fids, downloads: self.downloads.clone(), sizes: self.sizes }
    }
}
