//! Observes a volume's stage on the servers' disks, and checks whether the cluster has converged.
//!
//! Reading the disks takes under a millisecond, and works while their servers are paused.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    thread::sleep,
    time::Duration,
};

use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{CodingStage, CodingStatus, Generation, ShardState, VolumeConfig},
};
use serde_json::Value;

use super::plan::Stage;
use crate::{
    cluster::{Cluster, POLL},
    fault::Target,
    history::Stopwatch,
};

/// Convergence usually takes a few seconds. The rest is for a busy machine.
pub const LIMIT: Duration = Duration::from_secs(120);
pub const SHARD: &str = ".shard";
/// The suffix of a shard that is being written.
pub const STAGED_SHARD: &str = ".shard.new";

/// The observed state of one volume.
pub struct Sight {
    /// The newest configuration that any member has accepted.
    pub config: VolumeConfig,
    /// A server that is writing one of the volume's shards.
    pub shard_writer: Option<String>,
}

impl Sight {
    pub fn of(cluster: &Cluster, volume: VolumeId) -> Self {
        let servers = cluster.volume_servers();
        let configs = servers.iter().filter_map(|name| {
            let sidecar = first_line(&cluster.disk(name).path().join(format!("{volume}.dulse")));
            serde_json::from_value::<VolumeConfig>(sidecar?["config"].take()).ok()
        });
        let config = configs.max_by_key(|config| config.epoch).expect("a server has the volume");
        let writes = |name: &String| !files(cluster, name, volume, STAGED_SHARD).is_empty();
        Self { config, shard_writer: servers.into_iter().find(writes) }
    }

    /// The current stage, or `None` if the volume is idle.
    pub fn stage(&self) -> Option<Stage> {
        let coding = self.config.coding.as_deref()?;
        match coding.stage {
            CodingStage::Encoding if coding.generations.len() == 1 => Some(Stage::Encoding),
            CodingStage::Encoding => Some(Stage::Vacuum),
            CodingStage::Switching => Some(Stage::Switching),
            CodingStage::Decoding => Some(Stage::Decoding),
            CodingStage::Coded => self.shard_writer.as_ref().map(|_| Stage::Repair),
        }
    }

    /// The newest generation, committed or not.
    pub fn generation(&self) -> Option<&Generation> {
        self.config.coding.as_deref()?.generations.last()
    }
}

/// The name of the server with this id, unless it was wiped.
pub fn name_of(cluster: &Cluster, server: ServerId) -> Option<String> {
    cluster.volume_servers().into_iter().find(|name| {
        let identity = first_line(&cluster.disk(name).path().join("dulse.json"));
        identity.is_some_and(|identity| identity["server"] == serde_json::json!(server))
    })
}

/// The files of a volume on one server whose names end in `suffix`.
pub fn files(cluster: &Cluster, name: &str, volume: VolumeId, suffix: &str) -> Vec<PathBuf> {
    let dir = cluster.disk(name).path();
    let prefix = format!("{volume}.");
    let names = file_names(dir).filter(|file| file.starts_with(&prefix) && file.ends_with(suffix));
    names.map(|file| dir.join(file)).collect()
}

/// The erasure coding status that the leader reports.
pub fn status(cluster: &Cluster) -> Option<CodingStatus> {
    let leader = cluster.resolve(&Target::Leader);
    let (_, url) = cluster.masters().into_iter().find(|(name, _)| *name == leader)?;
    serde_json::from_value(cluster.http().json(&format!("{url}/cluster/erasure-coding"))?).ok()
}

/// Waits until no volume is in a transition, all shards and replicas are intact, and the disks have no other
/// shard files.
pub fn await_convergence(cluster: &Cluster) {
    let stopwatch = Stopwatch::start();
    while let Err(obstacle) = check_convergence(cluster) {
        assert!(stopwatch.now().0 < LIMIT, "no convergence within {LIMIT:?}: {obstacle}");
        sleep(POLL);
    }
}

/// Returns the reason as an error if the cluster has not converged.
pub fn check_convergence(cluster: &Cluster) -> Result<(), String> {
    let status = status(cluster).ok_or("the leader does not respond")?;
    let mut expected = BTreeSet::new();
    for volume in &status.volumes {
        let is_intact = volume.stage == CodingStage::Coded
            && volume.log_replicas == volume.wanted_log_replicas
            && volume.tolerated_failures == Some(volume.code.parity_shards())
            && volume.shards.iter().all(|shard| shard.state == ShardState::Intact);
        if !is_intact {
            return Err(format!("{volume:?}, {:?}", status.failures));
        }
        let sight = Sight::of(cluster, volume.id);
        let generation = sight.generation().ok_or("a decoding has just ended")?.id;
        for (number, shard) in volume.shards.iter().enumerate() {
            let holder = cluster.name_at(&shard.server).unwrap_or_default();
            expected.insert(format!("{holder}/{}.{generation}.{number}{SHARD}", volume.id));
        }
    }
    let mut present = BTreeSet::new();
    for name in cluster.volume_servers() {
        let shards = file_names(cluster.disk(&name).path()).filter(|file| file.contains(SHARD));
        present.extend(shards.map(|file| format!("{name}/{file}")));
    }
    if present == expected {
        return Ok(());
    }
    let stray = &present - &expected;
    let missing = &expected - &present;
    Err(format!("stray shard files {stray:?}, missing ones {missing:?}"))
}

fn file_names(dir: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap())
}

/// Parses the first JSON value of a file.
fn first_line(path: &Path) -> Option<Value> {
    serde_json::Deserializer::from_slice(&fs::read(path).ok()?).into_iter().next()?.ok()
}
