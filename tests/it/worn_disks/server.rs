//! A volume server in this process, whose data directory is on a simulated disk.

use std::{
    num::NonZeroU64,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::Clock,
    net::{listening::Listening, metrics::Metrics, tasks::Tasks},
};
use dulse_volume::{
    DirConfig, VolumeOptions, VolumeServer, VolumeServerConfig, VolumeStartError,
    config::{ReadMode, Routine},
    disk::simulated::SimulatedDisk,
};
use tokio::runtime::{Builder, Runtime};

use crate::harness::{Server, eventually, free_port};

/// The time within which a server starts or stops, however busy the machine is.
const LIMIT: Duration = Duration::from_secs(60);
/// A rate in bytes per second that delays no scrub and no repair.
const UNLIMITED: NonZeroU64 = NonZeroU64::new(1 << 40).unwrap();

/// The next device number. Servers of one process share the space of a device, so each run gets its
/// own, above those of real disks.
static NEXT_DEVICE: AtomicU64 = AtomicU64::new(1 << 48);

/// How a server's run ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    Stop,
    /// The page cache survives.
    Kill,
    PowerCut,
}

pub(super) struct SimulatedServer {
    pub(super) disk: SimulatedDisk,
    config: VolumeServerConfig,
    run: Option<Run>,
}

/// What a process would hold.
struct Run {
    runtime: Runtime,
    tasks: Tasks,
    server: VolumeServer,
}

impl SimulatedServer {
    /// Starts a server with an empty disk, whose random choices follow from `seed`.
    pub(super) fn join(master: &Server, seed: u64) -> Self {
        let port = free_port();
        let dir = master.dir().with_file_name(format!("disk-{port}"));
        let config = VolumeServerConfig {
            dirs: vec![DirConfig::at(dir)],
            listening: Listening::default(),
            port,
            cluster_port: free_port(),
            public_url: None,
            masters: vec![master.master_address().parse().unwrap()],
            data_center: "center".to_owned(),
            rack: "rack".to_owned(),
            large_volumes: false,
            max_needle_bytes: 256 << 20,
            routine: Routine {
                scrub_interval: None,
                scrub_bytes_per_sec: Some(UNLIMITED),
                quiet_after_start: Duration::ZERO,
                garbage_threshold: None,
            },
            repair_rate: UNLIMITED,
            read_mode: ReadMode::Local,
            options: VolumeOptions::default(),
        };
        let mut server = Self { disk: SimulatedDisk::new(seed), config, run: None };
        server.start();
        server
    }

    /// Slows the scrubs of later runs down, but not their verifications.
    pub(super) fn slow_down_scrubs(&mut self) {
        self.config.routine.scrub_bytes_per_sec = NonZeroU64::new(64 << 10);
    }

    /// The `host:port` of the public port.
    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.config.port)
    }

    pub(super) fn dir(&self) -> &Path {
        &self.config.dirs[0].path
    }

    pub(super) fn path(&self, volume: u32, extension: &str) -> PathBuf {
        self.dir().join(format!("{volume}.{extension}"))
    }

    pub(super) fn is_running(&self) -> bool {
        self.run.is_some()
    }

    /// Starts the server, and waits until the master has acknowledged it.
    pub(super) fn start(&mut self) {
        self.disk.mount(NEXT_DEVICE.fetch_add(1, Ordering::Relaxed), false);
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let tasks = Tasks::new();
        let server = eventually("the previous run has closed its ports", LIMIT, || {
            let disk = Arc::new(self.disk.clone());
            let config = self.config.clone();

            let metrics = Metrics::default();
            let start = VolumeServer::start(disk, config, Clock::System, metrics, &tasks);
            match runtime.block_on(start) {
                Err(VolumeStartError::Bind(_)) => None,
                started => Some(started.unwrap()),
            }
        });
        let run = self.run.insert(Run { runtime, tasks, server });
        let ready = async { tokio::time::timeout(LIMIT, run.server.ready()).await };
        run.runtime.block_on(ready).expect("the master acknowledges the server");
    }

    pub(super) fn end(&mut self, ending: Ending) {
        let Run { runtime, tasks, server } = self.run.take().expect("the server runs");
        if ending == Ending::Stop {
            runtime.block_on(async {
                tasks.stop();
                tasks.drain(Duration::from_secs(10)).await;
                server.stop().await;
            });
        }
        let failure = tasks.failure().map(str::to_owned);
        runtime.shutdown_background();
        self.disk = self.disk.kill_process();
        // This ends the threads that outlive the runtime.
        tasks.stop();
        if ending == Ending::PowerCut {
            self.disk.crash();
        }
        assert!(failure.is_none() || std::thread::panicking(), "the server failed: {failure:?}");
    }
}

impl Drop for SimulatedServer {
    fn drop(&mut self) {
        if self.is_running() {
            self.end(Ending::Kill);
        }
    }
}
