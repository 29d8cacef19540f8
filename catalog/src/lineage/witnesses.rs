//! Detects rollbacks between the masters and the volume servers. Each server keeps a copy of the
//! masters' lineage, and the masters record how far each copy has advanced.
//!
//! A server refuses a lineage that would overwrite the evidence of a rollback, until the catalog is
//! marked as outdated. The marking commit is conditional on the lineage that was offered, so a
//! deposed leader raises no false alarm.

use std::sync::Arc;

use dulse_shared::{
    id::{ClusterId, ServerId},
    wire::{Code, Commit, Lineage, LineageOffer, LineageReply, OUTDATED_KEY, Problem},
};
use futures_util::future::{BoxFuture, join_all};

use super::row::{self, Write, try_commit};
use crate::contract::Catalog;

const LINEAGE_KEY: &str = "#lineage";
const WITNESS_PREFIX: &str = "#witness/";
/// The maximum number of servers' rows in one commit. Each row is under 100 bytes, so this many
/// fit.
const WITNESSES_PER_COMMIT: usize = 1_000;

/// The volume servers, as the leader reaches them.
pub trait VolumeServers: Sync {
    /// Offers the masters' lineage to a server, and returns its reply. `None` if the server does
    /// not respond.
    fn offer(&self, offer: LineageOffer) -> BoxFuture<'_, Option<LineageReply>>;

    /// Whether a rollback could destroy anything, because there are buckets or S3 volumes.
    fn has_s3_data(&self) -> BoxFuture<'_, Result<bool, Problem>>;

    /// Called once the catalog is marked as outdated because of this server's reply.
    fn report_rollback(&self, server: ServerId, reply: &LineageReply) -> BoxFuture<'_, ()>;

    /// Generates a random token for a new lineage epoch.
    fn token(&self) -> u64;
}

/// One exchange in which the leader compares the masters' lineage with the copies on some volume
/// servers.
pub struct Witnesses<'a> {
    catalog: &'a dyn Catalog,
    servers: &'a dyn VolumeServers,
    cluster: ClusterId,
    lineage: Lineage,
    revision: u64,
    /// Each server, with the latest lineage that it is known to have stored.
    confirmed: Vec<(ServerId, Lineage)>,
}

impl<'a> Witnesses<'a> {
    /// Reads from the masters' embedded catalog their lineage, and the lineage that each `live`
    /// server is known to have stored.
    pub async fn read(
        catalog: &'a dyn Catalog,
        servers: &'a dyn VolumeServers,
        cluster: ClusterId,
        live: &[ServerId],
    ) -> Result<Self, Problem> {
        let keys = live.iter().map(|server| witness_key(*server));
        let keys: Vec<String> = keys.chain([LINEAGE_KEY.to_owned()]).collect();
        let mut rows = catalog.get(&keys).await?;
        let (lineage, revision) = row::decode(LINEAGE_KEY, rows.pop().flatten().as_ref())?;
        let mut confirmed = Vec::new();
        for ((server, key), row) in live.iter().zip(&keys).zip(&rows) {
            confirmed.push((*server, row::decode(key, row.as_ref())?.0));
        }
        Ok(Self { catalog, servers, cluster, lineage, revision, confirmed })
    }

    /// Whether the masters' lineage has an epoch. In a cluster that never used S3, it has none.
    pub fn is_established(&self) -> bool {
        self.lineage.epoch() > 0
    }

    /// Compares the masters' lineage with each server's copy, and marks the catalog as outdated if
    /// either side has lost lineage epochs. Returns how many servers now store the lineage.
    pub async fn verify(&mut self) -> Result<usize, Problem> {
        let mut replies = self.offer_all(&[]).await;
        if replies.iter().any(|reply| evidence(reply).is_some()) {
            self.record_rollback(&replies).await?;
            replies = self.offer_all(&replies).await;
        }
        if replies.iter().any(|reply| evidence(reply).is_some()) {
            return Err(superseded());
        }
        let head = self.lineage.head();
        let mut stored = 0;
        let mut rows = Vec::new();
        for ((server, confirmed), reply) in self.confirmed.iter_mut().zip(replies) {
            if reply == Some(LineageReply::Stored) {
                stored += 1;
                if std::mem::replace(confirmed, head.clone()) != head {
                    rows.push(row::encode(witness_key(*server), &head)?);
                }
            }
        }
        for rows in rows.chunks(WITNESSES_PER_COMMIT) {
            self.commit(rows.to_vec()).await?;
        }
        Ok(stored)
    }

    /// Like [`Self::verify`]. Afterwards, a rollback of the masters, or of a server that responded,
    /// to a time before the call is detected.
    pub async fn anchor(&mut self) -> Result<(), Problem> {
        // A lineage keeps only a sample of its epochs, and epochs that no server sees would push a
        // fork out of it.
        let head = self.lineage.head();
        if !self.confirmed.iter().any(|(_, confirmed)| *confirmed == head) {
            self.require_witness().await?;
        }
        self.advance(Vec::new()).await?;
        self.require_witness().await
    }

    async fn require_witness(&mut self) -> Result<(), Problem> {
        match self.verify().await? {
            0 => Err(Problem::new(
                Code::NotReady,
                "cannot verify that the S3 catalog is current: no volume server has stored its lineage",
            )),
            _ => Ok(()),
        }
    }

    /// Offers the lineage to every server. Where an `earlier` reply reported a rollback, the offer
    /// may replace the lineage in that reply.
    async fn offer_all(&self, earlier: &[Option<LineageReply>]) -> Vec<Option<LineageReply>> {
        let offer = |(index, (server, confirmed)): (usize, &(ServerId, Lineage))| {
            let mut offer =
                LineageOffer::new(self.cluster, *server, self.lineage.clone(), confirmed.clone());
            offer.replaces = earlier.get(index).and_then(evidence).cloned();
            self.servers.offer(offer)
        };
        join_all(self.confirmed.iter().enumerate().map(offer)).await
    }

    /// Marks the catalog as outdated if the cluster has S3 data. The same commit adds a lineage
    /// epoch, so that a further rollback cannot remove the marker unnoticed.
    async fn record_rollback(&mut self, replies: &[Option<LineageReply>]) -> Result<(), Problem> {
        if !self.servers.has_s3_data().await? {
            return self.advance(Vec::new()).await;
        }
        self.advance(vec![(OUTDATED_KEY.to_owned(), Some(Arc::from("{}")))]).await?;
        for ((server, _), reply) in self.confirmed.iter().zip(replies) {
            if let Some(refusal) = reply.as_ref().filter(|_| evidence(reply).is_some()) {
                self.servers.report_rollback(*server, refusal).await;
            }
        }
        Ok(())
    }

    async fn advance(&mut self, mut rows: Vec<Write>) -> Result<(), Problem> {
        let advanced = self.lineage.advanced(self.servers.token());
        rows.push(row::encode(LINEAGE_KEY.to_owned(), &advanced)?);
        self.commit(rows).await?;
        let row = self.catalog.get(&[LINEAGE_KEY.to_owned()]).await?.pop().flatten();
        (self.lineage, self.revision) = row::decode(LINEAGE_KEY, row.as_ref())?;
        if self.lineage == advanced { Ok(()) } else { Err(superseded()) }
    }

    async fn commit(&self, rows: Vec<Write>) -> Result<(), Problem> {
        let expect = vec![(LINEAGE_KEY.to_owned(), self.revision)];
        let commit = Commit { expect, rows, ..Commit::default() };
        try_commit(self.catalog, &commit).await?.then_some(()).ok_or_else(superseded)
    }
}

fn witness_key(server: ServerId) -> String {
    format!("{WITNESS_PREFIX}{server}")
}

/// The lineage that a server holds, if its reply reports a rollback.
fn evidence(reply: &Option<LineageReply>) -> Option<&Lineage> {
    match reply.as_ref()? {
        LineageReply::MastersRolledBack(held) | LineageReply::ServerRolledBack(held) => Some(held),
        LineageReply::Stored | LineageReply::Unwritable => None,
    }
}

fn superseded() -> Problem {
    Problem::new(Code::NoLeader, "another leader has extended the S3 catalog's lineage: try again")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use parking_lot::Mutex;

    use super::*;
    use crate::{MemoryCatalog, lineage::marker_revision};

    struct OneServer(Mutex<Lineage>);

    impl VolumeServers for OneServer {
        fn offer(&self, offer: LineageOffer) -> BoxFuture<'_, Option<LineageReply>> {
            let mut held = self.0.lock();
            let reply = offer.refusal(&held).unwrap_or_else(|| {
                *held = offer.lineage;
                LineageReply::Stored
            });
            Box::pin(async { Some(reply) })
        }

        fn has_s3_data(&self) -> BoxFuture<'_, Result<bool, Problem>> {
            Box::pin(async { Ok(true) })
        }

        fn report_rollback(&self, _: ServerId, _: &LineageReply) -> BoxFuture<'_, ()> {
            Box::pin(async {})
        }

        fn token(&self) -> u64 {
            Lineage::random_token()
        }
    }

    /// The fixture's masters, whose epochs have the tokens 1, 2 and 3. Server 1 has stored them all.
    async fn stored_masters() -> MemoryCatalog {
        let fixture = include_str!("../../../tests/fixtures/catalog-local-rows.json");
        let mut fixture: serde_json::Value = serde_json::from_str(fixture).unwrap();
        let rows: BTreeMap<String, Option<Arc<str>>> =
            serde_json::from_value(fixture["level 3"]["masters"].take()).unwrap();
        let masters = MemoryCatalog::default();
        let rows = rows.into_iter().collect();
        assert!(try_commit(&masters, &Commit { rows, ..Commit::default() }).await.unwrap());
        masters
    }

    fn holding(tokens: &[u64]) -> OneServer {
        OneServer(Mutex::new(
            tokens.iter().fold(Lineage::default(), |it, token| it.advanced(*token)),
        ))
    }

    async fn read<'a>(
        masters: &'a MemoryCatalog,
        server: &'a OneServer,
        id: u128,
    ) -> Witnesses<'a> {
        Witnesses::read(masters, server, 1.into(), &[id.into()]).await.unwrap()
    }

    #[tokio::test]
    async fn a_server_that_is_ahead_behind_or_on_another_branch_is_reported_once() {
        for (tokens, is_rollback) in
            [(&[1, 2, 3][..], false), (&[1, 2, 3, 4], true), (&[1, 2], true), (&[1, 2, 9], true)]
        {
            let masters = stored_masters().await;
            let server = holding(tokens);
            read(&masters, &server, 1).await.anchor().await.unwrap();
            let marker = marker_revision(&masters).await.unwrap();
            assert_eq!(marker.is_some(), is_rollback, "{tokens:?}");
            read(&masters, &server, 1).await.anchor().await.unwrap();
            assert_eq!(marker_revision(&masters).await.unwrap(), marker);
        }
    }

    #[tokio::test]
    async fn neither_a_long_absence_nor_a_deposed_leader_raises_an_alarm() {
        let masters = stored_masters().await;
        let absent = holding(&[1, 2, 3]);
        let present = holding(&[]);
        let mut deposed = read(&masters, &present, 2).await;
        for _ in 0..300 {
            read(&masters, &present, 2).await.anchor().await.unwrap();
        }
        assert_eq!(deposed.anchor().await, Err(superseded()));
        read(&masters, &absent, 1).await.anchor().await.unwrap();
        assert_eq!(marker_revision(&masters).await, Ok(None));
    }
}
