//! When batches of fids end.

use std::{
    collections::HashMap,
    ops::Range,
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
};

use async_trait::async_trait;
use axum::body::Body;
use bytes::Bytes;
use dulse_catalog::MemoryCatalog;
use dulse_shared::{clock::Clock, id::Fid};
use rand::{SeedableRng, rngs::StdRng};

use super::{pool::MIN_LARGE_BATCH_BYTES, *};
use crate::{
    data::{
        needles::{FidRequest, Needle},
        record::Record,
    },
    metadata::keys::Table,
};

const NEEDLE_BYTES: u64 = 8 << 20;

/// Assigns each batch in a new volume, and stores nothing.
#[derive(Default)]
struct Masters {
    volumes: AtomicU32,
    are_down: AtomicBool,
}

#[async_trait]
impl NeedleStore for Masters {
    async fn assign(&self, request: FidRequest) -> Result<(Fid, u64)> {
        if self.are_down.load(Ordering::Relaxed) {
            return Err(Problem::new(Code::NoLeader, "no master leads").into());
        }
        let volume = self.volumes.fetch_add(1, Ordering::Relaxed) + 1;
        Ok((format!("{volume},0100000000").parse().unwrap(), request.count))
    }

    async fn put(&self, _: Fid, _: &Record, _: Body, _: u64) -> Result<()> {
        unreachable!()
    }

    async fn describe(&self, _: Fid) -> Result<Option<Needle>> {
        unreachable!()
    }

    async fn read(&self, _: Fid, _: Option<Range<u64>>) -> Result<(Record, Body)> {
        unreachable!()
    }

    async fn manifest_json(&self, _: Fid) -> Result<Bytes> {
        unreachable!()
    }

    async fn delete(&self, _: Fid) -> Result<()> {
        unreachable!()
    }
}

#[tokio::test]
async fn large_batches_end_by_their_bytes_but_outlast_an_outage_of_the_masters() {
    let catalog = Arc::new(MemoryCatalog::default());
    let random = StdRng::seed_from_u64(1);
    let store = Store::new(catalog, Clock::default(), String::new(), Duration::ZERO, random);
    let fids = FidAllocator::new("gateway".to_owned(), 1);
    let masters = Masters::default();
    let take = async || fids.take(&store, &masters, SizeClass::Large, NEEDLE_BYTES).await;
    let mut bytes = HashMap::new();
    for _ in 0..40 {
        *bytes.entry(take().await.unwrap().fid.volume).or_insert(0) += NEEDLE_BYTES;
    }
    assert_eq!(bytes.into_values().max(), Some(MIN_LARGE_BATCH_BYTES));
    masters.are_down.store(true, Ordering::Relaxed);
    for _ in 0..40 {
        take().await.unwrap();
    }
}

#[tokio::test]
async fn an_upload_outlasts_a_migration_of_its_batch_but_not_a_seal() {
    let catalog = Arc::new(MemoryCatalog::default());
    let random = StdRng::seed_from_u64(1);
    let store = Store::new(catalog, Clock::default(), String::new(), Duration::ZERO, random);
    let fids = FidAllocator::new("gateway".to_owned(), 1);
    let masters = Masters::default();
    let mut needles = [fids.take(&store, &masters, SizeClass::Small, 1).await.unwrap()];
    let open = needles[0].batch.clone();
    let mut migration = store.begin();
    migration.writes.put(open.fence.key.clone(), &open.fence.batch).unwrap();
    migration.commit().await.unwrap();
    for is_committed in [false, true] {
        assert_eq!(fids.commit(&store, &mut store.begin(), &mut needles).await, Ok(is_committed));
    }
    batches::seal(&store, &open.fence.batch).await.unwrap();
    assert_eq!(
        fids.commit(&store, &mut store.begin(), &mut needles).await,
        Err(Error::BatchSealed)
    );
}

#[tokio::test]
async fn the_commit_that_opens_a_batch_closes_those_with_nothing_left_to_do() {
    let catalog = Arc::new(MemoryCatalog::default());
    let random = StdRng::seed_from_u64(1);
    let clock = Clock::manual(1_800_000_000_000_000_000);
    let store = Store::new(catalog.clone(), clock, String::new(), Duration::ZERO, random);
    let fids = FidAllocator::new("gateway".to_owned(), 1);
    let masters = Masters::default();
    let take = async || fids.take(&store, &masters, SizeClass::Large, NEEDLE_BYTES).await.unwrap();
    let is_open = |fid: Fid| {
        let rows = catalog.snapshot();
        rows.keys().any(|key| key.starts_with(&Table::OpenBatches.key(format!("{},", fid.volume))))
    };
    let in_use = take().await;
    let rejected = take().await.fid;
    let mut unknown = take().await;
    unknown.stage = NeedleState::Committing;
    let unknown_fid = unknown.fid;
    drop(unknown);
    for _ in 0..100 {
        take().await.stage = NeedleState::Referenced;
    }
    assert!(is_open(in_use.fid) && is_open(rejected) && is_open(unknown_fid));
    // Each commit has a revision of its own, so there was one commit for each opening.
    let openings = u64::from(masters.volumes.load(Ordering::Relaxed));
    let rows = catalog.snapshot();
    assert_eq!(rows.values().map(|row| row.revision).max(), Some(openings));
    assert!(openings >= 50 && rows.len() <= 9, "{} of {openings} batches are open", rows.len());

    // A spent batch that has been sealed meanwhile does not prevent an opening.
    fids.pool.lock().retire(|_| true);
    let spent = fids.pool.lock().retired.last().unwrap().fence.batch.clone();
    batches::seal(&store, &spent).await.unwrap();
    let newest = take().await.fid;
    assert!(is_open(newest) && u64::from(newest.volume.as_u32()) > openings);
}
