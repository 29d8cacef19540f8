//! Rebuilds the part rows of a multipart object.
//!
//! The rows do not fit in one commit, so they are restored under an upload row that is closed for
//! the rebuild, as in a completion. An interrupted rebuild resumes from that row.

use std::collections::{BTreeMap, HashMap};

use dulse_s3_store::{
    data::{encryption::segments, storage::Storage},
    error::{Error, Result},
    metadata::{
        codec::{self, Stored},
        encryption::envelope::Envelope,
        gc::garbage,
        keys::{self, ObjectPath},
        object::{
            objects,
            uploads::{self, CLOSED_BY_REBUILD, Parts},
        },
        rows::{Object, Part, Piece, Upload, fids},
        store::Store,
        transaction::Transaction,
    },
};
use dulse_shared::id::Fid;

use crate::workers::quarantine::{self, Quarantined};

pub(super) struct MultipartPlan<'a> {
    path: ObjectPath<'a>,
    upload_id: &'a str,
    encryption: Option<Box<Envelope>>,
    upload: Option<Stored<Upload>>,
    existing: Parts,
    /// The transaction that closes the upload. It depends on the key's history, so that no upload
    /// claims the parts of an object that was restored in the meantime.
    closing: Transaction<'a>,
    /// The parts that the manifests list, each with the quarantine rows that it still has to claim.
    wanted: BTreeMap<u32, (Part, Vec<&'a Quarantined>)>,
}

/// Why the parts that a manifest lists cannot be restored.
pub(super) enum PartsObstacle {
    /// The catalog already has a version from another completion of the same upload.
    Owned,
    /// A part is garbage, or is neither in quarantine nor in a part row.
    Missing,
}

impl<'a> MultipartPlan<'a> {
    pub(super) async fn new(
        storage: &'a Storage,
        path: ObjectPath<'a>,
        upload_id: &'a str,
        encryption: Option<Box<Envelope>>,
        chunks: &[Piece],
        quarantined: &'a [Quarantined],
    ) -> Result<Result<Self, PartsObstacle>> {
        let store = &storage.store;
        let mut closing = store.begin();
        objects::read_history(&mut closing, path, objects::Purpose::Put).await?;
        // Read in the order in which parts change hands: upload, object, garbage.
        let upload = codec::get(store.catalog(), keys::upload(path, upload_id)).await?;
        let is_owner = |object: &Object| object.is_from_upload(upload_id);
        if objects::search(store, path, 0, &is_owner).await?.is_some() {
            return Ok(Err(PartsObstacle::Owned));
        }
        if garbage::has_upload(store, upload_id).await? {
            return Ok(Err(PartsObstacle::Missing));
        }
        let existing = uploads::parts(store, upload_id).await?;
        let mut sources: HashMap<Fid, (u32, Option<&Quarantined>)> = HashMap::new();
        for row in quarantined {
            if let Some((_, number)) =
                row.value.record.part.as_ref().filter(|(id, _)| id == upload_id)
            {
                sources.insert(row.value.fid, (*number, Some(row)));
            }
        }
        for (number, part) in &existing {
            sources.extend(part.data.iter().map(|piece| (piece.fid, (*number, None))));
        }
        let mut wanted: BTreeMap<u32, (Part, Vec<&Quarantined>)> = BTreeMap::new();
        for chunk in chunks {
            let Some((number, row)) = sources.get(&chunk.fid) else {
                return Ok(Err(PartsObstacle::Missing));
            };
            let (part, rows) = wanted.entry(*number).or_default();
            part.size += if encryption.is_some() {
                segments::plaintext_size(chunk.size)
            } else {
                chunk.size
            };
            part.data.push(*chunk);
            rows.extend(row);
        }
        Ok(Ok(Self { path, upload_id, encryption, upload, existing, closing, wanted }))
    }

    /// Whether the catalog has the upload as a client's own, so that the client may still be using
    /// it.
    pub(super) fn is_still_open(&self) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.value.closed_by != CLOSED_BY_REBUILD)
    }

    /// Restores the part rows, and returns the closed upload's row, which the object's commit must
    /// claim. The needles of parts that the manifests do not list go into quarantine.
    pub(super) async fn restore_parts(mut self, storage: &Storage) -> Result<Stored<Upload>> {
        let store = &storage.store;
        let closed = self.close(store).await?;
        for (number, part) in &self.existing {
            if !self.wanted.contains_key(number) {
                let mut txn = store.begin();
                txn.require(&closed);
                txn.writes.delete(keys::part(self.upload_id, *number));
                commit_once(&mut txn).await?;
                quarantine::add_detached(storage, fids(&part.data)).await?;
            }
        }
        for (number, (part, rows)) in &self.wanted {
            if !rows.is_empty() {
                let mut txn = store.begin();
                txn.require(&closed);
                rows.iter().for_each(|row| txn.claim(row));
                txn.writes.put(keys::part(self.upload_id, *number), part)?;
                commit_once(&mut txn).await?;
            }
        }
        Ok(closed)
    }

    async fn close(&mut self, store: &Store) -> Result<Stored<Upload>> {
        let txn = &mut self.closing;
        let key = keys::upload(self.path, self.upload_id);
        let upload = match &self.upload {
            Some(upload) => {
                txn.require(upload);
                upload.value.clone()
            }
            None => {
                txn.require_absent(key.clone());
                let initiated_ms = store.now().await?.latest_ms();
                let encryption = self.encryption.clone();
                Upload { initiated_ms, encryption, ..Upload::default() }
            }
        };
        txn.writes.put(key, &Upload { closed_by: CLOSED_BY_REBUILD, ..upload })?;
        commit_once(txn).await?;
        let closed = uploads::find(store, self.path, self.upload_id).await?;
        let is_as_planned = closed.value.closed_by == CLOSED_BY_REBUILD
            && uploads::parts(store, self.upload_id).await? == self.existing;
        if is_as_planned { Ok(closed) } else { Err(Error::Contention) }
    }
}

pub(super) async fn commit_once(txn: &mut Transaction<'_>) -> Result<()> {
    if txn.commit().await? { Ok(()) } else { Err(Error::Contention) }
}
