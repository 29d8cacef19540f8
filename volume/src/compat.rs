//! Re-exports moved modules at their released public paths, so that those paths keep resolving.

pub use crate::{
    cluster::{admin, heartbeat, masters},
    io::{large_needle, reader, writer},
};

/// Replication traffic between volume servers.
pub mod copies {
    pub use crate::replication::Replicator as Links;
}

/// The data of a needle that is to be stored: in memory, or in a spool file.
pub mod needle_data {
    pub use crate::engine::needle_data::{NeedleData, Spool};
}

/// The background task that empties the trash.
pub mod purge {
    pub use crate::maintenance::purge::run;
}

/// The files of an erasure-coded volume.
#[doc = ""]
#[doc = include_str!("../SHARDS.md")]
pub mod shards {
    pub use crate::disk::stub::Stub;
}
