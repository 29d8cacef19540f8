//! The markers that tell whether the catalog was rolled back, or is being restored.

pub mod backup_series;
pub mod outdated;
pub mod restore;
