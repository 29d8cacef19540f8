//! The catalog in PostgreSQL, and the choice between it and the embedded one.
//!
//! [`PostgresCatalog`] stores rows. Gateways and commands use [`SelectedCatalog`], which refuses a
//! back end that is not the cluster's current one. [`Migration`] moves the catalog to the other
//! back end.

#![deny(missing_docs)]

mod database;
mod migration;
mod selection;
#[cfg(test)]
mod tests;

pub use database::{Database, DatabaseUrl, PostgresCatalog, test_database};
pub use migration::{Backend, CatalogStatus, DatabaseContent, Migrated, Migration, Progress};
pub use selection::SelectedCatalog;
