//! Backup, verification and restore: where the backup format, the S3 catalog and the volume engine meet.

mod create;
mod needles;
mod references;
mod restore;
mod restore_volume;
mod verify;

pub(crate) use create::BackupArgs;
pub(crate) use restore::RestoreArgs;
pub(crate) use restore_volume::RestoreVolumeArgs;
pub(crate) use verify::VerifyArgs;
