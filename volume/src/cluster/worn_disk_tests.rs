//! What heartbeats say about a disk with bad sectors, while its worker runs.

use std::{num::NonZeroU64, time::Duration};

use dulse_shared::{
    clock::Clock,
    id::{NeedleKey, VolumeId},
    net::{metrics::Metrics, tasks::Tasks},
    wire::{FeatureLevel, JobPhase},
};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{sleep, timeout},
};

use super::{corruption::corrupt_replicas, warnings::warnings};
use crate::{
    disk::simulated::SimulatedDisk,
    engine::log::{Job, bad_record},
    maintenance::{Maintenance, Routine},
    store::{
        Store, WornDisks,
        test_store::{create_volume, middle_of, open},
    },
};

/// A limit below the worker's tick, so that the tick cannot pass a test.
const LIMIT: Duration = Duration::from_secs(25);

struct Server {
    store: Store,
    jobs: UnboundedReceiver<Job>,
    maintenance: Maintenance,
    tasks: Tasks,
}

impl Server {
    fn start(disk: &SimulatedDisk, scrub_bytes_per_sec: u64) -> Self {
        let (store, jobs) = open(disk, &Clock::System);
        let routine = Routine {
            scrub_interval: None,
            scrub_bytes_per_sec: NonZeroU64::new(scrub_bytes_per_sec),
            quiet_after_start: Duration::ZERO,
            garbage_threshold: None,
        };
        let maintenance =
            Maintenance::new(store.clone(), routine, &Clock::System, &Metrics::default());
        let tasks = Tasks::new();
        maintenance.spawn(&tasks);
        Self { store, jobs, maintenance, tasks }
    }

    /// Reads a needle that is on a bad sector, without asking for its repair.
    fn discover(&self, key: u64) {
        let volume = self.store.volume(VolumeId::new(1).unwrap()).unwrap();
        assert!(bad_record(&volume, NeedleKey::new(key).unwrap()).is_some());
    }

    fn notice(&self) -> Option<String> {
        let mut warnings = warnings(&self.store).into_iter();
        warnings.find(|it| it.code == "DISK_WORN").map(|it| it.sentence)
    }

    async fn stop(self) {
        self.tasks.stop();
        assert!(self.tasks.drain(LIMIT).await);
        self.store.close();
    }
}

/// Polls until `is_so`, or for [`LIMIT`]. It does not panic, because the runtime would then wait for
/// a worker that nothing stops: tests assert once their server has stopped.
async fn until(is_so: impl Fn() -> bool) {
    let poll = async {
        while !is_so() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(LIMIT, poll).await.unwrap_or_default();
}

fn add_bad_sector(disk: &SimulatedDisk, key: u64) {
    let (path, offset) = middle_of(key);
    disk.add_bad_sector(&path, offset);
}

#[tokio::test]
async fn a_bad_sector_is_reported_from_level_8_and_counted_once_across_a_restart() {
    let disk = SimulatedDisk::new(1);
    let mut server = Server::start(&disk, 1 << 30);
    create_volume(&server.store);
    add_bad_sector(&disk, 2);
    server.discover(2);
    let job = timeout(LIMIT, server.jobs.recv()).await;
    let store = server.store.clone();
    server.stop().await;
    assert!(matches!(job, Ok(Some(Job::Mend { suspect: None, .. }))));
    assert!(warnings(&store).iter().all(|it| it.code != "DISK_WORN"), "below level 8");
    let [replica] = &corrupt_replicas(&store)[..] else { panic!("one corrupt replica") };
    assert_eq!((&*replica.dir, &replica.keys[..]), ("/data", &[NeedleKey::new(2).unwrap()][..]));
    drop(store);

    for _ in 0..2 {
        let server = Server::start(&disk, 1 << 30);
        assert!(server.store.level().raise(FeatureLevel::LOWEST).is_empty());
        server.discover(2);
        let store = server.store.clone();
        server.stop().await;
        assert_eq!(WornDisks::of(&store).sectors_of(&store.data_dirs()[0]), Some(1));
    }
}

#[tokio::test]
async fn a_bad_sector_is_reported_during_a_slow_scrub_and_after_a_restart() {
    let disk = SimulatedDisk::new(1);
    let server = Server::start(&disk, 1);
    assert!(server.store.level().raise(FeatureLevel::LOWEST).is_empty());
    let id = create_volume(&server.store).id();
    server.maintenance.start_scrub(Some(id));
    let job = || server.maintenance.scrub_report(Some(id)).volumes.remove(0).job;
    until(|| job().done_bytes > 0).await;
    add_bad_sector(&disk, 2);
    server.discover(2);
    until(|| server.notice().is_some()).await;
    let during_scrub = (job().phase, server.notice());
    server.stop().await;
    let expected = "the disk of /data has had at least 1 bad sector, and may fail: replace it";
    assert_eq!(during_scrub, (JobPhase::Running, Some(expected.to_owned())));

    disk.erase(&middle_of(2).0);
    let server = Server::start(&disk, 1);
    until(|| server.notice().is_some()).await;
    let after_restart = server.notice();
    server.stop().await;
    assert_eq!(after_restart.as_deref(), Some(expected));
}
