//! What the reports to all masters are built from.

use std::{
    num::NonZeroU64,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use dulse_shared::{
    id::VolumeId,
    net::{peer::PeerClient, public_tls::PublicTls, tasks::Tasks},
    traffic::TrafficCounter,
    wire::{Incarnation, verification::VerificationOrders},
};
use tokio::sync::watch;

use super::{
    masters::Masters, redundancy::RedundancyCheck, report_numbers::ReportNumbers,
    tokens::TokenKeeper, upkeep::Upkeep,
};
use crate::{maintenance::Maintenance, replication::Replicator, store::Store};

/// The fixed properties of a server, which every heartbeat repeats.
#[derive(Clone, Debug)]
pub struct Introduction {
    /// The id of this run of the server process.
    pub incarnation: Incarnation,
    /// The `host:port` of the public listener, as other servers reach it.
    pub url: String,
    /// The address of the public listener that clients are given.
    pub public_url: String,
    /// `host:port` of the cluster listener.
    pub cluster_url: String,
    /// The access requirements of the public port.
    pub access: String,
    pub data_center: String,
    pub rack: String,
    /// Whether new volumes get 5-byte offsets.
    pub large_volumes: bool,
    /// The maximum size of a needle's data, in bytes.
    pub max_needle_bytes: u64,
}

/// The state that the reporters to all masters share.
#[derive(Clone, Debug)]
pub(crate) struct ReportContext {
    pub(crate) store: Store,
    pub(crate) replicator: Replicator,
    pub(crate) maintenance: Maintenance,
    pub(crate) introduction: Introduction,
    pub(crate) peers: PeerClient,
    pub(crate) tls: Option<PublicTls>,
    pub(crate) tasks: Tasks,
    /// Set once a leading master has acknowledged a report, and can call this server.
    pub(crate) acknowledged: watch::Sender<bool>,
    pub(crate) numbers: Arc<ReportNumbers>,
    /// The request counters that heartbeats report.
    pub(crate) traffic: Arc<TrafficCounter>,
    /// The known masters, with the outcome of the last report to each.
    pub(crate) masters: Arc<Masters>,
    pub(crate) tokens: Arc<TokenKeeper>,
    pub(crate) redundancy: Arc<RedundancyCheck>,
    pub(crate) upkeep: Arc<Upkeep>,
    /// Whether a port takes every user of this machine for the server's own.
    pub(crate) admits_all_local_users: bool,
    pub(crate) is_beside_master: bool,
    pub(crate) repair_rate: NonZeroU64,
    /// Whether the leader has last said that this server is being drained.
    pub(crate) is_draining: Arc<AtomicBool>,
}

impl ReportContext {
    /// Follows the leader's orders about former replicas, here and elsewhere.
    pub(super) fn follow_verifications(
        &self,
        orders: Option<VerificationOrders>,
        is_draining: bool,
    ) {
        self.is_draining.store(is_draining, Ordering::Relaxed);
        if let Some(VerificationOrders { volumes, donors }) = orders {
            self.store.neighbours().meet(donors);
            self.maintenance.verify(&volumes, self.repair_rate);
        }
    }

    /// The volumes that have records in the trash, if this server is being drained.
    pub(super) fn trashed_volumes(&self) -> Option<Vec<VolumeId>> {
        let dirs = self.store.data_dirs().iter();
        let list = || dirs.flat_map(|dir| dir.space().trash().volumes()).collect();
        self.is_draining.load(Ordering::Relaxed).then(list)
    }
}
