//! Commands on data directories that no server has open.

mod check;
mod export;
mod import_ec;

pub(crate) use check::CheckArgs;
pub(crate) use export::ExportArgs;
pub(crate) use import_ec::ImportEcArgs;
