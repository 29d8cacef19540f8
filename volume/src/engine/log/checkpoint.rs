//! Checkpoints and the acceptance of new configurations, both of which rewrite the sidecar.
//!
//! A checkpoint is an offset up to which `.dat` and `.idx` agree and are durable, so recovery scans
//! only what follows. It is taken between two batches: the index is synced, then the sidecar is
//! replaced. The sidecar also holds the accepted configuration and the epoch history, so the same
//! write makes a fence durable.

use std::{io, time::Duration};

use dulse_shared::{
    id::ClusterId,
    net::reply::send_all,
    wire::{Condition, Conversion, LogReport, VolumeConfig, VolumeState},
};

use super::{
    commit::Payload,
    fill::FillAhead,
    sidecar::{Checkpoint, FileFacts, Sidecar},
    volume_log::Log,
};
use crate::{
    engine::{
        base::conversion_of,
        displaced::is_displaced,
        volume::{ServingState, Volume},
    },
    replica::Event,
};

/// A checkpoint is due after this many bytes, which bounds what recovery has to scan.
const CHECKPOINT_BYTES: u64 = 64 << 20;
/// The time after which a volume that is being written takes a checkpoint, however few bytes were
/// written.
const CHECKPOINT_AGE: Duration = Duration::from_secs(10);
/// A configuration that is repeated within this time is ignored: a joining replica has only just
/// requested the log.
const REPEAT_WINDOW: Duration = Duration::from_secs(5);

impl Volume {
    /// Writes a checkpoint, unless nothing has changed since the last one.
    pub fn checkpoint(&self) -> io::Result<()> {
        let mut log = self.log();
        log.idx.store_waiting_rows();
        if log.next_checkpoint(self) == log.checkpoint && !log.sidecar_is_unknown {
            return Ok(());
        }
        log.write_sidecar(self)
    }

    /// Trims the preallocated zeros, so that other programs can read the file, and writes a
    /// checkpoint.
    pub fn rest(&self) -> io::Result<()> {
        if self.is_foreign() {
            return Ok(());
        }
        let trimmed = self.log().trim(self);
        trimmed.and(self.checkpoint())
    }

    /// Accepts a configuration unless a newer one is known, and reports the log's position. The
    /// first configuration adopts a foreign volume (one without a sidecar) into `cluster`.
    pub fn accept_config(&self, cluster: ClusterId, config: VolumeConfig) -> io::Result<LogReport> {
        let report = adopt_config(self, cluster, config)?;
        if is_displaced(self) {
            // The replica's log is not safely on disk, so the masters must not rely on it.
            return Ok(LogReport { tip: None, ..report });
        }
        if conversion_of(self) != Conversion::Stranded {
            return Ok(report);
        }
        // A stub whose shards are gone is not equivalent to any replica, whatever its log position.
        let config = self.config();
        let is_target = config.state == VolumeState::Repairing { target: self.me.server };
        if let Some(first) = config.members.first().filter(|first| is_target && **first != self.me)
        {
            self.shared.outbox.request_transfer(self.id(), first.server);
        }
        Ok(LogReport { tip: None, ..report })
    }
}

fn adopt_config(
    volume: &Volume,
    cluster: ClusterId,
    config: VolumeConfig,
) -> io::Result<LogReport> {
    if volume.dir.liveness().hangs() {
        return Err(io::ErrorKind::TimedOut.into());
    }
    let mut log = volume.try_lock_log()?;
    if volume.obstacle.condition() == Some(Condition::Deleted) {
        return Err(io::Error::other("the volume was deleted and can no longer be reconfigured"));
    }
    let now = volume.clock().boot();
    let is_recent = log.configured_at.is_some_and(|at| now.since(at) < REPEAT_WINDOW);
    if config.epoch < log.config.epoch || (config.epoch == log.config.epoch && is_recent) {
        return Ok(log.replica.report());
    }
    if config.epoch > log.config.epoch {
        log.repair_claim = None;
    }
    let was_foreign = volume.is_foreign();
    let before = std::mem::replace(&mut log.config, config.clone().into());
    (log.cluster, log.configured_at) = (cluster, Some(now));
    log.begin_period(volume);
    let event = Event::Configured(Box::new(config.clone()));
    let stepped = log.step(event, volume, &Payload::Nothing).map_err(io::Error::other);
    let accepted = stepped.and_then(|()| {
        let is_due = was_foreign || log.sidecar_is_unknown;
        if is_due { log.write_sidecar(volume) } else { Ok(()) }
    });
    if let Err(error) = accepted {
        if config.placement.copies() == 1 {
            (log.config, log.configured_at) = (before, None);
            return Err(error);
        }
        // The masters continue without this replica once it reports the new epoch with no log
        // position.
        volume.fail("writing the sidecar file", &error);
        log.replica.step(Event::DiskFailed, &mut Vec::new());
    }
    log.sync_and_commit(volume);
    if let Some(stub) = volume.published().dat.stub() {
        stub.follow(&config);
    }
    let served = ServingState::new(log.config.clone(), &log.replica, log.indexed);
    *volume.served.write() = served;
    let report = log.replica.report();
    let responses = std::mem::take(&mut log.responses);
    drop(log);
    send_all(responses);
    // Damage that recovery found can be repaired once the other replicas are known and current.
    volume.ask_to_mend(None);
    Ok(report)
}

impl Log {
    pub(super) fn is_checkpoint_due(&self, volume: &Volume) -> bool {
        let bytes = volume.published().end.saturating_sub(self.checkpoint.dat_len);
        bytes >= CHECKPOINT_BYTES || volume.clock().since(self.checkpointed_at) >= CHECKPOINT_AGE
    }

    /// Truncates the preallocated zeros.
    fn trim(&mut self, volume: &Volume) -> io::Result<()> {
        let dat = volume.published().dat.clone();
        let end = self.end;
        self.finish_rollback(volume)?;
        if !self.fill.is_beyond(end)
            || volume.condition() == Condition::Failed
            || self.ends_in_bad_sector(volume)
        {
            return Ok(());
        }
        dat.truncate(end)?;
        self.fill = FillAhead::at_rest(end);
        dat.sync_data().inspect_err(|error| volume.fail("syncing the volume file", error))
    }

    /// Writes a checkpoint and the current configuration. Published records are already durable,
    /// because both commit and recovery sync first, so only the index needs a sync. A deleted
    /// volume is skipped: its sidecar is in the trash.
    pub(in crate::engine) fn write_sidecar(&mut self, volume: &Volume) -> io::Result<()> {
        if volume.condition() == Condition::Deleted {
            return Ok(());
        }
        self.sidecar_is_unknown = true;
        self.finish_rollback(volume)?;
        self.idx.store_waiting_rows();
        self.sync_index(volume)?;
        let file = self.facts(volume);
        let sidecar = Sidecar {
            history: self.replica.log().history.clone(),
            has_expired: self.has_expired,
            next: self.next,
            standing: self.replica.stored_standing(),
            ..Sidecar::new(self.cluster, (*self.config).clone(), file)
        };
        sidecar.write(&**volume.dir.files(), volume.dir.path(), &volume.name)?;
        let path = volume.name.sidecar(volume.dir.path());
        self.sidecar_stamp = volume.dir.files().stamp(&path).ok().flatten();
        self.sidecar_is_unknown = false;
        self.idx.close();
        self.checkpoint = file.checkpoint;
        self.checkpointed_at = volume.clock().boot();
        Ok(())
    }

    pub(in crate::engine) fn facts(&self, volume: &Volume) -> FileFacts {
        let checkpoint = self.next_checkpoint(volume);
        let published = volume.published();
        let revision = published.revision;
        let own_from = published.own_from;
        FileFacts {
            revision,
            own_from,
            log: self.start,
            checkpoint,
            deleted: published.deleted,
            kept_after: self.kept_after,
        }
    }

    /// Syncs the index file. A failed sync may have lost rows that the page cache still shows, so
    /// the index then counts as broken, and the volume fails.
    fn sync_index(&mut self, volume: &Volume) -> io::Result<()> {
        if self.idx_is_broken {
            return Ok(());
        }
        self.idx.sync().inspect_err(|error| {
            self.idx_is_broken = true;
            volume.fail("syncing the index file", error);
        })
    }

    /// A checkpoint over all published records. If the volume is damaged or its index is broken
    /// or read-only, the previous checkpoint stays, and the next recovery rescans from there.
    fn next_checkpoint(&self, volume: &Volume) -> Checkpoint {
        let lacks_rows = self.idx_is_broken || self.idx.is_read_only();
        if lacks_rows || volume.obstacle.condition() == Some(Condition::Damaged) {
            return self.checkpoint;
        }
        let published = volume.published();
        // Until a transferred file is repaired, every recovery must find its corrupt records again:
        // the masters keep the replica that this one replaces only while the corruption is
        // reported.
        if self.checkpoint.is_of_copy() && volume.scrubbed.may_have_bad_needles() {
            return Checkpoint::of_copy(published.end);
        }
        Checkpoint::covering(
            published.end,
            self.indexed,
            &self.idx,
            &published.counters,
            self.last_ts,
        )
    }
}
