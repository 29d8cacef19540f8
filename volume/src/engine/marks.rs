//! Connects an open volume to the rules for marks in [`crate::replica`]. A mark is a position that
//! the masters know to be acknowledged, and a replica without it is stale.

use std::{io, path::PathBuf};

use dulse_shared::wire::{
    Condition, Epoch, LogReport, LogTip, VolumeState,
    marks::{CommitReport, Position, VolumeMark},
    replicas::{ChosenReplica, ReplicaContents, ReplicaStatus},
};

use super::{
    base::base_of,
    log::Log,
    volume::{ServingState, Volume},
};
use crate::{
    disk::SetAside,
    replica::{Disposal, LogExtent, Replica, StoredStanding},
};

/// Whether the replica is stale, and its committed position, as of the last configuration or mark.
/// Heartbeats and requests read this copy without the log's lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct MarkStatus {
    pub(super) is_stale: bool,
    lacks_mark: bool,
    /// The epoch that the masters sent with the last mark.
    tested_in: Option<Epoch>,
    committed: Option<Position>,
}

impl MarkStatus {
    pub(super) fn of(replica: &Replica) -> Self {
        Self {
            is_stale: replica.is_stale(),
            lacks_mark: replica.lacks_mark(),
            tested_in: replica.mark().map(|mark| mark.epoch),
            committed: replica.committed_position(),
        }
    }
}

pub(super) fn recover_standing(volume: &Volume, stored: StoredStanding) {
    let mut log = volume.log();
    log.replica.recover_standing(stored);
    publish(volume, &log);
}

/// Makes a replica that was just opened stale, until an epoch makes it a member.
pub(crate) fn declare_stale(volume: &Volume) {
    let stored = volume.log().replica.stored_standing().unwrap_or_default();
    recover_standing(volume, StoredStanding { was_stale: true, ..stored });
}

/// Gives the replica its volume's mark (the last position known to be acknowledged), and makes it
/// stale if its log lacks that. Fails if the log stays locked.
pub(crate) fn learn_mark(volume: &Volume, mut mark: VolumeMark) -> io::Result<()> {
    if is_member_beyond(volume, &mark) {
        return Ok(());
    }
    let mut log = volume.try_lock_log()?;
    if is_damaged(volume) {
        // Do not make a damaged replica stale. It already counts as absent, and fails the reads
        // that it cannot serve. Its intact needles may be the only ones left.
        mark.mark.position = Position::default();
    }
    let was_stale = log.replica.is_stale();
    log.replica.learn_mark(mark);
    if log.replica.is_stale() && !was_stale && log.config.has_member(volume.me.server) {
        tracing::warn!(volume = %volume.id(), "this replica is stale: it lacks acknowledged writes");
    }
    publish(volume, &log);
    Ok(())
}

/// Whether this member was already found not to be stale in this epoch, and has committed up to
/// `mark` since. A busy volume thus needs no lock for the test.
fn is_member_beyond(volume: &Volume, mark: &VolumeMark) -> bool {
    let ServingState { config, marks, .. } = volume.served.read().clone();
    let has_passed = marks.tested_in == Some(mark.epoch) && !marks.is_stale;
    has_passed
        && config.epoch == mark.epoch
        && config.members.contains(&volume.me)
        && volume.published().log_end >= mark.mark.position.tip.end
}

fn publish(volume: &Volume, log: &Log) {
    let served = ServingState::new(volume.config(), &log.replica, log.indexed);
    *volume.served.write() = served;
}

/// Whether the volume's file is known to have lost records. The end of its log is then unknown.
fn is_damaged(volume: &Volume) -> bool {
    volume.obstacle.condition() == Some(Condition::Damaged)
}

pub(crate) fn mark_of(volume: &Volume) -> Option<VolumeMark> {
    volume.log().replica.mark()
}

/// The epoch in which the replica was found to be stale. `None` if it is not stale.
pub(crate) fn stale_in(volume: &Volume) -> Option<Epoch> {
    let ServingState { config, marks, .. } = &*volume.served.read();
    marks.is_stale.then(|| marks.tested_in.filter(|_| marks.lacks_mark).unwrap_or(config.epoch))
}

/// The volume's committed position, for a heartbeat. `None` unless this replica is the volume's
/// first member and is undamaged.
pub(crate) fn commit_report(volume: &Volume) -> Option<CommitReport> {
    // The epoch is read first: if a later one has written since, the masters ignore the report.
    let ServingState { config, marks, .. } = volume.served.read().clone();
    let epoch = config.epoch;
    let mut position = marks.committed.filter(|_| !is_damaged(volume))?;
    let end = volume.published().log_end;
    if config.state == VolumeState::Writable && end > position.tip.end {
        position = Position { tip: LogTip { epoch, end }, writer: Some(volume.me.run) };
    }
    Some(CommitReport { volume: volume.id(), epoch, position })
}

/// Extends `report`, the replica's response to a configuration, by whether it is stale and which
/// run wrote its last record.
pub(crate) fn status(volume: &Volume, report: LogReport) -> io::Result<ReplicaStatus> {
    let replica = &volume.try_lock_log()?.replica;
    let writer = report.tip.and_then(|tip| replica.log().position_at(tip.end).writer);
    let is_stale = replica.is_stale();
    Ok(ReplicaStatus { writer, is_stale, ..ReplicaStatus::untested(volume.id(), report) })
}

/// Describes this replica's log for an operator's reset, which would make it the authoritative one.
/// Fails if the replica is damaged, failed or deleted.
pub(crate) fn describe_log(volume: &Volume) -> io::Result<ChosenReplica> {
    if matches!(volume.condition(), Condition::Damaged | Condition::Failed | Condition::Deleted) {
        return Err(io::Error::other(format!("it {}", volume.condition().sentence())));
    }
    let log = volume.try_lock_log()?;
    let position = log.replica.log().position_at(log.replica.log().end);
    Ok(ChosenReplica {
        run: volume.me.run,
        epoch: log.config.epoch,
        position,
        base: base_of(volume),
    })
}

/// Decides whether the replica's files may be discarded, or must be set aside, when they are
/// replaced by those of a member whose log is `member`.
pub(crate) fn disposal(volume: &Volume, member: &LogExtent) -> io::Result<Disposal> {
    let replica = &volume.try_lock_log()?.replica;
    let epochs = replica.log().history.newest().zip(replica.mark());
    let predates_reset = epochs.is_some_and(|(newest, known)| newest < known.mark.reset);
    match replica.disposal(member) {
        Some(_) if is_damaged(volume) && predates_reset => Ok(Disposal::SetAside),
        Some(disposal) => Ok(disposal),
        None => Err(io::Error::other("the other replica is stale")),
    }
}

/// Whether `member`, the log of a member, is known to have all the replica's records.
pub(crate) fn is_contained_in(volume: &Volume, member: &LogExtent) -> io::Result<bool> {
    let replica = &volume.try_lock_log()?.replica;
    Ok(!is_damaged(volume) && replica.log().shared_end(member) >= replica.log().end)
}

/// Whether a member with the log `member` and this `digest` has all the replica's records. Unlike
/// [`is_contained_in`], this holds for a replica of any origin: the digest decides where epoch
/// histories prove nothing, as with imported needles.
pub(crate) fn is_duplicate(volume: &Volume, member: &LogExtent, digest: u64) -> io::Result<bool> {
    let report = volume.report();
    let is_proven = {
        let replica = &volume.try_lock_log()?.replica;
        let is_imported = replica.log().tip().epoch == Epoch::default() && report.live_needles > 0;
        !is_imported && replica.is_prefix_of(member)
    };
    Ok((is_proven || report.digest == digest) && is_contained_in(volume, member)?)
}

/// Whether the replica and a member with the log `member` and this `digest` were imported from
/// different files, and not written since. Their logs then agree, although their needles do not.
pub(crate) fn is_other_import(
    volume: &Volume,
    member: &LogExtent,
    digest: u64,
) -> io::Result<bool> {
    let report = volume.report();
    let tip = volume.try_lock_log()?.replica.log().tip();
    let is_imported = tip.epoch == Epoch::default() && report.live_needles > 0;
    Ok(is_imported && tip == member.tip() && report.digest != digest)
}

/// Detaches a replica with gaps from its files, so that they can be opened again. Returns `false`,
/// and does nothing, for any other replica.
pub(crate) fn release_if_it_has_gaps(volume: &Volume) -> bool {
    if volume.has_gaps {
        // The lock waits for a write of the sidecar, and the condition prevents later ones.
        let _log = volume.log();
        volume.obstacle.set(Condition::Deleted, None);
    }
    volume.has_gaps
}

/// Takes the replica out of service like [`Volume::withdraw`], but keeps its files under
/// `set-aside/` instead of in the trash. Returns their directory.
pub(crate) fn set_aside(volume: &Volume) -> io::Result<PathBuf> {
    let contents =
        ReplicaContents { base: base_of(volume), ..ReplicaContents::from(&volume.report()) };
    let mut log = volume.log();
    log.repair_claim = None;
    volume.obstacle.set(Condition::Deleted, None);
    let path = SetAside::of(&volume.dir).take(&volume.name, contents, volume.clock().wall_ns())?;
    tracing::warn!(
        volume = %volume.id(),
        "this replica may have acknowledged writes that the volume lacks, so it is kept in {}: see \
         `dulse status`",
        path.display()
    );
    Ok(path)
}
