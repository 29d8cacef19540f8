//! The catalog: ordered, revisioned rows in which S3 keeps its metadata.
//!
//! [`Catalog`] is the contract that every back end meets. [`MemoryCatalog`] is the reference back end.

pub mod changes;
pub mod checksum;
pub mod conformance;
mod contract;
pub mod counter;
pub mod lineage;
mod memory;
pub mod placement;
pub mod protocol;
pub mod row_stream;

pub use contract::{Catalog, CommitOutcome, Export, PRIVATE_DETAIL, RowsAndPages};
pub use dulse_shared::wire::{Commit, FeatureLevel, Fold, Item, Page, Problem, Row, Scan};
pub use memory::MemoryCatalog;
