//! Completing a multipart upload.
//!
//! The upload is first closed, which freezes its parts. Then manifests of their needles are stored,
//! and one commit replaces the upload with the object. A repeated request either finds that object
//! or supersedes the earlier attempt.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::wire::{Chunk, ChunkList};
use md5::{Digest, Md5};
use serde::Serialize;

use super::{
    arrival::Arrival,
    checksums,
    encryption::{completion as encrypted, part_table::PartTable},
    fids::NewNeedle,
    ingest::store_bytes,
    late_checksums,
    record::Record,
    storage::Storage,
    write::{check_quota, contended, release_on_error},
};
use crate::{
    error::{Error, Result},
    metadata::{
        clock::Time,
        codec::Stored,
        encryption::{digests, envelope::DataKey, secret::Secret},
        events::{
            kind::Kind,
            outbox::{self, Change},
        },
        gc::garbage::Garbage,
        keys::{self, ObjectPath},
        object::{
            history::Preconditions,
            objects::{Purpose, read_history},
            uploads::{self, Parts},
        },
        rows::{Checksums, CompletedUpload, Object, Piece, Upload, fids},
        store::Store,
        transaction::Writes,
    },
};

/// The number of needles of unlisted parts after which they are released in a separate commit.
const RELEASED_PER_COMMIT: usize = 500;

pub struct Completion<'a> {
    pub path: ObjectPath<'a>,
    pub upload_id: &'a str,
    pub parts: Vec<ListedPart>,
    pub preconditions: Preconditions,
    pub expected: ExpectedObject,
    pub customer_key: Option<Secret>,
}

/// The checksums and size that the client declares for the whole object when it completes an
/// upload.
#[derive(Default)]
pub struct ExpectedObject {
    pub checksums: Checksums,
    pub is_composite: Option<bool>,
    pub size: Option<u64>,
}

impl ExpectedObject {
    /// Returns the algorithms of the object's checksums, each with whether the checksum is
    /// composite.
    fn kinds<'a>(&'a self, upload: &'a Upload) -> Result<Vec<(&'a str, bool)>> {
        let Some((algorithm, is_composite)) = &upload.checksum else {
            let is_composite = |value: &str| self.is_composite.unwrap_or(value.contains('-'));
            let named = self.checksums.iter();
            return Ok(named.map(|(name, value)| (&**name, is_composite(value))).collect());
        };
        if self.checksums.keys().any(|named| named != algorithm) {
            return Err(Error::InvalidRequest(
                "the checksum's algorithm differs from the one named in CreateMultipartUpload",
            ));
        }
        Ok(vec![(algorithm, *is_composite)])
    }

    fn verify(&self, object: &Object) -> Result<()> {
        if self.size.is_some_and(|size| size != object.size) {
            return Err(Error::InvalidRequest(
                "x-amz-mp-object-size differs from the total size of the listed parts",
            ));
        }
        let mut computed = object.checksums.clone();
        for (algorithm, checksum) in &mut computed {
            let name = |is_composite| if is_composite { "COMPOSITE" } else { "FULL_OBJECT" };
            let count_at = checksum.find('-');
            if let Some(expected) = self.is_composite {
                checksums::verify_one("checksum type", name(expected), name(count_at.is_some()))?;
            }
            // Clients may omit the part count from a composite checksum.
            if self.checksums.get(algorithm).is_some_and(|expected| !expected.contains('-')) {
                checksum.truncate(count_at.unwrap_or(usize::MAX));
            }
        }
        checksums::verify(&self.checksums, &computed)
    }
}

/// A part as the client lists it in CompleteMultipartUpload.
#[derive(Default)]
pub struct ListedPart {
    pub number: u32,
    pub etag: Option<String>,
    pub checksums: Checksums,
}

/// The list of the needles of a multipart object's parts, in the format that volume servers read.
#[derive(Serialize)]
struct Manifest {
    #[serde(flatten)]
    list: ChunkList,
    #[serde(flatten)]
    part_table: Option<PartTable>,
}

/// Completes a multipart upload, and returns the new version with the ETag and checksums that
/// clients see.
pub async fn complete(storage: &Storage, request: &Completion<'_>) -> Result<Object> {
    complete_as(storage, request, None).await
}

/// Like `complete`, but can complete the upload as an imported or restored version. With
/// `arrival`, the upload's metadata and the request's preconditions are ignored.
pub async fn complete_as(
    storage: &Storage,
    request: &Completion<'_>,
    arrival: Option<Arrival<'_>>,
) -> Result<Object> {
    let store = &storage.store;
    let closed = match uploads::close(store, request.path, request.upload_id).await {
        Err(Error::NoSuchUpload) => return completed_before(store, request).await,
        closed => closed?,
    };
    let mut manifests = Vec::new();
    let upload =
        Arrival::Upload { metadata: &closed.value.metadata, preconditions: &request.preconditions };
    let arrival = arrival.unwrap_or(upload);
    let completed = assemble(storage, request, &closed, arrival, &mut manifests).await;
    if completed.is_err()
        && let Err(error) = uploads::reopen(store, closed).await
    {
        tracing::warn!(
            "S3: cannot reopen the multipart upload of {} after CompleteMultipartUpload failed: \
             {error}",
            request.path
        );
    }
    release_on_error(storage, completed, manifests).await
}

async fn completed_before(store: &Store, request: &Completion<'_>) -> Result<Object> {
    let current = read_history(&mut store.begin(), request.path, Purpose::Put).await?.current;
    let is_meant = |object: &Object| object.is_from_upload(request.upload_id);
    let mut object = current.map(|it| it.value).filter(is_meant).ok_or(Error::NoSuchUpload)?;
    let key = encrypted::unlock(
        store,
        request.path,
        object.encryption.as_deref(),
        request.customer_key.as_ref(),
    )?;
    digests::reveal_object(&mut object, key.as_ref())?;
    store.anchor().await?;
    Ok(object)
}

async fn assemble(
    storage: &Storage,
    request: &Completion<'_>,
    closed: &Stored<Upload>,
    arrival: Arrival<'_>,
    manifests: &mut Vec<NewNeedle>,
) -> Result<Object> {
    let store = &storage.store;
    let Completion { path, upload_id, .. } = request;
    // Anchor the commit: if a rollback brought the upload back, aborting it would delete the
    // object's parts.
    let mut txn = store.begin().anchored();
    let mut history = read_history(&mut txn, *path, arrival.purpose()).await?;
    let now = store.now().await?;
    let Object { stamp, is_versioned, metadata, .. } = arrival.admit(store, &history, now)?;
    let envelope = closed.value.encryption.as_deref();
    let key = encrypted::unlock(store, *path, envelope, request.customer_key.as_ref())?;
    let mut uploaded = uploads::parts(store, upload_id).await?;
    let needs_checksums = closed.value.checksum.is_some()
        || !request.expected.checksums.is_empty()
        || request.parts.iter().any(|part| !part.checksums.is_empty());
    encrypted::reveal_parts(&mut uploaded, key.as_ref(), needs_checksums)?;
    let (mut parts, unlisted) = select(uploaded, &request.parts, storage.sizes.min_part_bytes)?;
    encrypted::check_parts(&parts, &closed.value)?;
    let checksums = checksums_of(storage, request, &closed.value, &mut parts, key.as_ref()).await?;
    let mut object =
        Object { stamp, is_versioned, metadata, checksums, ..describe(upload_id, &parts) };
    request.expected.verify(&object)?;
    check_quota(&mut store.begin(), &history, &object).await?;
    outbox::check_queue_capacity(store, Change::new(Kind::Multipart, &history, &object)).await?;
    let part_table = encrypted::conceal(&mut object, &closed.value, &parts, key.as_ref())?;

    let record = Record::new(*path, object.clone()).in_bucket(&history.bucket);
    let (data, needles) = store_manifests(storage, record, &parts, part_table).await?;
    *manifests = needles;
    let mut object = Object { id: Some(object.stamp), data, ..object };
    let unlisted = release_excess(store, closed, unlisted).await?;
    let mut turn = None;
    let mut upload = closed.clone();
    loop {
        let now = store.now().await?;
        object.metadata = arrival.admit(store, &history, now)?.metadata;
        let mut version = arrival.stage(&mut txn, &history, object.clone(), now)?;
        check_quota(&mut txn, &history, &version).await?;
        release_parts(&mut txn.writes, upload_id, &unlisted, now)?;
        txn.claim(&upload);
        outbox::stage(store, &mut txn, Change::new(Kind::Multipart, &history, &version)).await?;
        if storage.fids.commit(store, &mut txn, manifests).await? {
            digests::reveal_object(&mut version, key.as_ref())?;
            return Ok(version);
        }
        store.turns.wait(contended(&history), &mut turn).await;
        upload = uploads::find(store, *path, upload_id).await?;
        if upload.value != closed.value {
            return Err(Error::CompletionSuperseded);
        }
        history = read_history(&mut txn, *path, arrival.purpose()).await?;
    }
}

/// Splits the uploaded parts into those that the client listed and the rest. Fails if the list is
/// invalid.
fn select(uploaded: Parts, listed: &[ListedPart], min_part_bytes: u64) -> Result<(Parts, Parts)> {
    if !listed.is_sorted_by_key(|part| part.number) {
        return Err(Error::InvalidPartOrder);
    }
    let listed = by_number(listed);
    for ListedPart { number, etag, .. } in listed.values() {
        let invalid = |cause| Error::InvalidPart { number: *number, cause };
        let part = uploaded.get(number).ok_or(invalid("it was not uploaded"))?;
        if etag.as_ref().is_some_and(|etag| *etag != part.etag) {
            return Err(invalid("its ETag does not match"));
        }
    }
    let (parts, unlisted): (Parts, Parts) =
        uploaded.into_iter().partition(|(number, _)| listed.contains_key(number));
    let mut all_but_last = parts.iter().take(parts.len().saturating_sub(1));
    if let Some((&number, part)) = all_but_last.find(|(_, part)| part.size < min_part_bytes) {
        let etag = part.etag.clone();
        let size = part.size;
        return Err(Error::PartTooSmall { number, etag, size, min_size: min_part_bytes });
    }
    Ok((parts, unlisted))
}

/// Indexes the listed parts by number. If a number is listed twice, the last entry counts.
fn by_number(listed: &[ListedPart]) -> BTreeMap<u32, &ListedPart> {
    listed.iter().map(|part| (part.number, part)).collect()
}

/// Verifies the checksums that the client listed for the parts, and returns the whole object's
/// checksums.
async fn checksums_of(
    storage: &Storage,
    request: &Completion<'_>,
    upload: &Upload,
    parts: &mut Parts,
    key: Option<&DataKey>,
) -> Result<Checksums> {
    let combine = |parts: &Parts, (algorithm, is_composite): (&str, bool)| {
        let sized: Vec<_> = parts.values().map(|part| (&part.checksums, part.size)).collect();
        checksums::of_parts(algorithm, is_composite, &sized)
    };
    let kinds = request.expected.kinds(upload)?;
    let listed = by_number(&request.parts);
    let mut unknown = BTreeSet::new();
    for &kind @ (algorithm, _) in &kinds {
        if request.expected.checksums.contains_key(algorithm) && combine(parts, kind).is_none() {
            unknown.insert(algorithm);
        }
    }
    for (listed, part) in listed.values().zip(parts.values()) {
        let named = listed.checksums.keys().map(String::as_str);
        unknown.extend(named.filter(|algorithm| !part.checksums.contains_key(*algorithm)));
    }
    let mut whole = Checksums::new();
    if !unknown.is_empty() {
        whole = Box::pin(late_checksums::compute(storage, parts, &unknown, key)).await?;
    }
    for (listed, part) in listed.values().zip(parts.values()) {
        checksums::verify(&listed.checksums, &part.checksums).map_err(|_| Error::InvalidPart {
            number: listed.number,
            cause: "its checksum does not match",
        })?;
    }
    let of_object = |kind @ (algorithm, _)| {
        combine(parts, kind).or_else(|| Some([whole.remove_entry(algorithm)?].into()))
    };
    Ok(kinds.into_iter().filter_map(of_object).flatten().collect())
}

/// Returns an object with the size, ETag and upload id that these parts give it, and nothing else.
pub fn describe(upload_id: &str, parts: &Parts) -> Object {
    let mut etags = Md5::new();
    for md5 in parts.values().filter_map(|part| u128::from_str_radix(&part.etag, 16).ok()) {
        etags.update(md5.to_be_bytes());
    }
    Object {
        size: parts.values().map(|part| part.size).sum(),
        etag: format!("{}-{}", checksums::etag(etags.finalize().into()), parts.len()),
        upload: Some(CompletedUpload { id: upload_id.to_owned(), count: parts.len() as u32 }),
        ..Object::default()
    }
}

async fn store_manifests(
    storage: &Storage,
    mut record: Record,
    parts: &Parts,
    mut part_table: Option<PartTable>,
) -> Result<(Vec<Piece>, Vec<NewNeedle>)> {
    let pieces: Vec<Piece> = parts.values().flat_map(|part| &part.data).copied().collect();
    let mut data = Vec::new();
    let mut needles = Vec::new();
    // Leave space for the part table, which at 10,000 parts takes more than half of the first
    // manifest.
    let per_manifest = storage.sizes.manifest_needles;
    let in_first = per_manifest.div_ceil(if part_table.is_some() { 2 } else { 1 });
    let (first, rest) = pieces.split_at(in_first.min(pieces.len()));
    for pieces in first.chunks(per_manifest).chain(rest.chunks(per_manifest)) {
        let mut chunks = Vec::new();
        let mut size = 0;
        for piece in pieces {
            chunks.push(Chunk { fid: piece.fid, offset: size, size: piece.size });
            size += piece.size;
        }
        let list = ChunkList { name: None, mime: None, size, chunks: Some(chunks) };
        let manifest = Manifest { list, part_table: part_table.take() };
        let manifest = serde_json::to_vec(&manifest).map_err(Error::internal)?;
        let needle = store_bytes(storage, &record, manifest.into()).await?;
        data.push(Piece { fid: needle.fid, size });
        needles.push(needle);
        record.offset += size;
    }
    Ok((data, needles))
}

/// Releases, in separate commits, the unlisted parts that would not fit in the final commit.
/// Returns the rest.
async fn release_excess(store: &Store, closed: &Stored<Upload>, unlisted: Parts) -> Result<Parts> {
    let mut rest = Parts::new();
    let mut needles = 0;
    for (number, part) in unlisted {
        if needles >= RELEASED_PER_COMMIT {
            let mut txn = store.begin();
            txn.require(closed);
            release_parts(
                &mut txn.writes,
                keys::upload_id_of(&closed.key),
                &rest,
                store.now().await?,
            )?;
            if !txn.commit().await? {
                return Err(Error::CompletionSuperseded);
            }
            (rest, needles) = (Parts::new(), 0);
        }
        needles += part.data.len();
        rest.insert(number, part);
    }
    Ok(rest)
}

fn release_parts(writes: &mut Writes, upload_id: &str, parts: &Parts, now: Time) -> Result<()> {
    parts.keys().for_each(|number| writes.delete(keys::part(upload_id, *number)));
    let needles = parts.values().flat_map(|part| fids(&part.data)).collect();
    Garbage::of_needles(needles).enqueue(writes, now.trusted_ms)
}
