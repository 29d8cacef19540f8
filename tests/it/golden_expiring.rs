//! Expiring needles, including SeaweedFS's, are served under a frozen clock. The servers run in
//! this process, because the program can use only the system clock.

use std::{num::NonZeroU64, path::Path, sync::Arc, time::Duration};

use dulse_master::{Master, MasterConfig, MasterOptions};
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks},
};
use dulse_volume::{
    DirConfig, VolumeOptions, VolumeServer, VolumeServerConfig, config::ReadMode, disk::MountGuard,
    maintenance::Routine,
};
use reqwest::Method;

use crate::{
    golden::{EXPIRING, Expected, assert_served, await_admission, expected, golden, volumes_of},
    harness::eventually,
    http::{get, runtime, send},
};

const HOST: &str = "127.0.0.1";
const MAX_NEEDLE_BYTES: u64 = 256 << 20;
/// 2026-11-22, the day after the golden needles were written.
const NEXT_DAY: u64 = 1_795_305_600;
/// More than three days after the golden needles were written.
const LATER: u64 = NEXT_DAY + 3 * 24 * 3600;

/// A master and a volume server in this process.
pub(crate) struct Store {
    master: Master,
    volume: VolumeServer,
    tasks: Tasks,
}

impl Store {
    async fn start(dir: &Path, wall_secs: u64) -> Self {
        let clock = Clock::manual(wall_secs * 1_000_000_000);
        Self::start_with_clocks(dir, clock.clone(), clock).await
    }

    pub(crate) async fn start_with_clocks(
        dir: &Path,
        master_clock: Clock,
        volume_clock: Clock,
    ) -> Self {
        let metrics = Metrics::default();
        let tasks = Tasks::new();
        let config = MasterConfig {
            peers: Vec::new(),
            beside: None,
            dir: dir.join("master"),
            listening: Listening::default(),
            port: 0,
            cluster_port: 0,
            volume_size_limit_bytes: None,
            default_replication: ReplicaPlacement::default(),
            repair_delay: Duration::from_secs(10),
            trusted_clients: Default::default(),
            options: MasterOptions::default(),
            max_needle_bytes: MAX_NEEDLE_BYTES,
        };
        let master = Master::start(config, master_clock, metrics.clone(), &tasks).await.unwrap();
        let config = volume_config(dir, &master);
        let volume = VolumeServer::start(
            Arc::new(MountGuard::default()),
            config,
            volume_clock,
            metrics,
            &tasks,
        )
        .await
        .unwrap();
        volume.ready().await;
        Self { master, volume, tasks }
    }

    pub(crate) fn master_address(&self) -> String {
        format!("{}.{}", self.master.public_address(), self.master.cluster_address().port())
    }

    pub(crate) fn master_url(&self) -> String {
        format!("http://{}", self.master.public_address())
    }

    pub(crate) fn volume_url(&self) -> String {
        format!("http://{}", self.volume.public_address())
    }

    pub(crate) async fn stop(self) {
        self.tasks.stop();
        assert!(self.tasks.drain(std::time::Duration::from_secs(20)).await);
        self.volume.stop().await;
        self.master.stop().await;
    }
}

pub(crate) fn volume_config(dir: &Path, master: &Master) -> VolumeServerConfig {
    VolumeServerConfig {
        dirs: vec![DirConfig::at(dir)],
        listening: Listening::default(),
        port: 0,
        cluster_port: 0,
        public_url: None,
        masters: vec![ServerAddress {
            host: HOST.to_owned(),
            port: master.public_address().port(),
            cluster_port: master.cluster_address().port(),
        }],
        data_center: "DefaultDataCenter".to_owned(),
        rack: "DefaultRack".to_owned(),
        large_volumes: false,
        max_needle_bytes: MAX_NEEDLE_BYTES,
        repair_rate: NonZeroU64::MAX,
        read_mode: ReadMode::default(),
        options: VolumeOptions::default(),
        routine: Routine {
            scrub_interval: None,
            scrub_bytes_per_sec: Some(NonZeroU64::MAX),
            quiet_after_start: Duration::ZERO,
            garbage_threshold: None,
        },
    }
}

/// Copies the expiring volumes of both golden directories into one.
fn copy_expiring(width: &str, to: &Path) -> Vec<u64> {
    let mut ids = Vec::new();
    for side in ["a", "b"] {
        let from = golden(width).join(side);
        for id in volumes_of(&from, EXPIRING) {
            ids.push(id);
            for end in ["dat", "idx", "vif"] {
                let name = format!("{EXPIRING}_{id}.{end}");
                std::fs::copy(from.join(&name), to.join(&name)).unwrap();
            }
        }
    }
    ids
}

fn served_until_it_expires(width: &str) {
    let dir = tempfile::tempdir().unwrap();
    let ids = copy_expiring(width, dir.path());
    let is_expiring = |one: &Expected| ids.contains(&one.volume());
    let expected: Vec<Expected> = expected(width).into_iter().filter(is_expiring).collect();
    assert!(expected.len() > 20, "{} needles of {EXPIRING}", expected.len());

    let store = runtime().block_on(Store::start(dir.path(), NEXT_DAY));
    await_admission(&store.master_url(), &ids);
    assert_served(&store.master_url(), &expected);
    runtime().block_on(store.stop());

    let store = runtime().block_on(Store::start(dir.path(), LATER));
    await_admission(&store.master_url(), &ids);
    for one in expected.iter().filter(|one| one.has_lifetime()) {
        let answer = get(&format!("{}/{}", store.volume_url(), one.fid));
        assert_eq!(answer.status, 404, "{}", one.fid);
    }
    runtime().block_on(store.stop());
}

#[test]
fn expiring_needles_with_4_byte_offsets_are_served_until_their_time() {
    served_until_it_expires("offset4");
}

#[test]
fn expiring_needles_with_5_byte_offsets_are_served_until_their_time() {
    served_until_it_expires("offset5");
}

#[test]
fn older_files_whose_needles_have_all_expired_do_not_end_their_volume() {
    const MINUTE: u64 = 60;
    let dir = tempfile::tempdir().unwrap();
    let start = |minutes| runtime().block_on(Store::start(dir.path(), NEXT_DAY + minutes * MINUTE));
    let paths = ["1.dat", "1.idx", "1.dulse"].map(|name| dir.path().join(name));
    let upload_at = |minutes| {
        let store = start(minutes);
        let url = format!("{}/submit?ttl=1h", store.master_url());
        let fid = send(Method::POST, &url, &[("content-type", "text/plain")], "brief".into())
            .json()["fid"]
            .clone();
        runtime().block_on(store.stop());
        (
            fid.as_str().unwrap().to_owned(),
            paths.each_ref().map(|path| std::fs::read(path).unwrap()),
        )
    };
    let (_, older) = upload_at(0);
    let (fid, newer) = upload_at(50);
    // This run's first report brings the mark up to date.
    let store = start(51);
    await_verdict(&store, "healthy");
    runtime().block_on(store.stop());

    for (minutes, files, verdict, status) in
        [(80, older, "unavailable", 503), (81, newer, "healthy", 200)]
    {
        paths.iter().zip(files).for_each(|(path, bytes)| std::fs::write(path, bytes).unwrap());
        let store = start(minutes);
        await_verdict(&store, verdict);
        assert_eq!(get(&format!("{}/{fid}", store.volume_url())).status, status);
        runtime().block_on(store.stop());
        assert!(!std::fs::read_to_string(&paths[2]).unwrap().contains("has_expired"));
    }
}

fn await_verdict(store: &Store, verdict: &str) {
    eventually(verdict, Duration::from_secs(30), || {
        (get(&format!("{}/cluster/health", store.master_url())).json()["verdict"] == verdict)
            .then_some(())
    });
}

#[test]
fn a_file_that_was_stored_while_its_server_s_clock_was_behind_lives_for_its_whole_ttl() {
    const HOUR: Duration = Duration::from_secs(3600);
    let dir = tempfile::tempdir().unwrap();
    let [right, behind] = [(); 2].map(|()| Clock::manual(NEXT_DAY * 1_000_000_000));
    behind.jump_back(48 * HOUR);
    let store = runtime().block_on(Store::start_with_clocks(dir.path(), right, behind.clone()));
    let url = format!("{}/submit?ttl=1d", store.master_url());
    let stored = send(Method::POST, &url, &[("content-type", "text/plain")], b"kept".to_vec());
    assert_eq!(stored.status, 201, "{}", stored.text());
    let url = format!("{}/{}", store.volume_url(), stored.json()["fid"].as_str().unwrap());

    behind.jump_ahead(48 * HOUR);
    behind.jump_ahead(23 * HOUR);
    assert_eq!(get(&url).text(), "kept");
    behind.jump_ahead(2 * HOUR);
    assert_eq!(get(&url).status, 404);
    runtime().block_on(store.stop());
}
