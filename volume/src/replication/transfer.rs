//! File transfer: replaces a replica by another server's files when it cannot catch up from the
//! log, like Raft's `InstallSnapshot`.

use std::{collections::HashSet, io, ops::Range, path::Path, sync::Arc, time::Duration};

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use dulse_shared::{
    capacity::Work,
    id::{ServerId, VolumeId},
    net::route::{Get, Stream},
    pacer::Pacer,
    wire::{VolumeConfig, VolumeState},
};
use futures_util::stream;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    frame::{self, Frames},
    send::Replicator,
    unreadable::{FailedRead, watch},
};
use crate::{
    disk::{Claim, OpenMode, ReadQueue, VolumeFile, begin_reading_only, staged_path},
    engine::{
        log::{Records, Snapshot},
        space::{claim_for_repair, release_repair_claim},
        staged_files,
        volume::Volume,
        wear::{verify_index, zero_filled, zero_filled_stub},
    },
    io::blocking::on_blocking_pool,
    store::copy_states::{note_copy_error, note_received},
};

/// The delay after a failed transfer.
const PAUSE: Duration = Duration::from_secs(5);
/// How often a transfer checks that it is still wanted.
const WANTED_POLL: Duration = Duration::from_millis(200);
/// The size of the length prefix before the snapshot header.
const LEN_BYTES: usize = 4;

/// The bytes of the files that another server sends.
pub(super) type Download = Frames<BodyDataStream>;

/// The volumes for which a transfer is running.
#[derive(Debug, Default)]
pub(crate) struct InProgress(Mutex<HashSet<VolumeId>>);

impl InProgress {
    /// Marks work on a volume as in progress. Returns `false` if it already was.
    pub(super) fn begin(&self, id: VolumeId) -> bool {
        self.0.lock().insert(id)
    }

    pub(super) fn end(&self, id: VolumeId) {
        self.0.lock().remove(&id);
    }
}

/// Transfers the volume, unless a transfer is running. A failure marks the epoch as stuck, so the
/// next epoch retries.
pub(super) async fn transfer_volume(replicator: Replicator, id: VolumeId, from: ServerId) {
    if !replicator.transferring.begin(id) {
        return;
    }
    let epoch = || replicator.store.volume(id).map(|volume| volume.config().epoch);
    let before = epoch();
    let fetched = fetch(&replicator, id, from).await;
    if let Err(error) = &fetched {
        tracing::warn!("cannot copy volume {id} from server {from}, will retry: {error}");
        note_copy_error(&replicator.store, id, error);
        tokio::time::sleep(PAUSE).await;
    }
    // A later repair's request for a transfer was dropped while this one ran, and is not repeated.
    let is_repairing =
        |volume: Arc<Volume>| matches!(volume.config().state, VolumeState::Repairing { .. });
    let is_wanted_again = || replicator.store.volume(id).is_some_and(is_repairing);
    let is_stuck = match fetched {
        Ok(Fetched::Installed) => false,
        Ok(Fetched::GivenUp) => is_wanted_again(),
        Err(_) => epoch() == before || is_wanted_again(),
    };
    if is_stuck {
        replicator.store.note_stuck(id, from);
    }
    replicator.transferring.end(id);
}

/// Claims the disk space for a new replica that is about to receive its volume's log. A member that
/// only catches up is never refused, because the volume accepts no deletes without it.
pub(super) async fn claim_for_log(
    replicator: &Replicator,
    volume: &Arc<Volume>,
    from: ServerId,
) -> io::Result<()> {
    let config = volume.config();
    let me = replicator.store.server();
    if config.state != (VolumeState::Repairing { target: me }) || was_member(&config, me) {
        return Ok(());
    }
    let (snapshot, _) = request(replicator, volume.id(), from, Wanted::Snapshot).await?;
    let volume = volume.clone();
    let work = work_of(&config, me);
    let bytes = snapshot.dat_len.saturating_add(snapshot.idx_len);
    on_blocking_pool(move || Ok(claim_for_repair(&volume, config.epoch, work, bytes)?)).await
}

/// The kind of work that a transfer counts as, which decides how much of the reserve it may use. A
/// stub is needed for deletes, and a member's new replica replaces its old one, so both count as
/// reclaiming. Any other replica counts as a repair, because it may replace a lost one that uploads
/// had grown into the reserve. The masters plan moves outside the reserve.
fn work_of(config: &VolumeConfig, me: ServerId) -> Work {
    if config.has_stubs() || was_member(config, me) { Work::Reclaim } else { Work::Repair }
}

fn was_member(config: &VolumeConfig, me: ServerId) -> bool {
    config.holders().any(|holder| holder.server == me)
}

enum Wanted {
    Snapshot,
    Files,
}

/// Requests a volume's files. Returns their snapshot and the stream of their bytes.
async fn request(
    replicator: &Replicator,
    id: VolumeId,
    from: ServerId,
    wanted: Wanted,
) -> io::Result<(Snapshot, Download)> {
    let source = replicator.store.neighbours().find(from).ok_or(io::ErrorKind::NotFound)?;
    let snapshot_only = matches!(wanted, Wanted::Snapshot);
    let query = FileQuery { volume: id, pending_rows: true, snapshot_only, zero_fill: true };
    download(replicator, &source.cluster_url, ROUTE.with(&query)).await
}

/// Requests files from another server. Returns their header, and the stream of their bytes.
pub(super) async fn download<H: DeserializeOwned>(
    replicator: &Replicator,
    address: &str,
    route: Get<Stream>,
) -> io::Result<(H, Download)> {
    let body = replicator.peers.download(address, route).await.map_err(io::Error::other)?;
    let mut frames = Frames::new(body.into_data_stream());
    let len = frames.take(LEN_BYTES).await?;
    let len = len.as_ref().try_into().map_or(0, u32::from_be_bytes) as usize;
    Ok((serde_json::from_slice(&frames.take(len).await?)?, frames))
}

enum Fetched {
    Installed,
    /// The leader no longer wanted the replica.
    GivenUp,
}

async fn fetch(replicator: &Replicator, id: VolumeId, from: ServerId) -> io::Result<Fetched> {
    let volume = replicator.store.volume(id).ok_or(io::ErrorKind::NotFound)?;
    let config = volume.config();
    let epoch = config.epoch;
    let work = work_of(&config, replicator.store.server());
    let (snapshot, mut frames) = request(replicator, id, from, Wanted::Files).await?;
    // Imported records have no history, so their replica always seems to need a transfer, even
    // directly after one.
    if volume.installed_in.get() == Some(&epoch) && volume.report().log_end == snapshot.log.end {
        return Ok(Fetched::Installed);
    }
    let claimant = volume.clone();
    let bytes = snapshot.dat_len.saturating_add(snapshot.idx_len);
    let claim = on_blocking_pool(move || {
        release_repair_claim(&claimant);
        Ok(Arc::new(claimant.dir().space().claim(work, bytes)?))
    });
    let claim = claim.await?;
    let dir = volume.dir().path();
    let name = volume.name();
    let dat = name.dat(dir);
    let idx = name.idx(dir);
    let copied = async {
        let note_arrived = |bytes| {
            volume.note_arrived(bytes);
            note_received(&replicator.store, id, Some(bytes));
        };
        let received =
            receive_staged(&mut frames, &volume, &dat, snapshot.dat_len, &claim, note_arrived);
        tokio::select! {
            received = received => received?,
            () = given_up(replicator, id) => return Ok(Fetched::GivenUp),
        }
        receive_staged(&mut frames, &volume, &idx, snapshot.idx_len, &claim, drop).await?;
        tracing::info!("copied volume {id} from server {from}: {} bytes", snapshot.dat_len);
        let store = replicator.store.clone();
        let volume = volume.clone();
        let replace =
            move || store.replace_copy(&volume, epoch, snapshot).map_err(io::Error::other);
        on_blocking_pool(replace).await.map(|()| Fetched::Installed)
    };
    let copied = copied.await;
    volume.note_arrived(0);
    note_received(&replicator.store, id, None);
    for path in [dat, idx] {
        // The staged files still exist only if they were not installed.
        drop(volume.dir().files().remove(&staged_path(&path)));
    }
    copied
}

/// Ends once the leader no longer wants a replica on this server. The transfer would otherwise use
/// the repair rate, and keep a later copy of the volume from starting.
async fn given_up(replicator: &Replicator, id: VolumeId) {
    let store = &replicator.store;
    let is_wanted = |volume: Arc<Volume>| {
        let config = volume.config();
        // A sealed epoch may be followed by a repair with the same target.
        config.names(store.server()) || matches!(config.state, VolumeState::ReadOnly { .. })
    };
    while store.volume(id).is_some_and(is_wanted) {
        tokio::time::sleep(WANTED_POLL).await;
    }
}

/// Receives `len` bytes into the staged file of `path`, and syncs it.
async fn receive_staged(
    frames: &mut Download,
    volume: &Volume,
    path: &Path,
    len: u64,
    claim: &Arc<Claim>,
    on_arrival: impl Fn(u64),
) -> io::Result<()> {
    let file = volume.dir().files().open(&staged_path(path), OpenMode::WriteOrCreate)?;
    file.truncate(0)?;
    receive_file(frames, &file, len, claim, |_, arrived| on_arrival(arrived)).await?;
    on_blocking_pool(move || file.sync_data()).await
}

/// Writes the next `len` bytes of `frames` to `file`, from its start. The caller syncs the file.
///
/// Before a chunk is written, `on_chunk` gets it, and the number of bytes that have arrived so far.
pub(super) async fn receive_file(
    frames: &mut Download,
    file: &Arc<dyn VolumeFile>,
    len: u64,
    claim: &Arc<Claim>,
    mut on_chunk: impl FnMut(&[u8], u64),
) -> io::Result<()> {
    let mut missing = len;
    while missing > 0 {
        let at = len - missing;
        let chunk = frames.some(&mut missing).await?;
        on_chunk(&chunk, len - missing);
        let file = file.clone();
        let claim = claim.clone();
        on_blocking_pool(move || staged_files::write_claimed(&*file, &claim, &chunk, at)).await?;
    }
    Ok(())
}

pub(super) const ROUTE: Get<Stream, FileQuery> = Get::new("/replica/file");

#[derive(Serialize, Deserialize)]
pub(super) struct FileQuery {
    pub(super) volume: VolumeId,
    /// Whether the index is to include the uncommitted records.
    #[serde(default)]
    pending_rows: bool,
    /// Whether to send only the snapshot header, without the files. Earlier releases send the files
    /// anyway.
    #[serde(default)]
    snapshot_only: bool,
    /// Whether bad sectors are to be sent as zeros. Otherwise they end the stream with an error.
    #[serde(default)]
    zero_fill: bool,
}

impl FileQuery {
    pub(super) fn snapshot_of(volume: VolumeId) -> Self {
        Self { volume, pending_rows: false, snapshot_only: true, zero_fill: false }
    }
}

/// Streams a volume in the form that [`fetch`] reads. A replica, which asks for `pending_rows`,
/// gets a stub as it is stored. A backup gets the ordinary volume that the stub stands for.
pub(super) fn stream_volume(
    replicator: Replicator,
    volume: &Volume,
    query: &FileQuery,
) -> io::Result<Body> {
    let FileQuery { pending_rows, snapshot_only, zero_fill, .. } = *query;
    let id = volume.id();
    if !snapshot_only {
        verify_index(volume).inspect_err(|_| watch(&replicator, id, FailedRead::Index))?;
    }
    let (mut snapshot, [mut dat, idx]) =
        if pending_rows { Snapshot::with_pending_rows(volume)? } else { volume.snapshot()? };
    if let Some(stub) = dat.stub().filter(|_| pending_rows) {
        stub.verify_rows()?;
        snapshot.dat_len = stub.stored_offset(snapshot.dat_len);
        dat = if zero_fill { zero_filled_stub(stub) } else { stub.stored_file().clone() };
    } else if zero_fill {
        dat = zero_filled(volume, dat, snapshot.file.revision);
    }
    if !pending_rows && !snapshot_only {
        snapshot.log.history.forget_writers();
    }
    let first = length_prefixed(&snapshot)?;
    if snapshot_only {
        return Ok(first.into());
    }
    let files = vec![(idx, 0..snapshot.idx_len), (dat, 0..snapshot.dat_len)];
    let rate = Some(replicator.rate.clone());
    // A repair does not give way to clients.
    let disk = (!pending_rows).then(|| volume.dir().reads.clone());
    // A backup may read shards, whose errors are not this replica's.
    let on_failure = move |read| {
        if pending_rows {
            watch(&replicator, id, read);
        }
    };
    Ok(stream_files(Some(first), files, rate, disk, on_failure))
}

/// Encodes a header as JSON, prefixed with its length as a big-endian `u32`.
pub(super) fn length_prefixed(header: &impl Serialize) -> io::Result<Bytes> {
    let json = serde_json::to_vec(header)?;
    let len = u32::try_from(json.len()).map_err(io::Error::other)?;
    Ok([&len.to_be_bytes()[..], &json].concat().into())
}

/// What a stream reads at once from a slow disk. A hard disk needs about as long for it as for a seek.
const SLOW_WINDOW_BYTES: u64 = 1 << 20;

/// Streams `first`, and then the files in reverse order, at the given rate if there is one. A read that
/// fails ends the stream, and is passed to `on_failure`.
///
/// On a `disk` that clients find slow, it reads in short windows. Their reads would otherwise wait behind
/// the kernel's read-ahead for every stream.
pub(super) fn stream_files(
    first: Option<Bytes>,
    files: Vec<(Arc<dyn VolumeFile>, Range<u64>)>,
    rate: Option<Arc<Pacer>>,
    disk: Option<Arc<ReadQueue>>,
    on_failure: impl Fn(FailedRead) + Send + 'static,
) -> Body {
    let state = (first, files, rate, disk, on_failure);
    Body::from_stream(stream::try_unfold(
        state,
        async |(first, mut files, rate, disk, on_failure)| {
            if let Some(first) = first {
                return Ok(Some((first, (None, files, rate, disk, on_failure))));
            }
            while let Some((file, mut range)) = files.pop() {
                if range.is_empty() {
                    continue;
                }
                let attempt =
                    FailedRead::of_piece(Records { dat: file.clone(), range: range.clone() });
                let is_slow = disk.as_ref().is_some_and(|disk| disk.is_slow());
                let read = move || {
                    if is_slow {
                        let end =
                            (range.start + frame::PIECE_BYTES).next_multiple_of(SLOW_WINDOW_BYTES);
                        begin_reading_only(&*file, range.start..end.min(range.end));
                    }
                    frame::piece(&*file, &mut range).map(|piece| (piece, file, range))
                };
                let read = on_blocking_pool(read).await;
                let (piece, file, range) = read.inspect_err(|_| on_failure(attempt))?;
                files.push((file, range));
                if let Some(rate) = &rate {
                    rate.take(piece.len() as u64).await;
                }
                return Ok::<_, io::Error>(Some((piece, (None, files, rate, disk, on_failure))));
            }
            Ok(None)
        },
    ))
}
