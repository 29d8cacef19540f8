//! The commands that are deprecated, and keep their released output.

pub(crate) mod cluster_status;
