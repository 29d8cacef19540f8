//! The commands that back up, mirror, verify and restore.

mod create;
mod mirror;
mod restore;
mod restore_volume;
mod verify;

pub(crate) use create::BackupArgs;
pub(crate) use mirror::{ForgetMirrorArgs, MirrorArgs};
pub(crate) use restore::RestoreArgs;
pub(crate) use restore_volume::RestoreVolumeArgs;
pub(crate) use verify::VerifyArgs;
