//! The master of a server with one directory. It opens its files in the background, while the volume
//! server and the gateway use the other masters.
//!
//! If there are other masters and its disk fails it, the server goes on without it, and it tries again.
//! A server that ended instead would join and leave with each restart.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dulse_master::{BoundMaster, Colocation, Master, MasterConfig};
use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, metrics::Metrics, tasks::Tasks},
    process::{Exit, one_line},
    wire::FindingCode,
};
use dulse_volume::{
    config::DirConfig,
    disk::{cluster_of, identity_of},
    server::VolumeServer,
};
use tokio::sync::{SetOnce, watch};

use super::{
    master_dirs::MASTER_DIR,
    plan::{ServerPlan, volumes_beside},
    storage::MasterPorts,
};
use crate::{
    roles::{master::bind_master, ready::reachable_host},
    routing::local,
};

/// The pause between two attempts to open the master's files.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

pub(super) struct OwnMaster {
    data_dir: PathBuf,
    state_dir: PathBuf,
    /// The master, once it has opened its files.
    pub(super) opened: Arc<SetOnce<Master>>,
    /// Why the last attempt to open them has failed.
    failure: watch::Receiver<Option<String>>,
    pub(super) ports: MasterPorts,
    /// The address that the master advertises.
    pub(super) address: ServerAddress,
}

impl OwnMaster {
    /// Binds the master's ports, and begins to open its files. `dir` is the server's data directory.
    pub(super) async fn start(
        plan: &ServerPlan<'_>,
        dir: &DirConfig,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let cluster = cluster_of(std::slice::from_ref(dir));
        let beside = cluster.map(|cluster| volumes_beside([plan.volume.clone()], cluster));
        let state_dir = place_master(plan, &dir.path)?;
        let config = plan.master_config(state_dir.clone(), &plan.master, &plan.listening);
        let config = MasterConfig { beside, ..config };
        let bound = bind_master(config.clone()).await?;
        let ports =
            MasterPorts { public: bound.public_address(), cluster: bound.cluster_address() };
        let (failures, failure) = watch::channel(None);
        let opened = Arc::new(SetOnce::new());
        let opening = Opening { config, metrics: metrics.clone(), tasks: tasks.clone(), failures };
        let cell = opened.clone();
        // A stop does not wait for the opening, which leaves the files as a crash would.
        tasks.spawn_loop("master start", async move {
            match opening.run(bound).await {
                Ok(master) => drop(cell.set(master)),
                Err(cause) => opening.tasks.fail(cause),
            }
        });
        let address = address_of(ports, plan.listening.advertise.clone());
        Ok(Self { data_dir: dir.path.clone(), state_dir, opened, failure, ports, address })
    }

    /// The address at which this process contacts the master.
    pub(super) fn local_address(&self) -> ServerAddress {
        address_of(self.ports, reachable_host(self.ports.cluster))
    }

    /// Waits until the master has opened its files, or has failed to, and tells `volume` which.
    pub(super) async fn await_first_attempt(&self, volume: &VolumeServer) -> Result<(), Exit> {
        let mut failure = self.failure.clone();
        tokio::select! {
            master = self.opened.wait() => return self.attach(master, volume),
            Ok(()) = failure.changed() => self.report_failure(volume),
        }
        volume.note_own_master();
        Ok(())
    }

    /// Waits for a master whose first attempt has failed. `volume` reports the cause meanwhile.
    pub(super) async fn await_later_attempts(&self, volume: &VolumeServer) -> Result<(), Exit> {
        let mut failure = self.failure.clone();
        if failure.borrow().is_none() {
            return Ok(());
        }
        loop {
            tokio::select! {
                master = self.opened.wait() => return self.attach(master, volume),
                Ok(()) = failure.changed() => self.report_failure(volume),
            }
        }
    }

    fn report_failure(&self, volume: &VolumeServer) {
        let cause = self.failure.borrow().clone().unwrap_or_default();
        let dir = self.state_dir.display();
        let sentence = format!("disk {dir} (master {}) has failed: {cause}", self.address);
        volume.report_for_process(vec![FindingCode::DiskFailed.warning(sentence)]);
    }

    /// Connects the open master with the volume server in its process. A drain of that server can
    /// then warn that the master would stop too.
    fn attach(&self, master: &Master, volume: &VolumeServer) -> Result<(), Exit> {
        let identity =
            identity_of(&self.data_dir).map_err(|error| Exit::Failed(error.to_string()))?;
        let colocation = Colocation::SameProcess { master: self.address.to_string() };
        master
            .report_colocations(identity.map(|own| (own.server, colocation)).into_iter().collect());
        local::attach_volume_server(master, volume);
        volume.report_for_process(Vec::new());
        volume.note_own_master();
        Ok(())
    }
}

/// The background task that opens the master's files.
struct Opening {
    config: MasterConfig,
    metrics: Metrics,
    tasks: Tasks,
    failures: watch::Sender<Option<String>>,
}

impl Opening {
    /// Fails with a cause that must end the process.
    async fn run(&self, mut bound: BoundMaster) -> Result<Master, String> {
        loop {
            let opened = bound.open(Clock::System, self.metrics.clone(), &self.tasks);
            let cause = match opened.await {
                Err(error) if error.is_disk_failure() && self.config.peers.len() > 1 => {
                    one_line(&error)
                }
                opened => return opened.map_err(|error| one_line(&error)),
            };
            if self.failures.borrow().as_ref() != Some(&cause) {
                tracing::error!("this server goes on without its master, and retries: {cause}");
                self.failures.send_replace(Some(cause));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            bound =
                BoundMaster::bind(self.config.clone()).await.map_err(|error| one_line(&error))?;
        }
    }
}

/// Returns the master's directory, after recording it in the data directory `dir` if it is elsewhere.
/// A backup in `dir` must have been handed over, because its marker file has the record's name.
fn place_master(plan: &ServerPlan<'_>, dir: &Path) -> Result<PathBuf, Exit> {
    let Some(separate) = &plan.master_dirs else { return Ok(dir.join(MASTER_DIR)) };
    separate.record_in(dir).map_err(|error| {
        Exit::Failed(format!(
            "cannot record --master-dir in {}: {error}; make room in the directory, let this user \
             write to it, and mount nothing at that path",
            dir.join(MASTER_DIR).display()
        ))
    })?;
    Ok(separate.masters[0].dir.clone())
}

fn address_of(ports: MasterPorts, host: String) -> ServerAddress {
    ServerAddress { host, port: ports.public.port(), cluster_port: ports.cluster.port() }
}
