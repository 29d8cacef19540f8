//! Deprecated commands.

pub(crate) mod cluster_status;
