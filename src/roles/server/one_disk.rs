//! The storage of a server with one directory: a master, and a volume server that reaches it locally.
//!
//! Both run as tasks of the process, which ends if either fails. The master opens its files while
//! the volume server starts, and the volume server and the gateway use the other masters meanwhile.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_master::{BoundMaster, Colocation, Master, MasterConfig, MasterOptions};
use dulse_process::{Exit, one_line};
use dulse_routing::{local, own_master::OwnMasterOrPeers, remote::remote_masters};
use dulse_s3::GatewayConfig;
use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, metrics::Metrics, tasks::Tasks},
};
use dulse_volume::{
    config::DirConfig,
    disk::{cluster_of, identity_of},
    server::VolumeServer,
};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::{
    master_dirs::MASTER_DIR,
    plan::{ServerPlan, volumes_beside},
    storage::{BoundPorts, MasterPorts, Storage},
};
use crate::{
    flags::AdminArgs,
    roles::{
        in_place_restore::{InPlaceRestore, StartedRestore},
        lifetime::RunningRoles,
        master::bind_master,
        ready::{ReadyText, reachable_host},
        volume::start_volume,
    },
};

pub(super) struct OneDisk {
    dir: PathBuf,
    volume: VolumeServer,
    /// The master, once it has opened its files.
    master: Arc<SetOnce<Master>>,
    master_ports: MasterPorts,
    /// The address that the master advertises.
    master_address: ServerAddress,
    /// The gateway's access to the masters. `None` if there are no others.
    any_master: Option<Arc<OwnMasterOrPeers>>,
    /// The restore of a backup in the directory, until the volume server is ready for its last step.
    restore: Mutex<Option<StartedRestore>>,
}

impl OneDisk {
    /// Starts the volume server, while the master opens its files in the background.
    pub(super) async fn start(
        plan: &ServerPlan<'_>,
        dir: &Path,
        dirs: Vec<DirConfig>,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let ServerPlan { args, listening, .. } = plan;
        let restore = InPlaceRestore::find(&dirs)?;
        let beside =
            cluster_of(&dirs).map(|cluster| volumes_beside([plan.volume.clone()], cluster));
        let config = plan.master_config(place_master(plan, dir)?, &plan.master, listening);
        let bound = bind_master(MasterConfig { beside, ..config }).await?;
        let ports =
            MasterPorts { public: bound.public_address(), cluster: bound.cluster_address() };
        let master = open_in_background(bound, plan.master_options()?, metrics, tasks);
        let advertised = address_of(ports, listening.advertise.clone());
        let others = plan.other_masters();
        // The volume server contacts this process's master at its local address.
        let masters = [&[address_of(ports, reachable_host(ports.cluster))], &others[..]].concat();
        // The public port need not listen where the cluster port does.
        let reachable = [&masters[..], std::slice::from_ref(&advertised)].concat();
        let restore = restore.begin(&args.listen, &reachable, &args.s3.catalog).await?;
        let any_master = if others.is_empty() {
            None
        } else {
            let admin = AdminArgs::of_server(&args.listen, &others);
            let (catalog, peers) = remote_masters(admin.connect()?, admin.http()?, &others);
            Some(Arc::new(OwnMasterOrPeers::new(master.clone(), catalog, peers)))
        };
        let config = plan.volume_config(dirs, &plan.volume, masters);
        let mut options = plan.volume_options;
        options.awaits_own_master = true;
        Ok(Self {
            dir: dir.to_owned(),
            volume: start_volume(config, options, metrics, tasks).await?,
            master,
            master_ports: ports,
            master_address: advertised,
            any_master,
            restore: Mutex::new(Some(restore)),
        })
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

/// Opens the master's files, and puts the master into the returned cell. A failure stops `tasks`.
fn open_in_background(
    bound: BoundMaster,
    options: MasterOptions,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Arc<SetOnce<Master>> {
    let cell = Arc::new(SetOnce::new());
    let opened = cell.clone();
    let metrics = metrics.clone();
    let inner = tasks.clone();
    // A stop does not wait for the opening, which leaves the files as a crash would.
    tasks.spawn_loop("master start", async move {
        match bound.open(options, Clock::System, metrics, &inner).await {
            Ok(master) => drop(opened.set(master)),
            Err(error) => inner.fail(one_line(&error)),
        }
    });
    cell
}

impl Storage for OneDisk {
    async fn await_volumes(&self) -> Result<(), Exit> {
        self.volume.ready().await;
        if self.any_master.is_none() {
            self.master.wait().await.finalize_upgrade_if_alone().await;
        }
        let restore = self.restore.lock().take();
        match restore {
            Some(restore) => restore.finish().await,
            None => Ok(()),
        }
    }

    async fn await_master(&self) -> Result<(), Exit> {
        let master = self.master.wait().await;
        report_colocation(master, &self.dir, &self.master_address)?;
        local::attach_volume_server(master, &self.volume);
        self.volume.note_own_master();
        // The master may still be alone, if those in `--peers` have not joined.
        if self.any_master.is_some() {
            self.volume.ready().await;
            master.finalize_upgrade_if_alone().await;
        }
        Ok(())
    }

    fn gateway_config(&self) -> Result<GatewayConfig, Exit> {
        match (&self.any_master, self.master.get()) {
            (Some(any), _) => local::gateway_config_with(any.clone(), any.clone(), &self.volume),
            (None, Some(master)) => local::gateway_config(master, &self.volume),
            (None, None) => Err(Exit::Failed(
                "cannot start the S3 gateway: the master is not running".to_owned(),
            )),
        }
    }

    fn note_s3(&self, port: u16) {
        if let Some(master) = self.master.get() {
            master.note_s3(port);
        }
    }

    fn ports(&self) -> BoundPorts {
        BoundPorts {
            master: Some(self.master_ports),
            volume: self.volume.public_address(),
            volume_cluster: Some(self.volume.cluster_address()),
        }
    }

    fn describe_data(&self, ready: &mut ReadyText) {
        ready.data_dirs(&self.volume.room());
    }
}

impl RunningRoles for OneDisk {
    async fn hand_over_leadership(&self) {
        let Some(master) = self.master.get() else { return };
        // Report now: the volume server's last heartbeat would come too late for a master in this
        // process, whose marks would then miss the last writes.
        self.volume.flush_reports().await;
        master.hand_over_leadership().await;
    }

    /// Stops the volume server first, because it reports its stop to the master, and then the
    /// master.
    async fn close(self) {
        self.volume.close().await;
        if let Some(master) = self.master.get() {
            master.stop().await;
        }
    }
}

/// Tells the master that it shares a process with the volume server in `dir`, so that a drain of
/// that server can warn that the master would stop too.
fn report_colocation(master: &Master, dir: &Path, address: &ServerAddress) -> Result<(), Exit> {
    let identity = identity_of(dir).map_err(|error| Exit::Failed(error.to_string()))?;
    let colocation = Colocation::SameProcess { master: address.to_string() };
    master.report_colocations(identity.map(|own| (own.server, colocation)).into_iter().collect());
    Ok(())
}

fn address_of(ports: MasterPorts, host: String) -> ServerAddress {
    ServerAddress { host, port: ports.public.port(), cluster_port: ports.cluster.port() }
}
