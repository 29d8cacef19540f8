//! A member's part in a move: it remembers which server stages a copy of the volume, and provides
//! its committed files for that copy.

use std::{io, sync::Arc};

use dulse_shared::id::ServerId;

use super::{log::Snapshot, staged_files::SourceFiles, volume::Volume};
use crate::disk::VolumeFile;

/// Records the target that the leader's latest poll named, if any. Returns the previous one.
pub(crate) fn note_move_target(volume: &Volume, target: Option<ServerId>) -> Option<ServerId> {
    let previous = move_target(volume);
    volume.move_order.set_target(target, volume.clock());
    previous
}

/// The server that stages a copy of the volume, while the leader's order holds.
pub(crate) fn move_target(volume: &Volume) -> Option<ServerId> {
    volume.move_order.target(volume.clock())
}

/// Whether the target of a move has become a member, and the source is about to leave. The volume
/// then takes no writes, because a primary that leaves would never learn their outcome.
pub(crate) fn is_handing_over(volume: &Volume) -> bool {
    let config = volume.config();
    config.members.len() > config.log_copies()
        && move_target(volume).is_some_and(|target| config.has_member(target))
}

/// The committed part of the volume, with its `.dat` and `.idx`. Fails with
/// [`io::ErrorKind::WouldBlock`] unless this replica is the primary, which alone knows what is
/// committed. It also does during a vacuum, which would make the copy useless.
pub(crate) fn source_files(volume: &Volume) -> io::Result<(SourceFiles, [Arc<dyn VolumeFile>; 2])> {
    let not_now = |reason: &str| Err(io::Error::new(io::ErrorKind::WouldBlock, reason.to_owned()));
    if volume.compaction.is_locked() {
        return not_now("it is being vacuumed");
    }
    let Ok(log) = volume.try_lock_log() else { return not_now("its disk is busy") };
    if !log.replica.is_primary() {
        return not_now("this server is not its primary");
    }
    if log.idx_is_broken {
        return Err(io::Error::other("its index file lacks rows"));
    }
    let (snapshot, files) = Snapshot::of_committed(volume, &log)?;
    Ok((SourceFiles { primary: volume.me, snapshot }, files))
}
