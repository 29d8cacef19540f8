//! Commands on data directories that no server has open.

mod check;
mod export;
mod import_ec;

pub use check::CheckArgs;
pub use export::ExportArgs;
pub use import_ec::ImportEcArgs;
