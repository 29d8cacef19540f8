//! The catalog's key space. No other file knows a prefix; `s3/FORMAT.md` lists them.
//!
//! Fields are separated by NUL, which no name contains, so that rows sort as S3 listings do.

use std::ops::Range;

use dulse_shared::{id::Fid, wire::behind_all};
use md5::{Digest, Md5};

use crate::error::{Error, Result};

/// The suffix of the name of a bucket's counter of large uploads. It uses a slash, which no bucket
/// name contains, because a counter's key must not contain NUL.
const LARGE_UPLOADS: &str = "/large";
/// The prefix of the name of an event queue's counter. No bucket name begins with it.
const EVENT_COUNTS: &str = ":";
/// The prefix of the name of a listener's queue, which makes it sort after all targets.
pub(crate) const LISTENER: &str = "~";

/// The kinds of rows, by the first byte of their keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Table {
    Usage = dulse_catalog::counter::PREFIX,
    FromVariables = b'D',
    DeclaredPolicies = b'E',
    Groups = b'G',
    Endpoints = b'H',
    IdentityChanges = b'I',
    RootKeys = b'K',
    Dialect = b'M',
    Generations = b'N',
    Providers = b'O',
    ManagedPolicies = b'P',
    Roles = b'R',
    RevokedSecrets = b'X',
    AccessKeys = b'a',
    Buckets = b'b',
    MasterKeys = b'c',
    Lease = b'd',
    SealedBatches = b'e',
    OpenBatches = b'f',
    Gateways = b'g',
    Holds = b'h',
    Users = b'i',
    Slots = b'j',
    BackupSeries = b'k',
    BucketPolicies = b'l',
    Events = b'n',
    Objects = b'o',
    Parts = b'p',
    Quarantine = b'q',
    Status = b's',
    Clock = b't',
    Uploads = b'u',
    Versions = b'v',
    Targets = b'w',
    Garbage = b'x',
    GarbageRetries = b'y',
    SessionSalt = b'z',
}

impl Table {
    /// Returns the key prefix of all rows of this table. In a table with a single row, that is the
    /// row's key.
    pub fn prefix(self) -> String {
        self.key("")
    }

    pub fn key(self, name: impl std::fmt::Display) -> String {
        format!("{}{name}", char::from(self as u8))
    }

    /// Concatenates a row key with a single allocation, for the keys that every request needs.
    fn joined(self, parts: &[&str]) -> String {
        let mut key = String::with_capacity(1 + parts.iter().map(|part| part.len()).sum::<usize>());
        key.push(char::from(self as u8));
        key.extend(parts.iter().copied());
        key
    }

    /// Returns the key prefix of one bucket's objects, versions or uploads.
    pub fn in_bucket(self, bucket: &str) -> String {
        self.key(format_args!("{bucket}\0"))
    }

    pub fn contains(self, key: &str) -> bool {
        key.as_bytes().first() == Some(&(self as u8))
    }
}

/// An object's bucket and key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObjectPath<'a> {
    pub bucket: &'a str,
    pub key: &'a str,
}

impl<'a> ObjectPath<'a> {
    /// Extracts the bucket and the object key from the row key of an object, a version or an
    /// upload.
    pub fn of_row(row_key: &'a str) -> Self {
        Self { bucket: field(row_key, 0), key: field(row_key, 1) }
    }

    pub fn validate(self) -> Result<()> {
        if self.key.contains('\0') {
            Err(Error::InvalidArgument("a key must not contain NUL"))
        } else {
            Ok(())
        }
    }
}

/// Formats the path with special characters escaped, because keys end up in logs and terminals.
impl std::fmt::Display for ObjectPath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.bucket.escape_debug(), self.key.escape_debug())
    }
}

fn field(key: &str, index: usize) -> &str {
    key.get(1..).and_then(|fields| fields.split('\0').nth(index)).unwrap_or_default()
}

/// Returns the range of all keys that begin with `prefix`.
pub fn with_prefix(prefix: String) -> Range<String> {
    let end = behind_all(&prefix).unwrap_or_default();
    prefix..end
}

/// Returns the first key after this row at which a range of background work may end. A range never
/// separates an object's noncurrent versions.
pub fn boundary_after(key: &str) -> String {
    if Table::Versions.contains(key) {
        with_prefix(versions(ObjectPath::of_row(key))).end
    } else {
        format!("{key}\0")
    }
}

/// Returns the key prefix of the range leases for one kind of background work.
pub(crate) fn range_leases(work: &str) -> String {
    Table::Lease.joined(&[work, "\0"])
}

pub(crate) fn target_lease(target: &str) -> String {
    Table::Lease.joined(&["target\0", target])
}

/// Extracts the name from the row key of a bucket, a user or an access key.
pub fn name_of(key: &str) -> &str {
    field(key, 0)
}

/// Returns the bucket that a row belongs to, or `None` if its key names no bucket.
pub(crate) fn bucket_of(key: &str) -> Option<&str> {
    use Table::{BucketPolicies, Buckets, Objects, Uploads, Usage, Versions};
    let name = name_of(key);
    if Usage.contains(key) && !name.starts_with(EVENT_COUNTS) {
        return Some(name.strip_suffix(LARGE_UPLOADS).unwrap_or(name));
    }
    let tables = [Buckets, Objects, Versions, Uploads, BucketPolicies];
    tables.iter().any(|table| table.contains(key)).then_some(name)
}

/// Returns the key of the counter of a bucket's uploads that were large relative to its remaining
/// quota.
pub(crate) fn large_uploads(bucket: &str) -> String {
    Table::Usage.joined(&[bucket, LARGE_UPLOADS])
}

pub fn bucket(name: &str) -> String {
    Table::Buckets.joined(&[name])
}

pub fn object(path: ObjectPath<'_>) -> String {
    Table::Objects.joined(&[path.bucket, "\0", path.key])
}

/// Returns the key prefix of an object's noncurrent versions and delete markers.
pub fn versions(path: ObjectPath<'_>) -> String {
    Table::Versions.in_bucket(path.bucket) + path.key + "\0"
}

pub fn version(path: ObjectPath<'_>, stamp: u64) -> String {
    versions(path) + &version_id(stamp)
}

/// Returns the version id for a stamp. The bits are inverted, so that the newest version sorts
/// first.
pub fn version_id(stamp: u64) -> String {
    format!("{:016x}", !stamp)
}

pub fn upload(path: ObjectPath<'_>, id: &str) -> String {
    Table::Uploads.in_bucket(path.bucket) + path.key + "\0" + id
}

pub fn upload_id_of(upload_key: &str) -> &str {
    field(upload_key, 2)
}

/// Returns the key prefix of a multipart upload's parts.
pub fn parts(upload_id: &str) -> String {
    Table::Parts.key(upload_id) + "\0"
}

pub fn part(upload_id: &str, number: u32) -> String {
    format!("{}{number:05}", parts(upload_id))
}

/// Extracts the upload id and the part number from a part's row key.
pub fn part_of(part_key: &str) -> (&str, u32) {
    (field(part_key, 0), field(part_key, 1).parse().unwrap_or_default())
}

/// Returns the key of an entry in a garbage queue. `name` distinguishes entries that are due at the
/// same time.
pub fn garbage(queue: Table, due_ms: u64, name: &str) -> String {
    queue.key(format_args!("{due_ms:015}\0{name}"))
}

pub fn due_ms_of(garbage_key: &str) -> u64 {
    field(garbage_key, 0).parse().unwrap_or(u64::MAX)
}

/// The due time of garbage that only a purge deletes.
pub const NEVER_MS: u64 = 999_999_999_999_999;

/// Returns the key prefix of retained garbage, which only a purge deletes. It sorts at the end of
/// the first garbage queue.
pub fn retained_garbage() -> String {
    garbage(Table::Garbage, NEVER_MS, "")
}

/// Returns the key of a retained garbage entry. It includes the number and total size of the
/// needles, so that counting them reads no needle.
pub(crate) fn retained_entry(name: &str, needles: usize, bytes: u64) -> String {
    format!("{}{name}\0{needles}\0{bytes}", retained_garbage())
}

/// Extracts the number of needles and their total size from the key of a retained garbage entry.
pub fn extent_of(retained_key: &str) -> (u64, u64) {
    let number = |index| field(retained_key, index).parse().unwrap_or_default();
    (number(2), number(3))
}

/// Returns the key of a quarantined needle. A hash of the path keeps one object's needles together,
/// in keys that are short enough to delete them all in one commit.
pub fn quarantine(path: ObjectPath<'_>, fid: Fid) -> String {
    let hash = hash_of(path);
    Table::Quarantine.key(format_args!("{hash:016x}\0{fid}"))
}

/// Whether two quarantine rows may belong to the same object.
pub fn is_same_quarantine_group(one: &str, other: &str) -> bool {
    field(one, 0) == field(other, 0)
}

pub fn hash_of(path: ObjectPath<'_>) -> u64 {
    (u128::from_be_bytes(Md5::digest(object(path)).into()) >> 64) as u64
}

/// Returns the key of the sequence slot for an object key's hash. Each of the 65,536 slots holds
/// the last event sequence number of its object keys.
pub fn slot(hash: u64) -> String {
    Table::Slots.key(format_args!("{:04x}", hash >> 48))
}

/// Whether the row is that of a target, and not of a listener.
pub fn is_target(key: &str) -> bool {
    Table::Targets.contains(key) && !name_of(key).starts_with(LISTENER)
}

pub fn event_counts(queue: &str) -> String {
    Table::Usage.joined(&[EVENT_COUNTS, queue])
}

/// Returns the key prefix of an event queue's entries.
pub(crate) fn events(queue: &str) -> String {
    Table::Events.joined(&[queue, "\0"])
}

pub fn event(queue: &str, sequence: u64, hash: u64) -> String {
    Table::Events.key(format_args!("{queue}\0{sequence:016x}\0{hash:016x}"))
}

/// Returns the key of a queue entry that is numbered only by time, as replication entries are.
/// `nonce` keeps the key from ever being reused.
pub(crate) fn unordered_event(queue: &str, stamp: u64, path: ObjectPath<'_>, nonce: u64) -> String {
    format!("{}\0{:08x}", event(queue, stamp, hash_of(path)), nonce >> 32)
}

/// Extracts the sequence number, and the hash of the bucket and object key, from a queue entry's
/// key.
pub fn event_of(event_key: &str) -> (u64, u64) {
    let number = |index| u64::from_str_radix(field(event_key, index), 16).unwrap_or_default();
    (number(1), number(2))
}
