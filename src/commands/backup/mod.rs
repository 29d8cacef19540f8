//! The commands that back up, mirror, verify, serve and restore.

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

pub(crate) use create::BackupArgs;
pub(crate) use generations::GenerationsArgs;
pub(crate) use mirror::{ForgetMirrorArgs, MirrorArgs};
pub(crate) use restore::RestoreArgs;
pub(crate) use restore_volume::RestoreVolumeArgs;
pub(crate) use serve::ServeArgs;
pub(crate) use verify::VerifyArgs;
