//! The in-memory map from a needle's key to its offset and size, at four to ten bytes per needle.
//!
//! - [`NeedleMap`] does lookups and single inserts. [`Loader`] builds a map from the rows of an
//!   index.
//! - `directory` holds the sorted blocks, and a `block` up to 256 packed rows. `bits` packs
//!   numbers, and `search` finds them.

mod bits;
mod block;
mod directory;
mod entry;
mod first_keys;
mod load;
mod needle_map;
mod search;
#[cfg(test)]
mod tests;

pub use entry::Entry;
pub use load::Loader;
pub use needle_map::NeedleMap;
