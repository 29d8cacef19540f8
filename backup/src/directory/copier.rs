//! One pass of a backup over a cluster's volumes: it appends new records to the backup's copies,
//! then downloads in full those that cannot be appended to.
//!
//! If a volume has lost records that its copy has, the copy stays unchanged unless the operator
//! accepts the loss. A corrupt live record is kept only if `repair` finds no intact copy of it.

mod repair;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs, io,
    path::Path,
    sync::Arc,
    time::Duration,
};

use dulse_client::{admin::cluster_health::HealthyServer, files::client::Client};
use dulse_shared::{
    clock::{BootTime, Clock},
    eprintln,
    id::{ClusterId, VolumeId},
    shell::ShellCommand,
    wire::{
        VolumeSpec,
        mirror::{TailCursor, TailHeader, TailRequest, Tolerance},
    },
};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::{
    VolumeEntry,
    append::IndexTail,
    corrupt_records::{RecordEngine, Scan},
    download::Download,
    files::remove,
    progress,
    snapshot_header::SnapshotHeader,
    volume_set::VolumeSet,
};

pub(crate) type VerifyEntry = Arc<dyn Fn(&VolumeEntry, &Path) -> Result<(), String> + Send + Sync>;

/// How many volumes fetch their new records concurrently, to hide the latency to a distant site.
const PARALLEL_TAILS: usize = 8;
/// The size ratio of a copy to its vacuumed volume above which the copy is downloaded again, to
/// drop its garbage.
const MAX_BLOAT: u64 = 2;
/// The pause before a corrupt volume is downloaded again, as a multiple of the failed attempt's
/// duration.
const CORRUPT_BACKOFF: u32 = 10;

/// Options for how a backup run copies volumes. A mirror uses clones of one value for all its
/// rounds, because clones share what is known of corrupt volumes.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    /// The function that verifies and indexes appended records. If `None`, a volume that changed is
    /// copied in full.
    pub index_tail: Option<IndexTail>,
    /// Whether `index_tail` returns only the change to the digest, which it can compute without a
    /// map of all needles.
    pub is_digest_relative: bool,
    /// The functions that get past corrupt records. They need `is_digest_relative`. If `None`, a
    /// corrupt record fails its volume.
    pub engine: Option<RecordEngine>,
    /// Volumes that are copied in full, even if they have lost records.
    pub accept: BTreeSet<VolumeId>,
    /// Whether to drop the volumes that the cluster no longer has.
    pub prune: bool,
    corrupt: Arc<Mutex<BTreeMap<VolumeId, Backoff>>>,
    /// What the last pass knew of each copy's corrupt records.
    scans: Arc<Mutex<BTreeMap<VolumeId, Scan>>>,
}

#[derive(Debug)]
struct Backoff {
    since: BootTime,
    pause: Duration,
    cause: String,
}

/// The number of bytes downloaded for a volume, or the error that left its copy out of date.
pub(crate) type Transferred = io::Result<u64>;

/// The result of asking for a volume's new records.
enum TailOutcome {
    /// The records were appended. Unless `is_verified`, some may be corrupt.
    Current {
        entry: VolumeEntry,
        cursor: TailCursor,
        bytes: u64,
        volume_bytes: u64,
        is_verified: bool,
    },
    /// The records did not verify.
    Corrupt,
    NeedsWhole,
    Diverged,
}

/// What to do about a volume whose snapshot is the one that the backup has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unchanged {
    Skip,
    Download,
}

pub(crate) struct Copier<'a> {
    pub(crate) client: &'a Client,
    pub(crate) cluster: ClusterId,
    pub(crate) servers: &'a [HealthyServer],
    pub(crate) set: &'a mut VolumeSet,
    pub(crate) options: &'a mut CopyOptions,
    pub(crate) verify: VerifyEntry,
}

impl<'a> Copier<'a> {
    pub(crate) async fn update(mut self, specs: &[VolumeSpec]) -> BTreeMap<VolumeId, Transferred> {
        self.resume_scans();
        let this = &self;
        let follow = |spec: VolumeSpec| async move { (this.follow_any(&spec).await, spec) };
        // Each append checks the free space only for itself, so concurrent appends could use up the
        // space that must be left free.
        let parallel = if self.set.left_free_bytes > 0 { 1 } else { PARALLEL_TAILS };
        let tails = stream::iter(specs.to_vec()).map(follow).buffer_unordered(parallel);
        let mut tails: Vec<_> = tails.collect().await;
        tails.sort_by_key(|(_, spec)| spec.id);
        let mut results = BTreeMap::new();
        let mut bloated = Vec::new();
        for (tail, spec) in tails {
            if let Ok(TailOutcome::Current { entry, volume_bytes, .. }) = &tail
                && entry.files[0].bytes > volume_bytes.saturating_mul(MAX_BLOAT)
            {
                bloated.push((spec.clone(), *volume_bytes));
            }
            results.insert(spec.id, self.complete(&spec, tail).await);
        }
        for (spec, volume_bytes) in bloated {
            let shed = self.shed_garbage(&spec, volume_bytes).await;
            let appended = results.remove(&spec.id).and_then(Result::ok).unwrap_or_default();
            results.insert(spec.id, shed.map(|whole| appended + whole));
        }
        self.repair_copies(specs, &mut results).await;
        for spec in specs {
            if let Some((entry, _)) = self.set.copies.get_mut(&spec.id) {
                (entry.placement, entry.disk) = (Some(spec.placement), spec.disk.clone());
            }
        }
        results
    }

    async fn complete(&mut self, spec: &VolumeSpec, tail: io::Result<TailOutcome>) -> Transferred {
        match tail? {
            TailOutcome::Diverged => Err(diverged(spec.id)),
            TailOutcome::Corrupt | TailOutcome::NeedsWhole => {
                self.replace_from_any(spec, Unchanged::Skip).await
            }
            TailOutcome::Current { entry, cursor, bytes, is_verified, .. } => {
                if let Some((known, _)) = self.set.copies.get_mut(&spec.id) {
                    if !is_verified {
                        self.set.scans.entry(spec.id).or_insert_with(|| Scan::of_intact(known));
                    }
                    *known = entry;
                }
                self.set.cursors.insert(spec.id, cursor);
                Ok(bytes)
            }
        }
    }

    /// Replaces a bloated copy with a new download. The old copy is freed only by publishing or
    /// expiry, and publishing needs space for new records, so this step runs last and leaves as
    /// much space free as it takes.
    async fn shed_garbage(&mut self, spec: &VolumeSpec, volume_bytes: u64) -> Transferred {
        let replaced = match self.set.require_space(volume_bytes.saturating_mul(2)) {
            Ok(()) => self.replace_from_any(spec, Unchanged::Skip).await,
            Err(error) => Err(error),
        };
        match replaced {
            Err(error) if self.set.intact(spec.id).is_some() => {
                eprintln!("volume {} keeps its garbage: {error}", spec.id);
                Ok(0)
            }
            result => result,
        }
    }

    /// The servers to which the masters send clients for this volume. Replicas on other servers may
    /// be stale.
    async fn holders(&self, id: VolumeId) -> io::Result<Vec<&'a HealthyServer>> {
        let locations = self.client.ask(id).await.map_err(io::Error::other)?;
        let is_holder = |server: &&HealthyServer| locations.iter().any(|it| server.is_at(it));
        Ok(self.servers.iter().filter(is_holder).collect())
    }

    fn request(&self, volume: VolumeId, whole: bool) -> TailRequest {
        let copy = self.set.describe(volume).filter(|_| !self.options.accept.contains(&volume));
        TailRequest { cluster: self.cluster, volume, copy, whole }
    }

    fn tolerance(&self) -> Tolerance {
        if self.options.engine.is_some() { Tolerance::ZEROS } else { Tolerance::NONE }
    }

    /// Fetches a volume's new records, trying each replica in turn. Replicas are vacuumed and
    /// corrupted independently, so one may have records that another lacks. A replica whose records
    /// are corrupt is asked again at the end, for their index rows too.
    async fn follow_any(&self, spec: &VolumeSpec) -> io::Result<TailOutcome> {
        let request = self.request(spec.id, false);
        let has_full_index = request.copy.is_some_and(|copy| copy.cursor.digest.is_some());
        let copy = self.set.reusable(spec.id).filter(|(it, _)| it.collection == spec.collection);
        let Some((entry, dir)) = copy.filter(|_| has_full_index) else {
            return Ok(TailOutcome::NeedsWhole);
        };
        let mut verdict = Err(unreachable());
        let holders = self.holders(spec.id).await?.into_iter();
        let mut attempts: VecDeque<_> = holders.map(|server| (server, self.tolerance())).collect();
        while let Some((server, tolerance)) = attempts.pop_front() {
            if tolerance == Tolerance::ZEROS_AND_ROWS
                && matches!(verdict, Ok(TailOutcome::Diverged))
            {
                break;
            }
            let tail = self.follow(&server.cluster_url, &request, entry, tolerance).await;
            progress::advance();
            if tolerance == Tolerance::ZEROS && matches!(tail, Ok(TailOutcome::Corrupt)) {
                attempts.push_back((server, Tolerance::ZEROS_AND_ROWS));
            }
            verdict = match (verdict, tail.map_err(from(server))) {
                (_, current @ Ok(TailOutcome::Current { .. })) => return current,
                (earlier @ Ok(TailOutcome::Diverged), _) | (earlier @ Ok(_), Err(_)) => earlier,
                (_, latest) => latest,
            };
            entry.truncate(dir)?;
        }
        verdict
    }

    async fn follow(
        &self,
        url: &str,
        request: &TailRequest,
        entry: &VolumeEntry,
        tolerance: Tolerance,
    ) -> io::Result<TailOutcome> {
        let (header, download) = Download::tail(self.client, url, request, tolerance).await?;
        let TailHeader::Records { bytes, cursor, volume_bytes, .. } = header else {
            return Ok(if header == TailHeader::Diverged {
                TailOutcome::Diverged
            } else {
                TailOutcome::NeedsWhole
            });
        };
        let is_verified = !download.has_rows();
        let current = |entry, digest| {
            if digest == cursor.digest {
                TailOutcome::Current { entry, cursor, bytes, volume_bytes, is_verified }
            } else {
                TailOutcome::Diverged
            }
        };
        let digest_before = request.copy.and_then(|copy| copy.cursor.digest);
        if bytes == 0 {
            return Ok(current(entry.clone(), digest_before));
        }
        let appender = self.options.index_tail.and_then(|index| self.set.appender(entry.id, index));
        let Some(appender) = appender else { return Ok(TailOutcome::NeedsWhole) };
        self.set.require_space(bytes)?;
        match appender.append(download, bytes, self.options.engine).await {
            Ok((longer, change)) if self.options.is_digest_relative => {
                Ok(current(longer, digest_before.map(|digest| digest.wrapping_add(change))))
            }
            Ok((longer, digest)) => Ok(current(longer, Some(digest))),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                eprintln!("cannot append to volume {} from {url}: {error}", entry.id);
                Ok(TailOutcome::Corrupt)
            }
            Err(error) => Err(error),
        }
    }

    async fn replace_from_any(&mut self, spec: &VolumeSpec, unchanged: Unchanged) -> Transferred {
        if let Some(Backoff { since, pause, cause }) = self.options.corrupt.lock().get(&spec.id)
            && Clock::System.since(*since) < *pause
        {
            return Err(io::Error::other(cause.clone()));
        }
        let begun = Clock::System.boot();
        let mut last = unreachable();
        for server in self.holders(spec.id).await? {
            let replaced = self.replace(&server.cluster_url, spec, unchanged).await;
            remove(&self.set.part())?;
            match replaced.map_err(from(server)) {
                Ok(bytes) => return Ok(bytes),
                Err(error) => last = error,
            }
        }
        if last.kind() == io::ErrorKind::InvalidData {
            let pause = Clock::System.since(begun) * CORRUPT_BACKOFF;
            let backoff = Backoff { since: Clock::System.boot(), pause, cause: last.to_string() };
            self.options.corrupt.lock().insert(spec.id, backoff);
        }
        Err(last)
    }

    async fn replace(&mut self, url: &str, spec: &VolumeSpec, unchanged: Unchanged) -> Transferred {
        let id = spec.id;
        let request = self.request(spec.id, true);
        let tail = Download::tail(self.client, url, &request, self.tolerance()).await?;
        let (TailHeader::Whole { snapshot, cursor }, download) = tail else {
            return Err(diverged(id));
        };
        let header: SnapshotHeader = serde_json::from_str(&snapshot)?;
        let mut entry = VolumeEntry::new(id, spec.collection.clone());
        entry.snapshot = Some(snapshot);
        if unchanged == Unchanged::Skip
            && request.copy.is_some()
            && self.has_same_snapshot(&entry, &header)
        {
            self.set.cursors.insert(id, cursor);
            return Ok(0);
        }
        let bytes = header.dat_len.saturating_add(header.idx_len);
        self.set.require_space(bytes)?;
        fs::create_dir(self.set.part())?;
        entry.files = download.save(&header, &entry, &self.set.part()).await?;
        self.stage_verified(entry, Some(cursor)).await?;
        self.options.accept.remove(&id);
        Ok(bytes)
    }

    /// Whether the existing copy has the same snapshot header and length. This detects an unchanged
    /// volume if its server or its copy predates cursors.
    fn has_same_snapshot(&self, entry: &VolumeEntry, header: &SnapshotHeader) -> bool {
        self.set.reusable(entry.id).is_some_and(|(known, _)| {
            (&known.collection, &known.snapshot, known.files[0].bytes)
                == (&entry.collection, &entry.snapshot, header.dat_len)
        })
    }

    async fn stage_verified(
        &mut self,
        mut entry: VolumeEntry,
        cursor: Option<TailCursor>,
    ) -> io::Result<()> {
        let id = entry.id;
        let verify = self.verify.clone();
        let saved = entry.clone();
        let part = self.set.part();
        let Err(damage) = spawn_blocking(move || verify(&saved, &part)).await? else {
            return self.set.stage(entry, cursor, Vec::new());
        };
        if let Some(engine) = self.options.engine
            && let Some(corrupt) = self.repair_download(engine, &mut entry, cursor).await?
        {
            return self.set.stage(entry, cursor, corrupt);
        }
        let kept = if self.set.intact(id).is_some() {
            "an older copy stays"
        } else {
            self.set.stage(VolumeEntry { snapshot: None, ..entry }, cursor, Vec::new())?;
            "it is kept despite the damage"
        };
        let message = format!(
            "{damage}; {kept}; list the corrupt needles with `{}`, which repairs them from other \
             replicas; `dulse status` names those that are lost",
            ShellCommand::new("dulse volume scrub").option("--volume", id.to_string())
        );
        Err(io::Error::new(io::ErrorKind::InvalidData, message))
    }
}

fn unreachable() -> io::Error {
    io::Error::other("cannot back up the volume: no server with a replica is reachable")
}

fn diverged(id: VolumeId) -> io::Error {
    io::Error::other(format!(
        "it has lost writes that the backup has, as after a restore or rollback, so its copy stays; \
         to give those writes up, run once with `--accept {id}`"
    ))
}

/// Returns a function that adds the server's address to an error's message.
fn from(server: &HealthyServer) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        io::Error::new(error.kind(), format!("cannot copy the volume from {}: {error}", server.url))
    }
}
