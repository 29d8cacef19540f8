//! The catalog in PostgreSQL, and the choice between it and the embedded one.
//!
//! [`PostgresCatalog`] stores rows. [`SelectedCatalog`] is what gateways and commands use: it refuses a back
//! end that is not the cluster's current one. [`Migration`] changes which one that is.

#![deny(missing_docs)]

mod database;
mod migration;
mod selection;
#[cfg(test)]
mod tests;

pub use database::{Database, DatabaseUrl, PostgresCatalog, test_database};
pub use migration::{Backend, CatalogStatus, DatabaseContent, Migrated, Migration, Progress};
pub use selection::SelectedCatalog;
