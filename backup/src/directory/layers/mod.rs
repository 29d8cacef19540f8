//! Stores rows in a base file and increments. Each file has one `["key", "value"]` per line, in key
//! order, and never changes.
//!
//! The newest file that has a key gives its value, and `null` means that the row was deleted.

mod file;
mod merge;
mod reader;
mod stack;
#[cfg(test)]
mod tests;

pub use file::Line;
pub(crate) use file::OWNER_ONLY;
pub use merge::CatalogRows;
pub use reader::CatalogFiles;
pub use stack::Layers;
