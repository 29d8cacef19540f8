//! Random client requests, and their execution by the real gateway code.

use std::collections::BTreeMap;

use axum::body::to_bytes;
use dulse_s3_store::{
    data::{
        amendment::{self, SelfCopy},
        checksums,
        completion::{self, Completion, ListedPart},
        ingest::Payload,
        read::read,
        storage::Storage,
        write,
    },
    error::{Error, Result},
    metadata::{
        bucket::{buckets, lifecycle},
        clock::DAY_MS,
        events::kind::Kind,
        keys::ObjectPath,
        object::{
            bulk_delete::{self, Deletion},
            history::{EtagPattern, Preconditions},
            object_lock::{self, Governance},
            objects, uploads,
        },
        rows::{ObjectMetadata, Retention, Tags, Upload, Versioning},
        store::Store,
    },
};
use md5::{Digest, Md5};
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};

use super::{
    model::{Attributes, KEYS, Operation, Request, Response, Rule},
    world::World,
};

pub(super) const BUCKET: &str = "bucket";
const TAGS: [Option<&str>; 4] = [None, None, Some(""), Some("x")];

pub(super) fn random_request(world: &mut World, has_object_lock: bool) -> Request {
    let now_ms = world.now_ms();
    let World { random, model, calls, .. } = world;
    let mut key = usize::from(random.random_ratio(3, 4));
    // Each body is unique, and often longer than one needle.
    let body = format!("<{}{}>", calls.len(), "-".repeat(random.random_range(0..8)));
    let newest = model.contents.versions[key].iter().take(random.random_range(2..5));
    let id = newest.choose(random).map_or("null".to_owned(), |version| version.id.clone());
    let tag = *TAGS.choose(random).unwrap();
    let retention = (has_object_lock && random.random_ratio(1, 3))
        .then(|| (now_ms + random.random_range(1..9) * DAY_MS, random.random()));
    let flag = random.random_ratio(1, 3);
    let operation = match random.random_range(0..100) {
        0..22 => {
            let attributes =
                Attributes { tag: tag.map(str::to_owned), retention, legal_hold: false };
            Operation::Put { body, attributes, if_absent: flag }
        }
        22..24 => Operation::PutWithWrongMd5(body),
        24..38 => Operation::Delete,
        38..52 if model.versioning.is_none() => Operation::Amend(tag.map(str::to_owned)),
        38..58 => Operation::DeleteVersion { id, bypass: flag },
        58..62 => Operation::Tag(id, tag.map(str::to_owned)),
        62..65 if has_object_lock => Operation::LegalHold(id, flag),
        65..69 if has_object_lock => Operation::Retain { id, retention, bypass: flag },
        62..65 => Operation::SetVersioning(!flag),
        65..78 => Operation::Get(flag.then_some(id)),
        78..83 => {
            let rule = Rule {
                prefix: if flag { "tmp/" } else { "" },
                tag,
                kept_versions: random.random_range(0..3),
            };
            Operation::SetRule(random.random_ratio(5, 6).then_some(rule))
        }
        choice => match model.contents.uploads.clone().into_iter().choose(random) {
            None => Operation::CreateUpload,
            Some((upload, open)) => {
                key = open.key;
                let parts: BTreeMap<_, _> =
                    open.parts.into_iter().skip(usize::from(flag)).collect();
                match choice {
                    83 => Operation::Abort(upload),
                    84..93 if !parts.is_empty() => Operation::Complete { upload, parts },
                    _ => Operation::PutPart { upload, number: random.random_range(1..4), body },
                }
            }
        },
    };
    Request { key, operation }
}

/// Chooses the version ids for a bulk deletion. Some may be repeated, or name no version.
pub(super) fn random_version_ids(world: &mut World, key: usize) -> Vec<String> {
    let World { random, model, .. } = world;
    let newest = &model.contents.versions[key];
    let mut ids: Vec<&str> = newest.iter().take(5).map(|version| &*version.id).collect();
    ids.push("null");
    (0..random.random_range(2..6)).map(|_| (*ids.choose(random).unwrap()).to_owned()).collect()
}

/// Executes a bulk deletion of versions, and returns each entry's result.
pub(super) async fn delete_versions(
    store: &Store,
    path: ObjectPath<'_>,
    ids: &[String],
) -> Vec<Result<()>> {
    let deletions: Vec<_> = ids
        .iter()
        .map(|id| Deletion {
            key: path.key,
            version_id: Some(id),
            preconditions: Preconditions::default(),
        })
        .collect();
    let outcomes = bulk_delete::delete_all(store, path.bucket, &deletions, Governance::Enforce);
    outcomes.await.into_iter().map(|outcome| outcome.map(drop)).collect()
}

/// Executes a request with the real gateway code. Returns its definite response, or the failure
/// that left it without one.
pub(super) async fn execute(storage: &Storage, request: Request) -> Result<Response> {
    let path = ObjectPath { bucket: BUCKET, key: KEYS[request.key] };
    let result = match request.operation {
        Operation::Get(id) => get(storage, path, id.as_deref()).await.map(Response::Body),
        operation => change(storage, path, operation).await.map(|()| Response::Done),
    };
    result.or_else(refusal)
}

/// Converts an error into the definite response that it stands for, if any.
pub(super) fn refusal(error: Error) -> Result<Response> {
    match error {
        Error::NoSuchKey { .. }
        | Error::NoSuchVersion
        | Error::DeleteMarker { .. }
        | Error::NoSuchUpload => Ok(Response::NotFound),
        Error::PreconditionFailed(_) | Error::BadDigest { .. } | Error::InvalidPart { .. } => {
            Ok(Response::Rejected)
        }
        Error::Locked => Ok(Response::Locked),
        Error::Corrupt(cause) => panic!("violation: {cause}"),
        error => Err(error),
    }
}

pub(super) async fn get(
    storage: &Storage,
    path: ObjectPath<'_>,
    id: Option<&str>,
) -> Result<String> {
    let object = objects::find(&storage.store, path, id).await?.value;
    let body = read(storage, path, &object, 0..object.size).await?;
    Ok(String::from_utf8(to_bytes(body, usize::MAX).await.map_err(Error::internal)?.into())
        .unwrap())
}

pub(super) async fn change(
    storage: &Storage,
    path: ObjectPath<'_>,
    operation: Operation,
) -> Result<()> {
    let store = &storage.store;
    let mut preconditions = Preconditions::default();
    let payload = |body: String| Payload::new(body.clone().into(), body.len() as u64);
    match operation {
        Operation::Put { body, attributes, if_absent } => {
            preconditions.if_none_match = if_absent.then_some(EtagPattern::Any);
            let tags = tags(attributes.tag);
            let retention = retention_of(attributes.retention);
            let metadata = ObjectMetadata { tags, retention, ..ObjectMetadata::default() };
            write::put_object(storage, path, payload(body), &metadata, &preconditions)
                .await
                .map(drop)
        }
        Operation::PutWithWrongMd5(body) => {
            let payload = Payload { md5: Some("wrong".to_owned()), ..payload(body) };
            write::put_object(storage, path, payload, &ObjectMetadata::default(), &preconditions)
                .await
                .map(drop)
        }
        Operation::Amend(tag) => amend(storage, path, tag).await,
        Operation::Delete => objects::delete(store, path, &preconditions).await.map(drop),
        Operation::DeleteVersion { id, bypass } => {
            objects::delete_version(store, path, &id, &preconditions, governance(bypass))
                .await
                .map(drop)
        }
        Operation::DeleteVersions(ids) => {
            delete_versions(store, path, &ids).await.into_iter().collect()
        }
        Operation::Tag(ref id, _)
        | Operation::LegalHold(ref id, _)
        | Operation::Retain { ref id, .. } => edit(store, path, id, &operation).await,
        Operation::SetVersioning(is_enabled) => {
            let versioning = if is_enabled { Versioning::Enabled } else { Versioning::Suspended };
            buckets::set_versioning(store, BUCKET, versioning).await
        }
        Operation::SetRule(rule) => {
            buckets::configure(store, BUCKET, lifecycle::SETTING, rule.map(rule_xml).as_deref())
                .await
        }
        Operation::CreateUpload => {
            uploads::create(store, path, Upload::default(), None).await.map(drop)
        }
        Operation::PutPart { upload, number, body } => {
            write::put_part(storage, path, &upload, number, payload(body)).await.map(drop)
        }
        Operation::Complete { upload, parts } => {
            let parts = parts.into_iter().map(listed).collect();
            let expected = Default::default();
            let request = Completion {
                path,
                upload_id: &upload,
                parts,
                preconditions,
                expected,
                customer_key: None,
            };
            completion::complete(storage, &request).await.map(drop)
        }
        Operation::Abort(upload) => uploads::abort(store, path, &upload).await,
        Operation::Get(_) => unreachable!("a read is no change"),
    }
}

/// Replaces an object's tags by an amendment. Fails where a gateway would fall back to copying the
/// bytes, which is an ordinary upload.
async fn amend(storage: &Storage, path: ObjectPath<'_>, tag: Option<String>) -> Result<()> {
    let source = objects::find(&storage.store, path, None).await?.value;
    let metadata = ObjectMetadata { tags: tags(tag), ..ObjectMetadata::default() };
    let copy = SelfCopy {
        path,
        source: &source,
        metadata: &metadata,
        preconditions: Preconditions::default(),
        sse: None,
        on_version: Box::new(|_, _| Ok(())),
    };
    amendment::amend(storage, copy).await?.map(drop).ok_or(Error::Contention)
}

async fn edit(store: &Store, path: ObjectPath<'_>, id: &str, operation: &Operation) -> Result<()> {
    let now = store.now().await?;
    let change = |metadata: &mut ObjectMetadata| {
        match operation.clone() {
            Operation::Tag(_, tag) => metadata.tags = tags(tag),
            Operation::LegalHold(_, is_on) => metadata.has_legal_hold = is_on,
            Operation::Retain { retention, bypass, .. } => object_lock::set_retention(
                metadata,
                retention_of(retention),
                governance(bypass),
                now,
            )?,
            _ => unreachable!("it edits no metadata"),
        }
        Ok(())
    };
    let kind = match operation {
        Operation::Tag(..) => Kind::PutTags,
        Operation::LegalHold(..) => Kind::LegalHold,
        _ => Kind::Retention,
    };
    objects::edit(store, path, Some(id), kind, change).await.map(drop)
}

fn listed((number, body): (u32, String)) -> ListedPart {
    ListedPart {
        number,
        etag: Some(checksums::etag(Md5::digest(body).into())),
        ..ListedPart::default()
    }
}

fn tags(value: Option<String>) -> Tags {
    value.map(|value| ("temp".to_owned(), value)).into_iter().collect()
}

fn retention_of(retention: Option<(u64, bool)>) -> Option<Retention> {
    retention.map(|(until_ms, is_compliance)| Retention { until_ms, is_compliance })
}

fn governance(bypass: bool) -> Governance {
    if bypass { Governance::Bypass } else { Governance::Enforce }
}

fn rule_xml(Rule { prefix, tag, kept_versions }: Rule) -> String {
    let tag = match tag {
        None => String::new(),
        Some("") => "<Tag><Key>temp</Key></Tag>".to_owned(),
        Some(value) => format!("<Tag><Key>temp</Key><Value>{value}</Value></Tag>"),
    };
    format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
         <Filter><And><Prefix>{prefix}</Prefix>{tag}</And></Filter>\
         <Expiration><Days>1</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
         <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
         <NewerNoncurrentVersions>{kept_versions}</NewerNoncurrentVersions></NoncurrentVersionExpiration>\
         <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
         </AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>"
    )
}
