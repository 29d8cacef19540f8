//! The catalog and the needle store as gateways reach them: over a network that loses and delays messages.
//!
//! Every request and every response yields to the scheduler. Needle writes and deletes are also duplicated;
//! commits are not, as the catalog's contract says.

use std::{collections::HashSet, ops::Range, sync::Arc, task::Poll};

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, Scan,
};
use dulse_s3_store::{
    data::{
        needles::{FidRequest, Needle, NeedleStore},
        record::Record,
    },
    error::Result,
    flaw::Flaw,
    metadata::keys::Table,
};
use dulse_shared::{id::Fid, wire::Code};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use rand::RngExt;

use super::{
    invariants,
    world::{Delayed, World},
};

const BATCH_FIDS: u64 = 4;

pub(super) struct Network(pub(super) Mutex<World>);

pub(super) async fn yield_now() {
    let mut has_yielded = false;
    let poll = |context: &mut std::task::Context<'_>| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }
    };
    std::future::poll_fn(poll).await;
}

fn unreachable() -> Problem {
    Problem::new(Code::NoLeader, "simulated failure")
}

/// The first fid of a batch. Each batch has its own volume, so the volume id identifies the batch's
/// row.
fn first_of_batch(volume: impl std::fmt::Display) -> Fid {
    format!("{volume},0100000000").parse().unwrap()
}

impl Network {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(World::new(seed))))
    }

    async fn call<T>(
        &self,
        serve: impl FnOnce(&mut World) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        yield_now().await;
        let response = {
            let mut world = self.0.lock();
            if world.fails() && world.random.random_ratio(1, 4) {
                Err(unreachable())
            } else {
                serve(&mut world)
            }
        };
        yield_now().await;
        response
    }

    /// All needles, as a scan of the volumes lists them.
    pub(super) fn list_needles(&self) -> Vec<Needle> {
        let world = self.0.lock();
        let mut all: Vec<Needle> =
            world.needles.keys().filter_map(|fid| describe(&world, *fid)).collect();
        all.sort_by_key(|needle| (needle.fid.volume, needle.fid.key));
        all
    }
}

fn describe(world: &World, fid: Fid) -> Option<Needle> {
    let (record, bytes) = world.needles.get(&fid)?;
    Some(Needle { fid, size: bytes.len() as u64, record: record.clone() })
}

/// Alters a commit as a gateway with the active injected flaw would have.
fn with_flaws(mut commit: Commit) -> Commit {
    let Commit { expect, rows, .. } = &mut commit;
    if Flaw::NoBatchFence.is_active() && rows.iter().any(|(key, _)| Table::Objects.contains(key)) {
        expect.retain(|(key, _)| !Table::OpenBatches.contains(key));
    }
    let writes = |table: Table| rows.iter().any(|(key, _)| table.contains(key));
    if Flaw::UnfencedRecount.is_active() && writes(Table::Usage) && writes(Table::Buckets) {
        expect.clear();
    }
    if Flaw::IncompleteConditions.is_active() {
        expect.retain(|(key, _)| {
            !Table::Versions.contains(key) || rows.iter().any(|row| row.0 == *key)
        });
    }
    commit
}

impl Catalog for Network {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.call(|world| world.catalog.get(keys).now_or_never().unwrap()).boxed()
    }

    /// Scans with a short random page size, so that rows can change in the middle of a walk.
    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(self.call(|world| {
            let scan =
                Scan { limit: scan.limit.min(world.random.random_range(1..12)), ..scan.clone() };
            let page = world.catalog.scan(&scan).now_or_never().unwrap()?;
            if Table::Garbage.contains(&scan.from) {
                world.garbage_rows_read += page.items.len() as u64;
            }
            Ok(Page { now_ms: world.now_ms(), ..page })
        }))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(self.call(|world| {
            let actor = world.actor;
            let commit = with_flaws(commit.clone());
            if !world.fails() {
                return Ok(world.commit(actor, &commit));
            }
            world.count("unknown outcomes");
            let has_arrived = world.random.random_bool(0.5);
            if has_arrived {
                let _lost_reply = world.commit(actor, &commit);
            }
            // The flaw resends only commits that store an object. Resending the others too would
            // end most runs with a milder violation.
            let stores_object = commit
                .rows
                .iter()
                .any(|(key, value)| Table::Objects.contains(key) && value.is_some());
            if !has_arrived || (stores_object && Flaw::ResendUnknownCommits.is_active()) {
                world.delayed.push(Delayed::Commit(actor, commit));
            }
            Ok(CommitOutcome::Unknown(unreachable()))
        }))
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.call(|world| world.catalog.export().now_or_never().unwrap()).boxed()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.call(|_| Ok(FeatureLevel::HIGHEST)).boxed()
    }
}

#[async_trait]
impl NeedleStore for Network {
    async fn assign(&self, _: FidRequest) -> Result<(Fid, u64)> {
        let assign = |world: &mut World| {
            world.assigned += 1;
            Ok((first_of_batch(world.assigned), BATCH_FIDS))
        };
        Ok(self.call(assign).await?)
    }

    async fn put(&self, fid: Fid, record: &Record, body: Body, _: u64) -> Result<()> {
        let bytes = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        let put = |world: &mut World| {
            let is_lost = world.fails();
            if !is_lost || world.random.random_bool(0.5) {
                let batch = [Table::OpenBatches.key(first_of_batch(fid.volume))];
                if world.catalog.get(&batch).now_or_never().unwrap()? == [None] {
                    world.stragglers.insert(fid);
                }
                world.needles.insert(fid, (record.clone(), bytes.clone()));
            }
            if is_lost {
                world.delayed.push(Delayed::Put(fid, Box::new(record.clone()), bytes));
                return Err(unreachable());
            }
            Ok(())
        };
        Ok(self.call(put).await?)
    }

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>> {
        Ok(self.call(|world| Ok(describe(world, fid))).await?)
    }

    async fn read(&self, fid: Fid, range: Option<Range<u64>>) -> Result<(Record, Body)> {
        assert_eq!(range, None, "the simulation reads whole objects");
        let read = |world: &mut World| {
            let bytes = invariants::bytes(&world.needles, &[fid], &mut HashSet::new())
                .ok_or_else(unreachable)?;
            Ok((world.needles[&fid].0.clone(), bytes.into()))
        };
        Ok(self.call(read).await?)
    }

    async fn manifest_json(&self, fid: Fid) -> Result<Bytes> {
        let read = |world: &mut World| world.needles.get(&fid).cloned().ok_or_else(unreachable);
        Ok(self.call(read).await?.1.into())
    }

    async fn delete(&self, fid: Fid) -> Result<()> {
        let delete = |world: &mut World| {
            if world.undeletable.contains(&fid) || world.fails() {
                world.delayed.push(Delayed::Delete(fid));
                return Err(unreachable());
            }
            world.delete_needle(fid);
            Ok(())
        };
        Ok(self.call(delete).await?)
    }
}
