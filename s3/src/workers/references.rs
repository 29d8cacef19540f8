//! Decides whether needles are unreferenced, while requests and the collector go on.
//!
//! A needle moves one way: referenced, queued as garbage, deleted. The checks follow that order, so one that
//! moves meanwhile is still seen. The answer is final only for a needle whose batch is no longer open.

use std::collections::HashSet;

use dulse_shared::id::Fid;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        codec, garbage,
        keys::{self, ObjectPath},
        objects,
        rows::{Part, Piece},
    },
};

pub(crate) const CONCURRENT_LOOKUPS: usize = 32;

/// Those of `needles` that still exist and that no row names.
pub(crate) async fn unreferenced(storage: &Storage, needles: Vec<Needle>) -> Result<Vec<Needle>> {
    let without_row = async |needle: Needle| {
        Ok::<_, Error>((!is_referenced(storage, &needle).await?).then_some(needle))
    };
    let mut suspects = filter_map(needles, without_row).await?;
    if suspects.is_empty() {
        return Ok(suspects);
    }
    let mut fids: HashSet<Fid> = suspects.iter().map(|needle| needle.fid).collect();
    garbage::remove_queued(&storage.store, &mut fids).await?;
    suspects.retain(|needle| fids.contains(&needle.fid));
    let existing = async |needle: Needle| match storage.needles.describe(needle.fid).await {
        // It is there, although it cannot be read.
        Err(error) if error.is_corruption() => Ok(Some(needle)),
        found => Ok(found?.map(|_| needle)),
    };
    filter_map(suspects, existing).await
}

/// Maps items concurrently and in order, and keeps the results that are `Some`.
pub(crate) async fn filter_map<T, U, F>(items: Vec<T>, map: impl FnMut(T) -> F) -> Result<Vec<U>>
where
    F: Future<Output = Result<Option<U>>>,
{
    let mut results = stream::iter(items).map(map).buffered(CONCURRENT_LOOKUPS);
    let mut kept = Vec::new();
    while let Some(result) = results.try_next().await? {
        kept.extend(result);
    }
    Ok(kept)
}

async fn is_referenced(storage: &Storage, Needle { fid, record, .. }: &Needle) -> Result<bool> {
    let store = &storage.store;
    let is_in = |data: &[Piece]| data.iter().any(|piece| piece.fid == *fid);
    if let Some((upload_id, number)) = &record.part {
        let part = codec::get::<Part>(store.catalog(), keys::part(upload_id, *number)).await?;
        return Ok(part.is_some_and(|part| is_in(&part.value.data))
            || is_in_manifest(storage, record.path(), upload_id, *fid).await?);
    }
    let found =
        objects::search(store, record.path(), record.object.stamp, &|object| is_in(&object.data))
            .await?;
    Ok(found.is_some())
}

/// An object is read through its manifests, so it needs a part's needles even if that part's row was lost.
async fn is_in_manifest(
    storage: &Storage,
    path: ObjectPath<'_>,
    upload_id: &str,
    fid: Fid,
) -> Result<bool> {
    let owner =
        objects::search(&storage.store, path, 0, &|object| object.is_from_upload(upload_id))
            .await?;
    for piece in owner.map(|owner| owner.value.data).unwrap_or_default() {
        let manifest = storage.needles.manifest(piece.fid).await?;
        if manifest.chunks.iter().flatten().any(|chunk| chunk.fid == fid) {
            return Ok(true);
        }
    }
    Ok(false)
}
