//! The storage layer with a key file, whose rows and needles a test can inspect and alter.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use dulse_catalog::MemoryCatalog;
use dulse_s3_store::{
    data::{
        amendment::{self, SelfCopy},
        completion::{self, Completion, ExpectedObject, ListedPart},
        encryption::{read::read_plaintext, segments::SEGMENT_BYTES},
        ingest::Payload,
        needles::{FidRequest, Needle, NeedleStore},
        record::Record,
        storage::{Sizes, Storage},
        write,
    },
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        encryption::{
            digests,
            envelope::{self, Sse},
            secret::Secret,
        },
        keys::{self, ObjectPath},
        object::{history::Preconditions, objects, uploads},
        rows::{Bucket, Object, ObjectMetadata, Part, Upload},
        store::Store,
    },
};
use dulse_shared::{clock::Clock, id::Fid, wire::ChunkList};
use futures_util::{TryStreamExt, stream};
use parking_lot::Mutex;
use rand::{SeedableRng, rngs::StdRng};

use crate::{
    rebuild::{OnConflict, RebuildReport, RebuildRun},
    workers::{
        quarantine::{self, InProgress},
        references::Suspects,
    },
};

pub(super) const SEGMENT: usize = SEGMENT_BYTES as usize;
pub(super) const CUSTOMER_KEY: Secret = Secret([3; 32]);
/// Frames of this size straddle segments.
const FRAME_BYTES: usize = 50_001;

pub(super) fn modes() -> [Sse; 3] {
    [Sse::S3, Sse::Kms("named".to_owned()), Sse::Customer(CUSTOMER_KEY)]
}

pub(super) fn path(key: &str) -> ObjectPath<'_> {
    ObjectPath { bucket: "bucket", key }
}

/// No two segments of it are equal.
pub(super) fn plaintext(len: usize) -> Vec<u8> {
    (0..len).map(|index| (index % 251) as u8).collect()
}

fn in_frames(bytes: &[u8]) -> Body {
    let frames: Vec<Result<_>> =
        bytes.chunks(FRAME_BYTES).map(|frame| Ok(Bytes::copy_from_slice(frame))).collect();
    Body::from_stream(stream::iter(frames))
}

pub(super) fn payload(bytes: &[u8], sse: Option<&Sse>) -> Payload {
    Payload { sse: sse.cloned(), ..Payload::new(in_frames(bytes), bytes.len() as u64) }
}

#[derive(Default)]
pub(super) struct Needles {
    pub(super) stored: Mutex<HashMap<Fid, (Record, Vec<u8>)>>,
    volumes: AtomicU32,
}

#[async_trait]
impl NeedleStore for Needles {
    async fn assign(&self, _: FidRequest) -> Result<(Fid, u64)> {
        let volume = self.volumes.fetch_add(1, Ordering::Relaxed) + 1;
        Ok((format!("{volume},0100000000").parse().unwrap(), 1_000))
    }

    async fn put(&self, fid: Fid, record: &Record, body: Body, size: u64) -> Result<()> {
        let bytes = to_bytes(body, usize::MAX).await;
        let bytes = bytes.map_err(|error| Error::IncompleteBody(error.to_string()))?;
        assert_eq!(bytes.len() as u64, size);
        self.stored.lock().insert(fid, (record.clone(), bytes.into()));
        Ok(())
    }

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>> {
        let found = self.stored.lock().get(&fid).cloned();
        Ok(found.map(|(record, bytes)| Needle { fid, size: bytes.len() as u64, record }))
    }

    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)> {
        let stored = self.stored.lock();
        let (record, mut bytes) = stored[&fid].clone();
        if record.is_manifest() {
            let chunks = serde_json::from_slice::<ChunkList>(&bytes).unwrap().chunks.unwrap();
            bytes = chunks.iter().map(|it| &stored[&it.fid].1[..]).collect::<Vec<_>>().concat();
        }
        let Range { start, end } = range.unwrap_or(0..u64::MAX);
        let [start, end] = [start, end].map(|offset| bytes.len().min(offset as usize));
        Ok((record, in_frames(&bytes[start..end])))
    }

    async fn manifest_json(&self, fid: Fid) -> Result<Bytes> {
        Ok(self.stored.lock()[&fid].1.clone().into())
    }

    async fn delete(&self, fid: Fid) -> Result<()> {
        self.stored.lock().remove(&fid);
        Ok(())
    }
}

pub(super) struct MemoryStorage {
    pub(super) catalog: Arc<MemoryCatalog>,
    pub(super) needles: Arc<Needles>,
    pub(super) storage: Arc<Storage>,
}

impl MemoryStorage {
    /// With a bucket, and the master keys `default` and `named`.
    pub(super) async fn new() -> Self {
        let sizes = Sizes {
            piece_bytes: 5 * SEGMENT_BYTES,
            min_part_bytes: 1,
            manifest_needles: 4,
            ..Sizes::STANDARD
        };
        Self::with_sizes(sizes).await
    }

    pub(super) async fn with_sizes(sizes: Sizes) -> Self {
        let cluster = Self::gateway(Arc::default(), Arc::default(), Clock::default(), sizes);
        cluster.use_keys(&[("default", 1), ("named", 2)]);
        buckets::create(cluster.store(), "bucket", &Bucket::default()).await.unwrap();
        cluster
    }

    pub(super) fn gateway(
        catalog: Arc<MemoryCatalog>,
        needles: Arc<Needles>,
        clock: Clock,
        sizes: Sizes,
    ) -> Self {
        let grace = Duration::from_secs(900);
        let random = StdRng::from_seed(rand::random());
        let store = Store::new(catalog.clone(), clock, String::new(), grace, random);
        let storage = Arc::new(Storage::new(store, needles.clone(), "gateway".to_owned(), sizes));
        Self { catalog, needles, storage }
    }

    /// Another cluster with the same needles, an empty catalog and no keys.
    pub(super) fn without_catalog(&self) -> Self {
        Self::gateway(Arc::default(), self.needles.clone(), Clock::default(), self.storage.sizes)
    }

    pub(super) fn store(&self) -> &Store {
        &self.storage.store
    }

    pub(super) fn use_keys(&self, keys: &[(&str, u8)]) {
        self.store().keyring.use_keys(keys);
    }

    pub(super) async fn put(&self, key: &str, payload: Payload) -> Result<Object> {
        let metadata = ObjectMetadata::default();
        let conditions = Preconditions::default();
        write::put_object(&self.storage, path(key), payload, &metadata, &conditions).await
    }

    /// Gives an object that is encrypted with `from` the metadata `mtime: 1`, if that needs no copy.
    pub(super) async fn amend(&self, key: &str, from: &Sse, to: Option<&Sse>) -> Option<Object> {
        let source = self.read(key, from, None).await.unwrap().0;
        let user_defined = [("mtime".to_owned(), "1".to_owned())].into();
        let metadata = ObjectMetadata { user_defined, ..ObjectMetadata::default() };
        let copy = SelfCopy {
            path: path(key),
            source: &source,
            metadata: &metadata,
            preconditions: Preconditions::default(),
            sse: to,
            on_version: Box::new(|_, _| Ok(())),
        };
        amendment::amend(&self.storage, copy).await.unwrap()
    }

    pub(super) async fn begin(&self, key: &str, sse: Option<&Sse>) -> String {
        uploads::create(self.store(), path(key), Upload::default(), sse).await.unwrap().0
    }

    pub(super) async fn put_part(&self, key: &str, id: &str, number: u32, body: Payload) -> Part {
        write::put_part(&self.storage, path(key), id, number, body).await.unwrap()
    }

    pub(super) async fn complete(
        &self,
        key: &str,
        upload_id: &str,
        parts: Vec<ListedPart>,
        customer_key: Option<Secret>,
    ) -> Result<Object> {
        let path = path(key);
        let preconditions = Preconditions::default();
        let expected = ExpectedObject::default();
        let request = Completion { path, upload_id, parts, preconditions, expected, customer_key };
        completion::complete(&self.storage, &request).await
    }

    /// The parts have odd numbers, and the completion has no customer's key.
    pub(super) async fn put_parts(&self, key: &str, bodies: &[&[u8]], sse: &Sse) -> Object {
        let id = self.begin(key, Some(sse)).await;
        let mut listed = Vec::new();
        for (number, body) in (1..).step_by(2).zip(bodies) {
            let etag = Some(self.put_part(key, &id, number, payload(body, Some(sse))).await.etag);
            listed.push(ListedPart { number, etag, ..ListedPart::default() });
        }
        self.complete(key, &id, listed, None).await.unwrap()
    }

    pub(super) async fn row(&self, key: &str) -> Object {
        objects::find(self.store(), path(key), None).await.unwrap().value
    }

    pub(super) async fn set_row(&self, key: &str, object: &Object) {
        let mut txn = self.store().begin();
        txn.writes.put(keys::object(path(key)), object).unwrap();
        assert!(txn.commit().await.unwrap());
    }

    /// The object as clients see it, and a range of it.
    pub(super) async fn read(
        &self,
        key: &str,
        sse: &Sse,
        range: Option<Range<u64>>,
    ) -> Result<(Object, Vec<u8>)> {
        let mut object = self.row(key).await;
        let keyring = &self.store().keyring;
        let envelope = object.encryption.as_deref();
        let data_key = envelope::unlock(keyring, path(key), envelope, sse.customer_key())?;
        digests::reveal_object(&mut object, data_key.as_ref())?;
        let range = range.unwrap_or(0..object.size);
        let body = read_plaintext(&self.storage, path(key), &object, data_key.as_ref(), range);
        let frames: Result<Vec<Bytes>, _> = body.await?.into_data_stream().try_collect().await;
        Ok((object, frames.map_err(|error| Error::Corrupt(error.to_string()))?.concat()))
    }

    pub(super) async fn get(&self, key: &str, sse: &Sse) -> Result<Vec<u8>> {
        Ok(self.read(key, sse, None).await?.1)
    }

    pub(super) async fn rebuild(&self) -> RebuildReport {
        let needle = |(fid, (record, bytes)): (&Fid, &(Record, Vec<u8>))| Needle {
            fid: *fid,
            size: bytes.len() as u64,
            record: record.clone(),
        };
        let all = self.needles.stored.lock().iter().map(needle).collect();
        let run = RebuildRun::begin(self.store(), OnConflict::Keep).await.unwrap();
        let mut suspects = Suspects::default();
        quarantine::add_suspects(&self.storage, &mut suspects, all, InProgress::Fence)
            .await
            .unwrap();
        while let Some(orphans) = suspects.next_page(&self.storage).await.unwrap() {
            quarantine::add(self.store(), orphans).await.unwrap();
        }
        run.finish(&self.storage).await.unwrap()
    }
}
