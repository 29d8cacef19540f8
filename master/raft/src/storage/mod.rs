//! The file layer beneath the Raft database and the catalog, and a simulated file for tests.

pub(crate) mod bad_sector;
pub(crate) mod full_disk;
pub(crate) mod presence;
#[cfg(test)]
pub(crate) mod simulated_file;
