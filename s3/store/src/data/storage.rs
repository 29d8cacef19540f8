//! Everything that requests and workers need to store objects, independent of the HTTP protocol.

use std::sync::Arc;

use super::{downloads::Downloads, fids::FidAllocator, needles::NeedleStore};
use crate::metadata::store::Store;

pub struct Storage {
    pub store: Store,
    pub needles: Arc<dyn NeedleStore>,
    pub fids: Arc<FidAllocator>,
    pub downloads: Downloads,
    pub sizes: Sizes,
}

/// The size limits for needles, parts and manifests. They are variable so that the simulation can
/// shrink them.
#[derive(Clone, Copy)]
pub struct Sizes {
    /// The maximum size of a needle, so that serving a range never reads much more than this.
    pub piece_bytes: u64,
    /// The maximum size of a small needle. Small needles share one volume, and so share its syncs.
    pub small_bytes: u64,
    /// The minimum size of every part but the last.
    pub min_part_bytes: u64,
    /// The maximum number of needles in one manifest, because volume servers read manifests of up
    /// to 1 MiB.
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
        let fids = Arc::new(FidAllocator::new(gateway, store.random()));
        Self { store, needles, fids, downloads: Downloads::default(), sizes }
    }

    /// Returns a copy of this storage that reaches the catalog through `store`.
    pub fn with_store(&self, store: Store) -> Self {
        let needles = self.needles.clone();
        let fids = self.fids.clone();
        Self { store, needles, fids, downloads: self.downloads.clone(), sizes: self.sizes }
    }
}
