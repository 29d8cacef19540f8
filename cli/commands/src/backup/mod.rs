//! The commands that back up, mirror, verify, serve and restore.

mod command;
mod create;
mod destination;
mod generations;
mod mirror;
mod reporter;
mod restore;
mod restore_volume;
mod run_record;
mod serve;
mod upload;
mod verify;

pub(crate) use command::BackupCommand;
pub(crate) use restore_volume::RestoreVolumeArgs;
