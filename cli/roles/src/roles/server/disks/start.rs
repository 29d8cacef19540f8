//! Starts the storage of a server with several disks: its ports, then its supervised roles.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use dulse_s3::GatewayConfig;
use dulse_shared::{
    id::ReplicaPlacement,
    net::{address::ServerAddress, metrics::Metrics, port::Port, tasks::Tasks},
    process::{Exit, one_line},
};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::{
    discovery::discover,
    machine::{Machine, TICK},
    maintenance,
    plan::DiskPlan,
    ports::reserve,
    supervisor::Supervisor,
};
use crate::{
    flags::AdminArgs,
    roles::{
        lifetime::RunningRoles,
        ready::ReadyText,
        server::{
            plan::ServerPlan,
            storage::{BoundPorts, MasterPorts, Storage},
        },
    },
    routing::disks::{self, LiveRoles, LocalDisks, LocalOrRemoteMaster},
};

/// How long the start waits for joining masters to become voters before it continues without them.
const JOIN_WAIT: Duration = Duration::from_secs(10);
const MASTER_FLAGS: [&str; 2] = ["--master-port", "--master-cluster-port"];
const VOLUME_FLAGS: [&str; 2] = ["--volume-port", "--volume-cluster-port"];

pub(in crate::roles::server) struct SeveralDisks {
    machine: Arc<Machine>,
    supervisor: Supervisor,
    ports: BoundPorts,
    replication: ReplicaPlacement,
    /// Routes the S3 gateway's calls to a running master.
    any_master: Arc<LocalOrRemoteMaster>,
    local_disks: Arc<LocalDisks>,
}

impl SeveralDisks {
    /// Starts the supervisor of the masters and volume servers on `dirs`.
    pub(in crate::roles::server) async fn start(
        plan: &DiskPlan<'_>,
        dirs: Vec<PathBuf>,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let volumes = plan.volume_configs(&dirs)?;
        let process_ports = ProcessPorts::open(plan).await?;
        let admin = AdminArgs::of_server(&plan.server.args.listen, &plan.peers);
        let client = admin.connect()?;
        // A call to this process's master would wait until that has opened its files.
        let mut others = plan.server.other_masters();
        if others.is_empty() {
            others.clone_from(&plan.peers);
        }
        let machine = Arc::new(Machine {
            state: Mutex::new(discover(&dirs, plan.own_masters.len())?),
            live: Arc::new(LiveRoles::new(plan.own_masters.len(), dirs.len())),
            dirs,
            volumes,
            masters: plan.master_configs(),
            master_dirs: plan.server.master_dirs.clone(),
            metrics: metrics.clone(),
        });
        let supervisor = Supervisor::spawn(&machine, tasks);
        maintenance::spawn(&machine, client, tasks);
        let ports = process_ports.addresses(&plan.server);
        process_ports.serve(&machine, tasks);
        let (remote_catalog, remote) = plan.server.remote_masters(&others, tasks).await?;
        let any_master =
            Arc::new(LocalOrRemoteMaster { live: machine.live.clone(), remote_catalog, remote });
        let local_disks = Arc::new(LocalDisks {
            live: machine.live.clone(),
            urls: plan.volumes.iter().map(ServerAddress::public).collect(),
            turn: AtomicUsize::new(0),
        });
        Ok(Self {
            machine,
            supervisor,
            ports,
            replication: plan.replication(),
            any_master,
            local_disks,
        })
    }
}

impl Storage for SeveralDisks {
    async fn await_volumes(&self) -> Result<(), Exit> {
        await_volume_servers(&self.machine).await
    }

    async fn await_master(&self) -> Result<(), Exit> {
        let live = &self.machine.live;
        // A master can join only once there is a leader, which ready volume servers prove.
        await_volume_servers(&self.machine).await?;
        live.opened().await;
        let joined = async {
            while !live.masters().iter().all(|master| master.is_voter()) {
                sleep(TICK).await;
            }
        };
        drop(timeout(JOIN_WAIT, joined).await);
        Ok(())
    }

    fn gateway_config(&self) -> Result<GatewayConfig, Exit> {
        Ok(disks::gateway_config(self.any_master.clone(), self.local_disks.clone()))
    }

    fn note_s3(&self, port: u16) {
        self.machine.live.note_s3(port);
    }

    fn ports(&self) -> BoundPorts {
        self.ports
    }

    fn describe_data(&self, ready: &mut ReadyText) {
        for (disk, dir) in self.machine.dirs.iter().enumerate() {
            match self.machine.live.volume(disk) {
                Some(live) => ready.data_dirs(&live.server.room()),
                None => {
                    let why = self.machine.failure(disk).unwrap_or_default();
                    ready.line("data", &format!("{}   cannot be used: {why}", dir.display()));
                }
            }
        }
        if self.ports.master.is_some() {
            ready.replicas(self.replication);
        }
    }
}

impl RunningRoles for SeveralDisks {
    async fn hand_over_leadership(&self) {
        self.supervisor.hand_over_leadership().await;
    }

    async fn close(self) {
        self.supervisor.stop().await;
    }
}

/// The ports that belong to the process rather than to one disk's role, other than S3's.
struct ProcessPorts {
    /// The master's public and cluster ports. None with `--peers`, where the only master opens them
    /// itself.
    master: Option<(Port, Port)>,
    volume: Port,
}

impl ProcessPorts {
    /// Binds the ports of the process, and checks that those of its roles are free.
    async fn open(plan: &DiskPlan<'_>) -> Result<Self, Exit> {
        let ServerPlan { args, listening: at, master, volume, .. } = &plan.server;
        let failed = |error| Exit::Failed(one_line(&error));
        let volume = Port::open_for_clients(at, volume.port, VOLUME_FLAGS[0]).await;
        let mut ports = Self { master: None, volume: volume.map_err(failed)? };
        if args.cluster.peers.is_empty() {
            let public = Port::open_for_clients(at, master.port, MASTER_FLAGS[0]).await;
            let cluster = Port::open_for_cluster(at, master.cluster_port, MASTER_FLAGS[1]).await;
            ports.master = Some((public.map_err(failed)?, cluster.map_err(failed)?));
        }
        let _masters = reserve(&plan.master_listening, &plan.own_masters, MASTER_FLAGS).await?;
        reserve(at, &plan.volumes, VOLUME_FLAGS).await?;
        Ok(ports)
    }

    fn addresses(&self, plan: &ServerPlan<'_>) -> BoundPorts {
        let volume = self.volume.address;
        let cluster_ip =
            if plan.listening.identity.is_some() { volume.ip() } else { [127, 0, 0, 1].into() };
        BoundPorts {
            master: plan.has_master.then(|| MasterPorts {
                public: SocketAddr::new(volume.ip(), plan.master.port),
                cluster: SocketAddr::new(cluster_ip, plan.master.cluster_port),
            }),
            volume,
            volume_cluster: None,
        }
    }

    fn serve(self, machine: &Machine, tasks: &Tasks) {
        disks::serve(&machine.live, self.volume, self.master, &machine.metrics, tasks);
    }
}

/// Waits until a leader has acknowledged every volume server that can run. Fails if none can run.
async fn await_volume_servers(machine: &Machine) -> Result<(), Exit> {
    loop {
        let (is_examined, expected) = {
            let state = machine.state.lock();
            let disks = state.mounted_disks().map(|mounted| mounted.disk);
            let disks = disks.filter(|disk| state.disks[*disk].volume_failure.is_none());
            (state.is_examined(), disks.collect::<Vec<_>>())
        };
        if is_examined && expected.is_empty() {
            return Err(Exit::Failed(format!(
                "no disk is usable: {}",
                machine.failures().join("; ")
            )));
        }
        let is_ready = |disk| machine.live.volume(disk).is_some_and(|live| live.is_ready);
        // The other disks can serve without a rejected one, as they do without a failed one.
        let is_rejected =
            |disk| machine.live.volume(disk).is_some_and(|live| live.server.is_rejected());
        let is_settled = |disk: &usize| is_ready(*disk) || is_rejected(*disk);
        if is_examined && expected.iter().all(is_settled) && expected.into_iter().any(is_ready) {
            return Ok(());
        }
        sleep(TICK).await;
    }
}
