//! Fixtures for the master's tests: layouts and heartbeat reports.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

pub use dulse_master_raft::testing::{InMemoryLog, cluster, server, volume};
use dulse_shared::{
    id::{Collection, LogIndex, ReplicaPlacement, Ttl},
    traffic::Traffic,
    wire::{
        Condition, DirReport, DiskType, Epoch, ForeignVolume, Heartbeat, Incarnation, VolumeConfig,
        VolumeReport,
    },
};

use crate::volume_layout::{LayoutKey, ServerLocation};

/// The volume size limit in tests, in bytes.
pub const LIMIT: u64 = 1_000_000;

/// The addresses and location of test server `n`.
pub fn place(n: u128) -> Arc<ServerLocation> {
    Arc::new(ServerLocation {
        server: server(n),
        url: format!("127.0.0.1:{}", 8080 + n),
        public_url: format!("public-{n}:80"),
        follows_request_host: false,
        data_center: "dc".to_owned(),
        rack: "r".to_owned(),
    })
}

/// The layout of an assignment without parameters.
pub fn plain_layout() -> LayoutKey {
    LayoutKey {
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
    }
}

/// The report of an empty volume at its first epoch.
pub fn report(n: u32) -> VolumeReport {
    VolumeReport {
        id: volume(n),
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        device: 1,
        epoch: Epoch(1),
        size_bytes: 8,
        live_needles: 0,
        live_bytes: 0,
        garbage_needles: 0,
        garbage_bytes: 0,
        compaction_revision: 0,
        modified_at_secs: 0,
        log_end: LogIndex::default(),
        digest: 0,
        has_bad_needles: false,
        condition: Condition::Writable,
        trouble: None,
    }
}

/// The report of a volume that was just created from its configuration.
pub fn report_of(config: &VolumeConfig) -> VolumeReport {
    VolumeReport {
        id: config.id,
        collection: config.collection.clone(),
        placement: config.placement,
        ttl: config.ttl,
        disk: config.disk.clone(),
        epoch: config.epoch,
        ..report(1)
    }
}

/// A volume file from outside the cluster.
pub fn foreign(n: u32, placement: &str) -> ForeignVolume {
    ForeignVolume {
        id: volume(n),
        collection: Collection::default(),
        placement: placement.parse().unwrap(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        live_needles: 5,
        is_own: false,
    }
}

/// A data directory with this many slots and some free space.
pub fn dir(max_volumes: u32, volumes: u32) -> DirReport {
    DirReport {
        dir: "/data".to_owned(),
        disk: DiskType::default(),
        max_volumes,
        volumes,
        total_bytes: 100 << 30,
        free_bytes: 50 << 30,
        withheld_bytes: 0,
        min_free_bytes: 1 << 30,
        is_low: false,
        trouble: None,
    }
}

/// A full first report of server `n` with 8 slots.
pub fn heartbeat(n: u128, volumes: Vec<VolumeReport>) -> Heartbeat {
    Heartbeat {
        server: server(n),
        incarnation: Incarnation(1),
        cluster: None,
        version: "0.1.0".to_owned(),
        url: format!("127.0.0.1:{}", 8080 + n),
        public_url: format!("public-{n}:80"),
        cluster_url: format!("127.0.0.1:{}", 18080 + n),
        data_center: String::new(),
        rack: String::new(),
        seq: 1,
        since: 0,
        access: String::new(),
        dirs: vec![dir(8, u32::try_from(volumes.len()).unwrap())],
        volumes,
        gone: Vec::new(),
        foreign: Vec::new(),
        unserved: Vec::new(),
        warnings: Vec::new(),
        max_key: 0,
        stopping: false,
        traffic: Traffic::default(),
    }
}
