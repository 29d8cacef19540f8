//! Backup, mirror, verification and restore: where the backup format, the S3 catalog and the volume engine meet.

mod create;
mod hold;
mod mirror;
mod needles;
mod references;
mod restore;
mod restore_volume;
mod round;
mod tail;
mod verify;

pub(crate) use create::BackupArgs;
pub(crate) use mirror::{ForgetMirrorArgs, MirrorArgs};
pub(crate) use restore::RestoreArgs;
pub(crate) use restore_volume::RestoreVolumeArgs;
pub(crate) use verify::VerifyArgs;
