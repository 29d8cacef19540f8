//! The stores as a gateway reaches them, over a network that loses and delays messages.
//!
//! [`Selected`] wires the real anchors together as a gateway and its leader do. Each gateway acts
//! as its own leader, so exchanges with the volume servers overlap like those of a deposed leader
//! and its successor.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, Scan,
    lineage::{
        LINK_KEY, Link, LinkEnd, SharedRounds, VolumeServers, Witnesses, commit_anchored_lazily,
    },
};
use dulse_s3_store::{
    data::{
        needles::{FidRequest, Needle, NeedleStore},
        record::Record,
    },
    error::Result,
    flaw::Flaw,
};
use dulse_shared::{
    id::{Fid, ServerId},
    wire::{Code, Lineage, LineageOffer, LineageReply, OUTDATED_KEY},
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use rand::RngExt;

use super::stores::{Delayed, Site, World};
use crate::simulation::backends::yield_now;

const BATCH_FIDS: u64 = 8;

pub(super) type Shared = Arc<Mutex<World>>;

fn unreachable() -> Problem {
    Problem::new(Code::NoLeader, "simulated failure")
}

async fn call<T>(
    world: &Shared,
    serve: impl FnOnce(&mut World) -> Result<T, Problem>,
) -> Result<T, Problem> {
    yield_now().await;
    let mut world = world.lock();
    if world.fails() && world.random.random_ratio(1, 4) {
        Err(unreachable())
    } else {
        serve(&mut world)
    }
}

/// A catalog behind the simulated network: either the masters' or a database's.
struct Remote {
    world: Shared,
    rows: usize,
    is_database: bool,
}

impl Remote {
    /// Alters a row as a build with the active injected flaw would have stored it.
    fn with_flaws(&self, key: &str, row: Row) -> Option<Row> {
        let is_one_way =
            Flaw::DatabaseAdmitsClones.is_active() || Flaw::OnlyCatalogsRollBack.is_active();
        if is_one_way && self.is_database && key == LINK_KEY {
            let mut records: serde_json::Value = serde_json::from_str(&row.value).unwrap();
            records["other"] = Lineage::default().to_string().into();
            return Some(Row { value: records.to_string().into(), ..row });
        }
        (!Flaw::OnlyCatalogsRollBack.is_active() || !key.starts_with("#witness/")).then_some(row)
    }
}

impl Catalog for Remote {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(call(&self.world, |world| {
            let rows = world.rows[self.rows].catalog.get(keys).now_or_never().unwrap()?;
            Ok(keys.iter().zip(rows).map(|(key, row)| self.with_flaws(key, row?)).collect())
        }))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        call(&self.world, |world| world.rows[self.rows].catalog.scan(scan).now_or_never().unwrap())
            .boxed()
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(call(&self.world, |world| {
            let actor = world.actor;
            let rows = self.rows;
            let commit = commit.clone();
            if !world.fails() {
                return Ok(world.commit(actor, rows, commit));
            }
            let message = Delayed::Commit { actor, rows, commit };
            if world.random.random() {
                world.deliver(message);
            } else {
                world.delayed.push(message);
            }
            Ok(CommitOutcome::Unknown(unreachable()))
        }))
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        call(&self.world, |world| world.rows[self.rows].catalog.export().now_or_never().unwrap())
            .boxed()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel::HIGHEST) })
    }
}

/// The volume servers of a site.
pub(super) struct Servers {
    pub(super) world: Shared,
    pub(super) site: Site,
}

impl Servers {
    fn live(&self) -> Vec<ServerId> {
        let world = self.world.lock();
        let all = 0..world.disks[self.site.disks].len();
        let live = all.filter(|server| world.absent_server != Some(*server));
        live.map(|server| ServerId::from_u128(server as u128)).collect()
    }

    fn find(&self, world: &mut World, fid: Fid) -> Option<Arc<(Record, String)>> {
        world.disk_of(self.site.disks, fid).needles.get(&fid).cloned()
    }

    /// All needles, as a scan of the volumes lists them.
    pub(super) fn list_needles(&self) -> Vec<Needle> {
        let world = self.world.lock();
        let stored = world.disks[self.site.disks].iter().flat_map(|disk| &disk.needles);
        let mut all: Vec<Needle> = stored.map(|(fid, stored)| describe(*fid, stored)).collect();
        all.sort_by_key(|needle| (needle.fid.volume, needle.fid.key));
        all
    }
}

fn describe(fid: Fid, (record, body): &(Record, String)) -> Needle {
    Needle { fid, size: body.len() as u64, record: record.clone() }
}

impl VolumeServers for Servers {
    fn offer(&self, offer: LineageOffer) -> BoxFuture<'_, Option<LineageReply>> {
        Box::pin(async move {
            yield_now().await;
            let mut world = self.world.lock();
            let disks = self.site.disks;
            let server = offer.server.as_u128() as usize;
            // A rollback is detected only if a server that knows of it responds whenever another
            // server does.
            let may_fail = !world.oracle.has_forked || world.disks[disks].len() == 1;
            if !may_fail || !world.fails() {
                return Some(world.disks[disks][server].consider(&offer));
            }
            let message = Delayed::Offer { disks, server, offer };
            if world.random.random() {
                world.deliver(message);
            } else {
                world.delayed.push(message);
            }
            None
        })
    }

    fn has_s3_data(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(true) })
    }

    fn report_rollback(&self, _: ServerId, _: &LineageReply) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn token(&self) -> u64 {
        self.world.lock().random.random()
    }
}

#[async_trait]
impl NeedleStore for Servers {
    async fn assign(&self, _: FidRequest) -> Result<(Fid, u64)> {
        let assign = |world: &mut World| {
            world.assigned += 1;
            Ok((format!("{},0100000000", world.assigned).parse().unwrap(), BATCH_FIDS))
        };
        Ok(call(&self.world, assign).await?)
    }

    async fn put(&self, fid: Fid, record: &Record, body: Body, _: u64) -> Result<()> {
        let body = String::from_utf8(to_bytes(body, usize::MAX).await.unwrap().into()).unwrap();
        let put = |world: &mut World| {
            world.oracle.note_needle(fid, &body);
            world
                .disk_of(self.site.disks, fid)
                .needles
                .insert(fid, Arc::new((record.clone(), body)));
            Ok(())
        };
        Ok(call(&self.world, put).await?)
    }

    async fn describe(&self, fid: Fid) -> Result<Option<Needle>> {
        let found = call(&self.world, |world| Ok(self.find(world, fid))).await?;
        Ok(found.map(|stored| describe(fid, &stored)))
    }

    async fn read(&self, fid: Fid, _: Option<Range<u64>>) -> Result<(Record, Body)> {
        let stored =
            call(&self.world, |world| self.find(world, fid).ok_or_else(unreachable)).await?;
        Ok((stored.0.clone(), stored.1.clone().into()))
    }

    async fn manifest_json(&self, fid: Fid) -> Result<Bytes> {
        let stored =
            call(&self.world, |world| self.find(world, fid).ok_or_else(unreachable)).await?;
        Ok(stored.1.clone().into())
    }

    async fn delete(&self, fid: Fid) -> Result<()> {
        let delete = |world: &mut World| {
            if world.disk_of(self.site.disks, fid).needles.remove(&fid).is_some() {
                world.oracle.check_deletion(self.site, fid);
            }
            Ok(())
        };
        Ok(call(&self.world, delete).await?)
    }
}

/// The catalog as one gateway uses it, with the anchoring of its back ends.
pub(super) struct Selected {
    masters: Remote,
    database: Option<Remote>,
    servers: Servers,
    anchors: SharedRounds,
    masters_anchors: SharedRounds,
    has_anchored: AtomicBool,
    spent_receipts: parking_lot::Mutex<Vec<String>>,
}

impl Selected {
    pub(super) fn new(world: &Shared, site: Site) -> Self {
        let remote = |rows, is_database| Remote { world: world.clone(), rows, is_database };
        Self {
            masters: remote(site.masters, false),
            database: site.database.map(|rows| remote(rows, true)),
            servers: Servers { world: world.clone(), site },
            anchors: SharedRounds::default(),
            masters_anchors: SharedRounds::default(),
            has_anchored: AtomicBool::new(false),
            spent_receipts: Default::default(),
        }
    }

    fn backend(&self) -> &Remote {
        self.database.as_ref().unwrap_or(&self.masters)
    }

    pub(super) async fn anchor(&self) -> Result<(), Problem> {
        self.anchors.run(self.round()).await
    }

    async fn round(&self) -> Result<(), Problem> {
        self.anchor_masters().await?;
        self.anchor_link(true).await
    }

    async fn anchor_commit(&self) -> Result<(), Problem> {
        self.anchor_link(false).await?;
        self.anchor_masters().await
    }

    async fn anchor_masters(&self) -> Result<(), Problem> {
        let round = async {
            let live = self.servers.live();
            Witnesses::read(&self.masters, &self.servers, 1.into(), &live).await?.anchor().await
        };
        self.masters_anchors.run(round).await
    }

    async fn anchor_link(&self, has_both_ends: bool) -> Result<(), Problem> {
        let Some(database) = &self.database else { return Ok(()) };
        let id = self.servers.world.lock().database_id;
        let token = || self.servers.token();
        let link = Link::new(LinkEnd::new(&self.masters, 0), LinkEnd::new(database, 0), id, &token);
        match if has_both_ends { link.anchor().await } else { link.anchor_database().await } {
            Ok(_) => _ = self.has_anchored.fetch_or(has_both_ends, Ordering::Relaxed),
            Err(problem) if problem.code == Code::Conflict => {
                self.servers.world.lock().oracle.note_alarm();
                self.has_anchored.store(false, Ordering::Relaxed);
                return Err(problem);
            }
            Err(problem) => return Err(problem),
        }
        Ok(())
    }
}

impl Catalog for Selected {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async {
            if keys.iter().any(|key| key == OUTDATED_KEY) {
                self.anchor().await?;
            }
            self.backend().get(keys).await
        })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.backend().scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            if self.database.is_some() && !self.has_anchored.load(Ordering::Relaxed) {
                self.anchor().await?;
            }
            self.backend().commit(commit).await
        })
    }

    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        if Flaw::AcknowledgeBeforeAnchor.is_active() {
            self.commit(commit)
        } else {
            let token = self.servers.token();
            let spent = Some(&self.spent_receipts);
            commit_anchored_lazily(self, commit, token, self.anchor_commit(), spent).boxed()
        }
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.backend().export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.masters.feature_level()
    }
}
