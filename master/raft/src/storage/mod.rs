//! The file beneath the Raft log's and the catalog's databases, and its stand-in for tests.

pub(crate) mod full_disk;
pub(crate) mod presence;
#[cfg(test)]
pub(crate) mod simulated_file;
