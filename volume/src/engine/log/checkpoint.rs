//! Checkpoints: up to where a volume's files agree and are durable, so that a start reads only what
//! comes after.
//!
//! One is written between two batches: the index is synced, then the sidecar replaced. The
//! configuration that this copy accepted and the epochs of its log are in the same file, so a fence
//! is made durable here as well.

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
        volume::{Served, Volume},
    },
    replica::Event,
};

/// A restart reads what was written after the last checkpoint: at most about this much.
const CHECKPOINT_BYTES: u64 = 64 << 20;
/// And a checkpoint of a volume that is written to is never older than this.
const CHECKPOINT_AGE: Duration = Duration::from_secs(10);
/// A configuration that is told again within this time changes nothing: whoever joins has asked for the log.
const REPEAT_WINDOW: Duration = Duration::from_secs(5);

impl Volume {
    /// Writes a checkpoint, so that a restart reads only what comes after.
    pub fn checkpoint(&self) -> io::Result<()> {
        let mut log = self.log();
        if log.next_checkpoint(self) == log.checkpoint && !log.sidecar_is_unknown {
            return Ok(());
        }
        log.write_sidecar(self)
    }

    /// Brings the files to rest: cuts off the zeros behind the last record, so that other programs
    /// can read them, and writes a checkpoint.
    pub fn rest(&self) -> io::Result<()> {
        if self.is_foreign() {
            return Ok(());
        }
        let trimmed = self.log().trim(self);
        trimmed.and(self.checkpoint())
    }

    /// Takes over a configuration, unless a newer one is here, and says how far the log goes. The first
    /// one admits a foreign volume into `cluster`.
    pub fn accept_config(&self, cluster: ClusterId, config: VolumeConfig) -> io::Result<LogReport> {
        let report = adopt_config(self, cluster, config)?;
        if conversion_of(self) != Conversion::Stranded {
            return Ok(report);
        }
        // A stub without shards equals no replica, however far its log goes.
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
        // The masters go on without this copy, once they hear that it knows of that.
        volume.fail("writing the sidecar file", &error);
        log.replica.step(Event::DiskFailed, &mut Vec::new());
    }
    log.sync_and_commit(volume);
    if let Some(stub) = volume.published().dat.stub() {
        stub.follow(&config);
    }
    let served = Served::new(config, &log.replica, log.indexed);
    *volume.served.write() = served;
    let (report, responses) = (log.replica.report(), std::mem::take(&mut log.responses));
    drop(log);
    send_all(responses);
    Ok(report)
}

impl Log {
    pub(super) fn is_checkpoint_due(&self, volume: &Volume) -> bool {
        let bytes = volume.published().end.saturating_sub(self.checkpoint.dat_len);
        bytes >= CHECKPOINT_BYTES || volume.clock().since(self.checkpointed_at) >= CHECKPOINT_AGE
    }

    fn trim(&mut self, volume: &Volume) -> io::Result<()> {
        let (dat, end) = (volume.published().dat.clone(), self.end);
        if !self.fill.is_beyond(end) || volume.condition() == Condition::Failed {
            return Ok(());
        }
        dat.truncate(end)?;
        self.fill = FillAhead::at_rest(end);
        dat.sync_data().inspect_err(|error| volume.fail("syncing the volume file", error))
    }

    /// All that is published is durable: commits sync before that, and a start syncs what it found.
    /// So only the index is left to sync. A deleted volume's sidecar is in the trash.
    pub(in crate::engine) fn write_sidecar(&mut self, volume: &Volume) -> io::Result<()> {
        if volume.condition() == Condition::Deleted {
            return Ok(());
        }
        self.sidecar_is_unknown = true;
        self.sync_index(volume)?;
        let file = self.facts(volume);
        let sidecar = Sidecar {
            history: self.replica.log().history.clone(),
            has_expired: self.has_expired,
            next: self.next,
            ..Sidecar::new(self.cluster, (*self.config).clone(), file)
        };
        sidecar.write(&**volume.dir.files(), volume.dir.path(), &volume.name)?;
        self.sidecar_is_unknown = false;
        self.idx.close();
        self.checkpoint = file.checkpoint;
        self.checkpointed_at = volume.clock().boot();
        Ok(())
    }

    fn facts(&self, volume: &Volume) -> FileFacts {
        let checkpoint = self.next_checkpoint(volume);
        let published = volume.published();
        let (revision, own_from) = (published.revision, published.own_from);
        FileFacts { revision, own_from, log: self.start, checkpoint }
    }

    /// A sync that failed may have lost rows that the page cache still shows.
    fn sync_index(&mut self, volume: &Volume) -> io::Result<()> {
        if self.idx_is_broken {
            return Ok(());
        }
        self.idx.sync().inspect_err(|error| {
            self.idx_is_broken = true;
            volume.fail("syncing the index file", error);
        })
    }

    /// Up to where the files agree: all of them, unless the volume is damaged or its index could not
    /// be written. Then the last checkpoint stays, and the next start looks for itself.
    fn next_checkpoint(&self, volume: &Volume) -> Checkpoint {
        if self.idx_is_broken || volume.obstacle.condition() == Some(Condition::Damaged) {
            return self.checkpoint;
        }
        let published = volume.published();
        // Until a received file is repaired, every start has to find its corrupt records again: the masters
        // keep the replica that it succeeds only while they are reported.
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
