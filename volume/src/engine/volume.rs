//! One open volume: its parts, its condition and its report.
//!
//! Writes go through its `Log`, one thread at a time. Readers see only what is `Published`.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, UNIX_EPOCH},
};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::{Collection, LogIndex, NeedleKey, Ttl, VolumeId},
    wire::{
        Condition, Conversion, Epoch, Incarnation, Member, VolumeConfig, VolumeReport, VolumeState,
    },
};
use parking_lot::{Mutex, MutexGuard, RwLockReadGuard};

pub(crate) use super::published::OnReadError;
pub use super::published::{Located, Published, ReadPolicy};
use super::{
    base::conversion_of,
    clock_trust::ClockTrust,
    displaced::{Displacement, has_ended, is_displaced},
    lease::Lease,
    log::{Log, Outbox, Progress, Queue},
    marks::MarkStatus,
    metrics::EngineMetrics,
    move_order::MoveOrder,
    obstacle::WriteBlocker,
    records::Scanner,
    retention::Retention,
    scrub::ScrubBook,
    tombstones::TombstonePolicy,
    tracked::Tracked,
    verified::VerificationLocks,
};
use crate::{
    config::check_volume_size_limit,
    disk::{DataDir, VolumeName},
    format::{CURRENT_VERSION, OffsetWidth, RowSize, Superblock, Version},
    replica::{Reads, Replica},
};

/// The last second that an HTTP date can express: the end of the year 9999.
const END_OF_DATES_SECS: u64 = 253_402_300_799;
/// The longest wait for the log's lock by callers that must not block.
const LOG_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The clock, limits and services that all volumes of a server share.
#[derive(Debug)]
pub struct Shared {
    pub clock: Clock,
    /// This run of the server: an id that changes with every restart.
    pub run: Incarnation,
    /// Decides whether the clock is reliable enough to delete expired data.
    pub clock_trust: ClockTrust,
    /// The size at which a volume is full. It is 0, meaning no limit, until a master reports it.
    pub volume_size_limit_bytes: AtomicU64,
    /// The maximum size of a needle's data, in bytes. A volume is also full once its offsets could
    /// not address one more such needle.
    pub max_needle_bytes: u64,
    pub metrics: EngineMetrics,
    /// Messages and requests to other servers.
    pub outbox: Outbox,
    /// The lease for reads of replicated volumes.
    pub lease: Lease,
    pub retention: Retention,
    pub tombstones: TombstonePolicy,
}

/// What the conditions of all volumes in a directory depend on, as of one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Surroundings {
    pub(crate) size_limit_bytes: u64,
    has_failed: bool,
    is_exhausted: bool,
    is_low: bool,
}

impl Surroundings {
    pub(crate) fn of(dir: &DataDir, shared: &Shared) -> Self {
        Self {
            size_limit_bytes: shared.volume_size_limit_bytes.load(Ordering::Relaxed),
            has_failed: dir.failure().is_some(),
            is_exhausted: dir.is_exhausted(),
            is_low: dir.is_low(),
        }
    }
}

/// An open volume: one replica's files, log and needle map.
#[derive(Debug)]
pub struct Volume {
    pub(super) name: VolumeName,
    pub(crate) dir: Arc<DataDir>,
    /// The superblock as it was when the volume was opened. Its compaction revision is not updated.
    pub(super) superblock: Superblock,
    pub(super) width: OffsetWidth,
    pub(crate) shared: Arc<Shared>,
    /// This server and its current run, as a volume's configuration names a member.
    pub(super) me: Member,
    pub(super) served: Tracked<ServingState>,
    pub(super) published: Tracked<Published>,
    /// The log's mutable state. Whoever changes the volume's files holds this lock, usually the
    /// writer thread.
    pub(super) log: Mutex<Log>,
    pub(super) queue: Queue,
    pub(super) progress: Progress,
    /// The last epoch in which a message to another member was lost or not acknowledged.
    pub(super) stuck_in: Tracked<u64>,
    pub(super) obstacle: WriteBlocker,
    pub(super) displacement: Displacement,
    /// Allows one compaction at a time.
    pub(super) compaction: Mutex<()>,
    /// Lets one reader at a time compute the block checksums of a needle.
    pub(crate) verified: VerificationLocks,
    pub(super) scrubbed: ScrubBook,
    /// The bytes received so far of a file transfer that will replace this replica.
    pub(super) arrived_bytes: Tracked<u64>,
    /// The epoch in which this run installed the replica from another server's files, if it did.
    pub(crate) installed_in: OnceLock<Epoch>,
    /// The time until which uploads are refused, because another replica has no space for them.
    pub(super) uploads_paused_until: Mutex<Option<BootTime>>,
    pub(super) move_order: MoveOrder,
    /// Whether recovery could not follow the log past damage. The map then comes from a search for
    /// records, and serves only repairs.
    pub(super) has_gaps: bool,
    /// Whether the index file is damaged and cannot be rebuilt, so that only the map in memory leads
    /// to the needles. A compaction ends that.
    pub(crate) has_lost_index: AtomicBool,
}

/// The volume's current configuration and what it allows, readable without the log's lock.
#[derive(Clone, Debug)]
pub(super) struct ServingState {
    pub(super) config: Arc<VolumeConfig>,
    /// What reads may return: at index 0 without a lease, at index 1 with one.
    reads: [Reads; 2],
    pub(super) marks: MarkStatus,
}

/// A write was refused because of the volume's condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("volume {volume} {}", condition.sentence())]
pub struct Refusal {
    pub volume: VolumeId,
    pub condition: Condition,
}

impl ServingState {
    /// Derives what the replica may serve under `config`. `indexed` is the end of the records that
    /// readers can find. After a restart it may be past the commit index, and reads are then
    /// refused.
    pub(super) fn new(config: Arc<VolumeConfig>, replica: &Replica, indexed: LogIndex) -> Self {
        let shows_too_much = replica.committed() < indexed;
        let reads =
            |has_lease| if shows_too_much { Reads::Refused } else { replica.reads(has_lease) };
        Self { config, reads: [false, true].map(reads), marks: MarkStatus::of(replica) }
    }

    /// The condition that the configuration imposes, if it restricts writes on this member.
    fn condition(&self, me: Member, is_stuck: bool) -> Option<Condition> {
        match self.config.state {
            VolumeState::Writable if self.marks.is_stale => Some(Condition::Starting),
            VolumeState::Writable | VolumeState::Repairing { .. } if is_stuck => {
                Some(Condition::Stuck)
            }
            VolumeState::Writable if self.config.members.contains(&me) => {
                self.config.coding.is_some().then_some(Condition::Full)
            }
            VolumeState::Writable => Some(Condition::Starting),
            VolumeState::ReadOnly { .. } | VolumeState::Repairing { .. } => Some(Condition::Sealed),
        }
    }
}

impl Volume {
    pub fn id(&self) -> VolumeId {
        self.name.id
    }

    pub fn name(&self) -> &VolumeName {
        &self.name
    }

    pub fn collection(&self) -> &Collection {
        &self.name.collection
    }

    /// The default TTL of the volume's needles.
    pub fn ttl(&self) -> Ttl {
        self.superblock.ttl
    }

    /// The format version of the volume's records.
    pub fn version(&self) -> Version {
        self.superblock.version
    }

    pub fn dir(&self) -> &DataDir {
        &self.dir
    }

    pub fn clock(&self) -> &Clock {
        &self.shared.clock
    }

    /// The configuration in effect.
    pub fn config(&self) -> Arc<VolumeConfig> {
        self.served.read().config.clone()
    }

    /// Whether the masters have not adopted this volume yet: it came from another program, or lost
    /// its sidecar. It is neither read nor written until then.
    pub fn is_foreign(&self) -> bool {
        self.config().epoch == Epoch::default()
    }

    /// Whether the volume's first intact record was written by dulse.
    pub fn has_own_records(&self) -> bool {
        let published = self.published();
        if published.dat.stub().is_some() {
            return true;
        }
        let first = self.superblock.first_needle_offset().as_bytes();
        let dat = &*published.dat;
        let end = published.end;
        let scanner = |own_from| Scanner::new(dat, self.version(), own_from, first, end);
        let Ok(Some(record)) = scanner(u64::MAX).in_small_steps().search_from(first) else {
            return matches!(scanner(first).advance(), Ok(Some(Ok(_))));
        };
        matches!(scanner(first).in_small_steps().record_at(record.offset), Ok(Ok(_)))
    }

    /// The location of a live needle; `None` if it is missing or deleted.
    pub fn locate(&self, key: NeedleKey) -> Option<Located> {
        self.published().locate(key).filter(|located| located.size != RowSize::Tombstone)
    }

    /// What a read may return now. `is_confirmed` stands in for the lease: all other replicas have
    /// just confirmed that they know no newer epoch.
    pub fn reads(&self, is_confirmed: bool) -> Reads {
        if self.has_gaps {
            return Reads::Refused;
        }
        let [without_lease, with_lease] = self.served.read().reads;
        let counts = without_lease != with_lease
            && (is_confirmed || self.shared.lease.holds(self.clock().boot()));
        if counts { with_lease } else { without_lease }
    }

    /// Records the progress of a transfer that will replace this replica.
    pub fn note_arrived(&self, bytes: u64) {
        *self.arrived_bytes.write() = bytes;
    }

    /// Requests that `suspect` be verified from the disk, and that the corrupt needles and bad
    /// sectors be repaired, as far as intact copies exist.
    pub fn ask_to_mend(&self, suspect: Option<NeedleKey>) {
        if suspect.is_some() || needs_repair(self) {
            self.shared.outbox.mend(self.id(), suspect);
        }
    }

    /// The volume's known corrupt needles, and the result of its last scrub.
    pub fn scrubbed(&self) -> &ScrubBook {
        &self.scrubbed
    }

    /// The volume's status, for heartbeats and status pages.
    pub fn report(&self) -> VolumeReport {
        report_in(self, Surroundings::of(&self.dir, &self.shared))
    }

    /// Whether the volume accepts writes, and if not, why.
    pub fn condition(&self) -> Condition {
        condition_in(self, Surroundings::of(&self.dir, &self.shared))
    }

    pub(crate) fn refusal(&self, condition: Condition) -> Refusal {
        Refusal { volume: self.id(), condition }
    }

    /// Fails unless new needles and overwrites are accepted.
    pub fn check_takes_uploads(&self) -> Result<(), Refusal> {
        let condition = self.condition();
        if condition.takes_uploads() { Ok(()) } else { Err(self.refusal(condition)) }
    }

    /// Fails unless deletes are accepted.
    pub fn check_takes_deletes(&self) -> Result<(), Refusal> {
        let condition = self.condition();
        if condition.takes_deletes() { Ok(()) } else { Err(self.refusal(condition)) }
    }

    /// Marks the current epoch as stuck: nothing more can commit, so the masters must begin a new
    /// one.
    pub fn note_stuck(&self) {
        let epoch = self.config().epoch;
        *self.stuck_in.write() = epoch.0;
    }

    /// Whether the writer thread's queue can take another replication message.
    pub fn has_room_to_hear(&self) -> bool {
        self.queue.can_take_incoming()
    }

    /// Makes the volume read-only until the server restarts, because `action` failed.
    pub(super) fn fail(&self, action: &str, error: &dyn std::fmt::Display) {
        let now_secs = self.clock().wall_secs().min(END_OF_DATES_SECS);
        let at = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(now_secs));
        let message = format!("{action} failed on {at}: {error}");
        tracing::error!(
            volume = %self.id(),
            "{message}; the volume is read-only until the server restarts"
        );
        self.obstacle.set(Condition::Failed, Some(&message));
    }

    /// The state that readers see. Hold the guard only briefly: it blocks commits.
    pub fn published(&self) -> RwLockReadGuard<'_, Published> {
        self.published.read()
    }

    pub(super) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock()
    }

    /// Whether a thread is changing the volume's files.
    pub(crate) fn is_writing(&self) -> bool {
        self.log.is_locked()
    }

    /// Locks the log with a timeout, for callers that must not wait for a hung disk.
    pub(super) fn try_lock_log(&self) -> io::Result<MutexGuard<'_, Log>> {
        let limit = if self.dir.liveness().hangs() { Duration::ZERO } else { LOG_LOCK_TIMEOUT };
        self.log.try_lock_for(limit).ok_or_else(|| io::ErrorKind::TimedOut.into())
    }
}

/// Whether the volume has known corrupt needles or bad sectors.
pub(crate) fn needs_repair(volume: &Volume) -> bool {
    volume.scrubbed.has_bad_needles() || volume.published().has_bad_sectors()
}

/// Builds the report from `surroundings` and from fields that make the volume dirty when they
/// change. A change of anything else would not reach the masters promptly.
pub(crate) fn report_in(volume: &Volume, surroundings: Surroundings) -> VolumeReport {
    let (revision, end, size_bytes, log_end, counters, kept_bytes) = {
        let Published { dat, revision, end, repair_end, log_end, counters, deleted, .. } =
            &*volume.published();
        // An interrupted repair needs space only for the records that it has not stored yet.
        let stored_end = *end.max(repair_end);
        let size_bytes = dat.stub().map_or(stored_end, |stub| stub.stored_offset(stored_end));
        (*revision, *end, size_bytes, *log_end, *counters, deleted.kept_bytes())
    };
    let config = volume.config();
    let framing = volume.superblock.first_needle_offset().as_bytes();
    VolumeReport {
        id: volume.id(),
        collection: volume.collection().clone(),
        placement: config.placement,
        ttl: volume.ttl(),
        disk: volume.dir.disk().clone(),
        device: volume.dir.space().pool_id(),
        epoch: config.epoch,
        size_bytes: size_bytes.max(*volume.arrived_bytes.read()),
        live_needles: counters.live_needles,
        live_bytes: counters.live_bytes,
        garbage_needles: counters.garbage_needles,
        garbage_bytes: end.saturating_sub(framing + kept_bytes).saturating_sub(counters.live_bytes),
        compaction_revision: revision,
        modified_at_secs: counters.modified_at_secs,
        log_end,
        digest: counters.digest,
        has_bad_needles: volume.scrubbed.may_have_bad_needles(),
        condition: condition_in(volume, surroundings),
        trouble: trouble(volume),
    }
}

fn condition_in(volume: &Volume, surroundings: Surroundings) -> Condition {
    if is_displaced(volume) && !has_ended(volume) {
        // Not `Failed`, whose remedy is a restart: that would close the only current files.
        Condition::Damaged
    } else if let Some(condition) = volume.obstacle.condition() {
        condition
    } else if surroundings.has_failed {
        Condition::Failed
    } else if volume.version() != CURRENT_VERSION {
        Condition::OldFormat
    } else if conversion_of(volume) == Conversion::Stranded {
        // The stub's shards are unknown to the masters. For a member that means that the
        // masters are outdated. It may have the newest log, so the volume stops instead of
        // continuing without it.
        let is_member = volume.config().has_member(volume.me.server);
        if is_member { Condition::Sealed } else { Condition::Damaged }
    } else {
        let agreed = {
            let served = volume.served.read();
            let is_stuck = served.config.epoch.0 == *volume.stuck_in.read();
            served.condition(volume.me, is_stuck)
        };
        agreed.unwrap_or_else(|| capacity_condition(volume, surroundings))
    }
}

fn trouble(volume: &Volume) -> Option<String> {
    let of_disk = || volume.dir.failure().map(str::to_owned);
    // Report unknown shards only for a member: any other such replica is about to go to the trash.
    let stranded = || {
        let is_stranded = conversion_of(volume) == Conversion::Stranded
            && volume.config().has_member(volume.me.server);
        is_stranded.then(|| {
            "this replica refers to shards that the masters do not know: they may be outdated"
                .to_owned()
        })
    };
    let of_files = volume.displacement.message().or_else(|| volume.obstacle.message());
    of_files.or_else(of_disk).or_else(stranded)
}

fn capacity_condition(volume: &Volume, surroundings: Surroundings) -> Condition {
    if is_full(volume, surroundings.size_limit_bytes) {
        Condition::Full
    } else if surroundings.is_exhausted {
        Condition::NoRoom
    } else if volume.scrubbed.has_bad_needles() {
        Condition::Corrupt
    } else if surroundings.is_low {
        Condition::LowSpace
    } else {
        Condition::Writable
    }
}

fn is_full(volume: &Volume, limit: u64) -> bool {
    let end = volume.published().end;
    let needle = volume.shared.max_needle_bytes;
    let is_large = volume.width == OffsetWidth::Five;
    (limit != 0 && end >= limit) || check_volume_size_limit(end, needle, is_large).is_err()
}
