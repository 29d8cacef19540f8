//! Buckets in the catalog: their creation and deletion, their settings and their usage.

pub mod buckets;
pub mod lifecycle;
pub mod usage;
