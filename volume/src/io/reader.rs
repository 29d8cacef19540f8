//! Reads a needle: locates it, reads it without a lock, and verifies it before returning it.
//!
//! A needle above one megabyte is streamed, and verified by `large_needle`. One that dulse has
//! compressed is returned as it was uploaded, and its plain length counts.

use std::{fmt::Debug, io, ops::Range, sync::Arc, time::Duration};

use dulse_shared::id::{Cookie, NeedleKey, Ts, VolumeId};

use super::{
    blocking::on_blocking_pool,
    file_read::FileRead,
    large_needle::LargeNeedle,
    response_memory::{self, ResponseMemory},
    stored_needle::VersionId,
};
use crate::{
    disk::is_bad_sector,
    engine::{
        needle_data::NeedleData,
        verified::VerificationLocks,
        volume::{Located, OnReadError, ReadPolicy, Volume},
    },
    erasure::LOST,
    format::{
        BlockChecksums, DataLen, GzipTable, HEAD_LEN, Head, Needle, NeedleMeta, NewNeedle, Tail,
        Version, record_len,
    },
    replica::Reads,
};

/// The maximum size of a needle's body that is read completely and verified before its first byte
/// is sent.
pub const WHOLE_BODY_BYTES: u32 = 1 << 20;
/// How long a read waits for an uncommitted version of its needle to be committed or discarded.
const NEWER_LIMIT: Duration = Duration::from_millis(500);
const NEWER_PAUSE: Duration = Duration::from_millis(1);

/// The interface that a read needs once it has located a record. A server's replicas and a backup's
/// volumes both implement it.
pub(crate) trait ReadableVolume: Debug + Send + Sync + 'static {
    fn id(&self) -> VolumeId;

    fn version(&self) -> Version;

    /// The time against which TTLs are checked, in seconds since 1970.
    fn now_secs(&self) -> u64;

    fn verified(&self) -> &VerificationLocks;

    /// Reports a needle that is corrupt or unreadable.
    fn note_suspect(&self, key: NeedleKey);

    /// Notes that a download is using the disk, so that background work pauses for it.
    fn note_download(&self) {}

    /// Counts a request that has named a stored key with another cookie.
    fn note_wrong_cookie(&self) {}
}

impl ReadableVolume for Volume {
    fn note_wrong_cookie(&self) {
        self.shared.metrics.wrong_cookies.note();
    }

    fn note_download(&self) {
        self.dir().clients.note_use();
    }

    fn id(&self) -> VolumeId {
        Volume::id(self)
    }

    fn version(&self) -> Version {
        Volume::version(self)
    }

    fn now_secs(&self) -> u64 {
        self.clock().wall_secs()
    }

    fn verified(&self) -> &VerificationLocks {
        &self.verified
    }

    fn note_suspect(&self, key: NeedleKey) {
        self.ask_to_mend(Some(key));
    }
}

/// A needle that a read has found, either whole or ready to be streamed.
#[derive(Debug)]
pub enum Found {
    /// The needle was read and verified completely.
    Whole(Needle),
    /// The needle's data is streamed, and verified or decompressed meanwhile.
    Large(LargeNeedle),
}

impl Found {
    /// A draft is no file, so its reader finds nothing.
    pub(crate) fn unless_draft(self) -> Result<Self, ReadError> {
        if self.meta().is_draft() { Err(ReadError::NotFound) } else { Ok(self) }
    }

    /// The needle's name, MIME type and other metadata.
    pub fn meta(&self) -> &NeedleMeta {
        match self {
            Self::Whole(needle) => &needle.meta,
            Self::Large(needle) => needle.meta(),
        }
    }

    /// Whether `crc` is the CRC-32C of the needle's data.
    pub fn has_checksum(&self, crc: u32) -> bool {
        match self {
            Self::Whole(needle) => needle.checksum == crc,
            Self::Large(needle) => needle.has_checksum(crc),
        }
    }

    /// Decompresses a small needle that [`find_needle`] has left compressed.
    pub(crate) async fn into_whole_if_small(self) -> Result<Self, ReadError> {
        let Self::Large(needle) = &self else { return Ok(self) };
        Ok(Box::pin(needle.decompress_small()).await?.map_or(self, Self::Whole))
    }

    pub(crate) fn version(&self, volume: VolumeId) -> VersionId {
        match *self {
            Self::Whole(Needle { key, ts, checksum, ref data, .. }) => {
                VersionId { volume, key, ts, len: data.len() as u64, checksum }
            }
            Self::Large(ref needle) => needle.version(),
        }
    }
}

/// Why a needle cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The needle is missing, deleted or expired, or has a different cookie. The caller cannot tell
    /// which.
    #[error("needle not found: it was deleted, has expired, or never existed")]
    NotFound,
    /// This replica has no lease from the leading master, so it may be outdated.
    #[error(
        "cannot read volume {0}: the master leader has not recently confirmed that this replica \
         is up to date; read another replica, or try again"
    )]
    NoLease(VolumeId),
    /// This replica has a newer version of the needle that is not known to be committed.
    #[error(
        "cannot read the needle until all replicas of volume {0} acknowledge its latest write: \
         try again"
    )]
    Undecided(VolumeId),
    /// The stored bytes are not what was written.
    #[error("needle {key} of volume {volume} is corrupt: {reason}")]
    Corrupt { volume: VolumeId, key: NeedleKey, reason: String },
    /// The disk read failed.
    #[error("cannot read needle {key} of volume {volume}: {source}")]
    Io {
        volume: VolumeId,
        key: NeedleKey,
        #[source]
        source: io::Error,
    },
}

/// Reads the committed version of a needle.
pub async fn read_needle(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
) -> Result<Found, ReadError> {
    find_needle(volume, key, cookie, ReadOptions::default()).await?.into_whole_if_small().await
}

/// The circumstances of a client's read.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReadOptions {
    /// Whether the read needs no lease: all other replicas have just confirmed that they know no newer
    /// epoch.
    pub(crate) is_confirmed: bool,
    /// Whether the client will probably get all of the data.
    pub(crate) is_whole: bool,
    /// Whether the caller turns to the other replicas after an error.
    pub(crate) fails_over: bool,
}

/// Like [`read_needle`], but decompresses nothing yet.
pub(crate) async fn find_needle(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
    ReadOptions { is_confirmed, is_whole, fails_over }: ReadOptions,
) -> Result<Found, ReadError> {
    let located = locate(volume, key, is_confirmed).await?.ok_or(ReadError::NotFound)?;
    // A scrub found the needle corrupt. The page cache may still hold intact bytes, but not for long.
    if let Some(reason) = volume.scrubbed().reason_to_refuse(located.place()) {
        return Err(ReadContext { volume: &**volume, key }.corrupt(&reason));
    }
    volume.dir().clients.note_use();
    let on_error = if fails_over { OnReadError::Fail } else { OnReadError::Retry };
    let policy = ReadPolicy { queue: Some(volume.dir().reads.clone()), on_error, is_whole };
    find_located(volume, key, cookie, Located { policy, ..located }).await
}

/// Reads and verifies a needle's record.
pub(crate) async fn read_located(
    volume: &Arc<impl ReadableVolume>,
    key: NeedleKey,
    cookie: Cookie,
    located: Located,
) -> Result<Found, ReadError> {
    find_located(volume, key, cookie, located).await?.into_whole_if_small().await
}

async fn find_located(
    volume: &Arc<impl ReadableVolume>,
    key: NeedleKey,
    cookie: Cookie,
    located: Located,
) -> Result<Found, ReadError> {
    let context = ReadContext { volume: &**volume, key };
    if is_streamed(located.body_len().into()) {
        let needle = Box::pin(read_large(volume.clone(), key, located, Some(cookie))).await?;
        return Ok(Found::Large(needle));
    }
    let len = record_len(located.body_len(), volume.version());
    let record = read_of(&located, 0..len).finish().await.map_err(|error| context.io(error))?;
    let needle = Needle::decode(record.clone(), volume.version(), located.is_own)
        .map_err(|error| context.corrupt(&error))?;
    context.check(needle.key, needle.size, &located)?;
    check_cookie(context, &located, needle.cookie, cookie)?;
    if is_expired(context.volume, &needle.meta, needle.ts) {
        return Err(ReadError::NotFound);
    }
    if !needle.meta.is_gzipped || !GzipTable::is_in(&needle.meta) {
        return Ok(Found::Whole(needle));
    }
    let head = parse_head(context, &record[..HEAD_LEN])?;
    let tail = head.parse_tail(record.slice(head.tail_start() as usize..), located.is_own);
    let tail = tail.map_err(|error| context.corrupt(&error))?;
    let compressed = LargeNeedle::new(volume.clone(), located, &head, tail)?;
    // A stalled client would keep the stored bytes in memory.
    let is_kept = !is_streamed(compressed.data_len()) || !response_memory::is_short();
    Ok(Found::Large(if is_kept { compressed.with_verified_data(needle.data) } else { compressed }))
}

/// Whether a needle with a body of `len` bytes is streamed, instead of being read whole.
pub(super) fn is_streamed(len: u64) -> bool {
    let is_small = len <= response_memory::SMALL_BYTES.into();
    len > WHOLE_BODY_BYTES.into() || (!is_small && response_memory::is_short())
}

/// Fails unless a record's `stored` cookie is the `claimed` one. Zeros can end just after the cookie,
/// and no checksum shows that in an imported or restored record.
fn check_cookie(
    context: ReadContext<'_>,
    located: &Located,
    stored: Cookie,
    claimed: Cookie,
) -> Result<(), ReadError> {
    if stored == claimed {
        Ok(())
    } else if stored == Cookie(0) && !located.is_own {
        Err(context.corrupt(&"the record's cookie is erased"))
    } else {
        context.volume.note_wrong_cookie();
        Err(ReadError::NotFound)
    }
}

/// Locates the committed version, if this replica may serve it. Waits while an uncommitted version
/// makes that unsafe.
async fn locate(
    volume: &Arc<Volume>,
    key: NeedleKey,
    is_confirmed: bool,
) -> Result<Option<Located>, ReadError> {
    let id = volume.id();
    let begun = volume.clock().boot();
    loop {
        match volume.reads(is_confirmed) {
            Reads::Refused => return Err(ReadError::NoLease(id)),
            Reads::UnlessNewer if volume.published().has_newer(key) => {}
            Reads::UnlessNewer | Reads::Committed => return Ok(volume.locate(key)),
        }
        if volume.clock().since(begun) >= NEWER_LIMIT {
            return Err(ReadError::Undecided(id));
        }
        Box::pin(tokio::time::sleep(NEWER_PAUSE)).await;
    }
}

/// Whether an identical needle is stored. The modification time is compared only if the uploader gave
/// one.
pub(super) async fn is_stored(
    volume: &Arc<Volume>,
    new: &NewNeedle<NeedleData>,
    is_time_given: bool,
) -> Result<bool, ReadError> {
    let old = match read_needle(volume, new.key, new.cookie).await {
        Err(ReadError::NotFound) => return Ok(false),
        old => old?,
    };
    if !old.has_checksum(new.checksum) || !is_same_meta(old.meta(), &new.meta, is_time_given) {
        return Ok(false);
    }
    let is_equal = match (old, new.data.clone()) {
        (Found::Whole(old), NeedleData::Memory(data)) => Ok(old.data == data),
        (Found::Whole(old), data) => {
            let has_same_len = data.data_len() == old.data.len() as u64;
            on_blocking_pool(move || Ok(has_same_len && data.has_at(0, &old.data)?)).await
        }
        (Found::Large(old), data) => old.has_data(&data, new.checksum).await,
    };
    is_equal.map_err(|source| ReadError::Io { volume: volume.id(), key: new.key, source })
}

fn is_same_meta(old: &NeedleMeta, new: &NeedleMeta, is_time_given: bool) -> bool {
    let mut new = NeedleMeta {
        last_modified_secs: if is_time_given {
            new.last_modified_secs
        } else {
            old.last_modified_secs
        },
        ..new.clone()
    };
    BlockChecksums::remove_from(&mut new.pairs);
    *old == new
}

/// Reads the head and tail of a needle that is about to be deleted. Like the delete itself, it
/// needs no lease and does not wait: the log checks for an uncommitted version.
pub(crate) async fn read_ends(
    volume: &Arc<Volume>,
    key: NeedleKey,
    cookie: Cookie,
) -> Result<LargeNeedle, ReadError> {
    let mut located = volume.locate(key).ok_or(ReadError::NotFound)?;
    located.policy.queue = Some(volume.dir().reads.clone());
    read_large(volume.clone(), key, located, Some(cookie)).await
}

/// Like [`read_ends`], for a trusted caller that need not present the cookie.
pub(crate) async fn describe(
    volume: &Arc<Volume>,
    key: NeedleKey,
) -> Result<LargeNeedle, ReadError> {
    let located = volume.locate(key).ok_or(ReadError::NotFound)?;
    read_large(volume.clone(), key, located, None).await
}

async fn read_large(
    volume: Arc<dyn ReadableVolume>,
    key: NeedleKey,
    located: Located,
    cookie: Option<Cookie>,
) -> Result<LargeNeedle, ReadError> {
    let context = ReadContext { volume: &*volume, key };
    let (head, tail) = read_frame(context, &located).await?;
    if let Some(cookie) = cookie {
        check_cookie(context, &located, head.header().cookie, cookie)?;
    }
    if is_expired(&*volume, &tail.meta, tail.ts) {
        return Err(ReadError::NotFound);
    }
    LargeNeedle::new(volume, located, &head, tail)
}

/// Reads and verifies a record's head and tail, without its data.
pub(crate) async fn read_frame(
    context: ReadContext<'_>,
    located: &Located,
) -> Result<(Head, Tail), ReadError> {
    let mut read = read_of(located, 0..HEAD_LEN as u64);
    if located.policy.is_whole {
        read = read.followed_by(record_len(located.body_len(), context.volume.version()));
    }
    let bytes = read.finish().await.map_err(|error| context.io(error))?;
    let head = parse_head(context, &bytes)?;
    let tail = read_of(located, head.tail_start()..head.record_len()).finish().await;
    let tail = tail.map_err(|error| context.io(error))?;
    let tail = head.parse_tail(tail, located.is_own).map_err(|error| context.corrupt(&error))?;
    context.check(head.header().key, head.header().size, located)?;
    Ok((head, tail))
}

/// Parses the first [`HEAD_LEN`] `bytes` of a record.
fn parse_head(context: ReadContext<'_>, bytes: &[u8]) -> Result<Head, ReadError> {
    let mut head = [0; HEAD_LEN];
    head.copy_from_slice(bytes);
    Head::parse(&head, context.volume.version()).map_err(|error| context.corrupt(&error))
}

/// Prepares the read of a part of a record.
fn read_of(located: &Located, part: Range<u64>) -> FileRead {
    let len = part.end.saturating_sub(part.start) as usize;
    FileRead::of(located, located.offset + part.start, ResponseMemory::new(len), len)
}

fn is_expired(volume: &dyn ReadableVolume, meta: &NeedleMeta, ts: Ts) -> bool {
    meta.expires_at_secs(ts).is_some_and(|expires_at| volume.now_secs() >= expires_at)
}

/// Identifies the needle being read. Every read creates its errors through this type, which also
/// reports the needle for verification and repair.
#[derive(Clone, Copy)]
pub(crate) struct ReadContext<'a> {
    pub(crate) volume: &'a dyn ReadableVolume,
    pub(crate) key: NeedleKey,
}

impl ReadContext<'_> {
    /// Checks that the record matches its index entry.
    fn check(&self, key: NeedleKey, size: u32, located: &Located) -> Result<(), ReadError> {
        if key == self.key && size == located.body_len() {
            return Ok(());
        }
        let reason = format!("the index points to a different record (needle {key}, {size} bytes)");
        Err(self.corrupt(&reason))
    }

    pub(super) fn corrupt(&self, reason: &impl ToString) -> ReadError {
        self.volume.note_suspect(self.key);
        ReadError::Corrupt { volume: self.volume.id(), key: self.key, reason: reason.to_string() }
    }

    pub(crate) fn io(&self, source: io::Error) -> ReadError {
        // An index row that points past the end means corruption, and not a failing disk.
        if source.kind() == io::ErrorKind::UnexpectedEof {
            return self.corrupt(&"the record extends past the end of the volume file");
        }
        if source.kind() == LOST || is_bad_sector(&source) {
            return self.corrupt(&source);
        }
        self.volume.note_suspect(self.key);
        ReadError::Io { volume: self.volume.id(), key: self.key, source }
    }
}
