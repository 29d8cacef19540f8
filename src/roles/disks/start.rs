//! A server with several disks from its flags to its ready line.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use dulse_master::{MasterConfig, MasterStartError};
use dulse_s3::GatewayConfig;
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{
        address::ServerAddress,
        gateway::Caller,
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        port::Port,
        tasks::Tasks,
    },
    wire::DiskType,
};
use dulse_volume::VolumeServerConfig;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::{
    keepers::Keepers,
    machine::{Machine, TICK},
    ports::{following, reserve},
    routing::{AnyMaster, LiveRoles, LocalDisks, MasterFront, VolumeFront, cluster_front},
    survey::survey,
    upkeep,
};
use crate::{
    admin::remote_masters,
    flags::{AdminArgs, S3Settings, ServerArgs, VolumeDir},
    process::{Exit, one_line},
    roles::{
        gateway::start_s3_on,
        lifetime::{self, Running},
        listening::{self, cluster_port},
        master::{MasterPorts, master_config, master_options},
        ready::ReadyText,
        server::first_command,
        volume::{VolumePlace, volume_config, with_limits},
    },
};

/// The fewest that tolerate the loss of one.
const LOCAL_MASTERS: usize = 3;
/// Where cluster ports listen without a cluster secret.
const LOOPBACK: &str = "127.0.0.1";
/// The start waits this long for masters that are joining, and then goes on without them.
const JOIN_WAIT: Duration = Duration::from_secs(10);
const MASTER_FLAGS: [&str; 2] = ["--master-port", "--master-cluster-port"];
const VOLUME_FLAGS: [&str; 2] = ["--volume-port", "--volume-cluster-port"];

/// Flags and what follows from them.
struct Plan {
    args: ServerArgs,
    listening: Listening,
    /// The ports of the process.
    master: ServerAddress,
    /// Those of its masters, and how they listen.
    own_masters: Vec<ServerAddress>,
    master_listening: Listening,
    /// The masters on all machines.
    peers: Vec<ServerAddress>,
    volumes: Vec<ServerAddress>,
}

/// The ports of the process, other than S3's.
struct Front {
    /// With `--peers` they are the master's own.
    master: Option<(Port, Port)>,
    volume: Port,
}

/// Runs the roles of every disk until the process is told to stop.
pub(crate) fn run_on_disks(args: ServerArgs, dirs: &[PathBuf]) -> Result<(), Exit> {
    let absolute = |dir| std::path::absolute(dir).map(|dir| dir.components().collect());
    let dirs: Result<Vec<PathBuf>, _> = dirs.iter().map(absolute).collect();
    let dirs = dirs.map_err(|error| Exit::Usage(format!("invalid --dir: {error}")))?;
    let s3 = args.s3.read(&dirs)?;
    let plan = Plan::new(args, dirs.len())?;
    lifetime::run(plan.listening.tls.clone(), async |tasks| start(plan, dirs, s3, tasks).await)
}

impl Plan {
    fn new(args: ServerArgs, disks: usize) -> Result<Self, Exit> {
        let given = args.cluster.peers.clone();
        if (if given.is_empty() { disks } else { given.len() }) < LOCAL_MASTERS {
            return Err(Exit::Usage(
                "several directories need three masters to survive the loss of a disk: pass at \
                 least three --dir and no --peers, or --peers with at least three machines"
                    .to_owned(),
            ));
        }
        let listening = listening::among(&given, args.master_port, &args.listen)?;
        let address = |port, asked_for, role| {
            let (host, cluster_port) =
                (listening.advertise.clone(), cluster_port(asked_for, port, role)?);
            Ok::<_, Exit>(ServerAddress { host, port, cluster_port })
        };
        let master = address(args.master_port, args.master_cluster_port, "master")?;
        let volume = address(args.volume_port, args.volume_cluster_port, "volume")?;
        let volumes = following(&volume, disks, "volume")?;
        let mut master_listening = listening.clone();
        let (own_masters, peers) = if given.is_empty() {
            if listening.identity.is_none() {
                (master_listening.bind, master_listening.advertise) =
                    (LOOPBACK.into(), LOOPBACK.into());
            }
            let base = ServerAddress { host: master_listening.advertise.clone(), ..master.clone() };
            let own = following(&base, LOCAL_MASTERS, "master")?;
            (own.clone(), own)
        } else if given.contains(&master) {
            (vec![master.clone()], given)
        } else {
            let peers = given.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            let error = MasterStartError::NotAmongPeers { here: master.to_string(), peers };
            return Err(Exit::Usage(one_line(&error)));
        };
        Ok(Self { args, listening, master, own_masters, master_listening, peers, volumes })
    }

    /// Takes the ports of the process, and makes sure that those of its roles are free.
    async fn open_ports(&self) -> Result<Front, Exit> {
        let (at, failed) = (&self.listening, |error| Exit::Failed(one_line(&error)));
        let volume = Port::open_for_clients(at, self.args.volume_port, VOLUME_FLAGS[0]).await;
        let mut front = Front { master: None, volume: volume.map_err(failed)? };
        if self.args.cluster.peers.is_empty() {
            let public = Port::open_for_clients(at, self.master.port, MASTER_FLAGS[0]).await;
            let cluster =
                Port::open_for_cluster(at, self.master.cluster_port, MASTER_FLAGS[1]).await;
            front.master = Some((public.map_err(failed)?, cluster.map_err(failed)?));
        }
        let _masters = reserve(&self.master_listening, &self.own_masters, MASTER_FLAGS).await?;
        reserve(at, &self.volumes, VOLUME_FLAGS).await?;
        Ok(front)
    }

    fn master_configs(&self) -> Vec<MasterConfig> {
        let cluster = &self.args.cluster;
        let config = |address: &ServerAddress| {
            let ports = MasterPorts { port: address.port, cluster_port: address.cluster_port };
            MasterConfig {
                peers: self.peers.clone(),
                default_replication: self.replication(),
                ..master_config(PathBuf::new(), ports, &self.master_listening, cluster)
            }
        };
        self.own_masters.iter().map(config).collect()
    }

    fn replication(&self) -> ReplicaPlacement {
        self.args.cluster.default_replication.unwrap_or(ReplicaPlacement::from_byte(1))
    }

    fn volume_configs(&self, dirs: &[PathBuf]) -> Result<Vec<VolumeServerConfig>, Exit> {
        let dirs =
            dirs.iter().map(|path| VolumeDir { path: path.clone(), disk: DiskType::default() });
        let dirs = with_limits(dirs.collect(), &self.args.store)?;
        let config = |(dir, address): (_, &ServerAddress)| {
            let (port, cluster_port) = (address.port, address.cluster_port);
            let place =
                VolumePlace { dirs: vec![dir], port, cluster_port, masters: self.peers.clone() };
            let mut config = volume_config(place, &self.listening, self.args.store.clone());
            let front = || format!("{}:{}", address.host, self.args.volume_port);
            config.public_url.get_or_insert_with(front);
            config
        };
        Ok(dirs.into_iter().zip(&self.volumes).map(config).collect())
    }
}

async fn start(
    plan: Plan,
    dirs: Vec<PathBuf>,
    s3: S3Settings,
    tasks: &Tasks,
) -> Result<Running, Exit> {
    let volumes = plan.volume_configs(&dirs)?;
    let front = plan.open_ports().await?;
    let admin = AdminArgs::of_server(&plan.args.listen, &plan.peers);
    let (client, http) = (admin.connect()?, admin.http()?);
    let machine = Arc::new(Machine {
        state: Mutex::new(survey(&dirs, plan.own_masters.len())?),
        live: Arc::new(LiveRoles::new(plan.own_masters.len(), dirs.len())),
        dirs,
        volumes,
        masters: plan.master_configs(),
        master_options: master_options(&plan.args.cluster, plan.args.fid_api),
        fid_api: plan.args.fid_api,
        metrics: Metrics::default(),
    });
    let keepers = Keepers::spawn(&machine, tasks);
    upkeep::spawn(&machine, client.clone(), tasks);
    let volume = front.volume.address;
    front.serve(&machine, tasks);
    await_roles(&machine).await?;
    let (live, (remote_catalog, remote)) =
        (&machine.live, remote_masters(client, http, &plan.peers));
    let masters = Arc::new(AnyMaster { live: live.clone(), remote_catalog, remote });
    let volumes = Arc::new(VolumeFront(live.clone(), Caller::Gateway));
    let mut cluster = GatewayConfig::new(masters.clone(), masters, volumes);
    let (urls, turn) =
        (plan.volumes.iter().map(ServerAddress::public).collect(), AtomicUsize::new(0));
    cluster.local_volumes = Some(Arc::new(LocalDisks { live: live.clone(), urls, turn }));
    let s3 = start_s3_on(s3, cluster, &plan.listening, &machine.metrics, tasks).await?;
    live.note_s3(s3.port());
    announce(&plan, &machine, volume, s3);
    Ok(Running { disks: Some(keepers), ..Running::default() })
}

impl Front {
    fn serve(self, machine: &Machine, tasks: &Tasks) {
        let requests = |listener| RequestMetrics::register(&machine.metrics, listener);
        let (live, clock) = (|| machine.live.clone(), || Clock::System);
        self.volume.serve(VolumeFront(live(), Caller::Public), requests("volume"), clock(), tasks);
        if let Some((public, cluster)) = self.master {
            public.serve(MasterFront(live()), requests("master"), clock(), tasks);
            cluster.serve_cluster(
                cluster_front(live()),
                requests("master_cluster"),
                clock(),
                tasks,
            );
        }
    }
}

/// Waits until a leader has acknowledged every volume server that can run. An error if none can.
async fn await_roles(machine: &Machine) -> Result<(), Exit> {
    loop {
        let (is_examined, expected) = {
            let state = machine.state.lock();
            let disks = state.seats().map(|seat| seat.disk);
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
        if is_examined && expected.into_iter().all(is_ready) {
            break;
        }
        sleep(TICK).await;
    }
    let joined = async {
        while !machine.live.masters().iter().all(|master| master.is_voter()) {
            sleep(TICK).await;
        }
    };
    drop(timeout(JOIN_WAIT, joined).await);
    Ok(())
}

fn announce(plan: &Plan, machine: &Machine, volume: SocketAddr, s3: SocketAddr) {
    let (at, mut ready) = (&plan.listening, ReadyText::default());
    let url = listening::url(at, SocketAddr::new(volume.ip(), plan.master.port));
    let cluster_ip = if at.identity.is_some() { volume.ip() } else { [127, 0, 0, 1].into() };
    ready.listener("master", &url, SocketAddr::new(cluster_ip, plan.master.cluster_port));
    ready.line("volume server", &listening::url(at, volume));
    ready.s3(&listening::url(at, s3));
    for (disk, dir) in machine.dirs.iter().enumerate() {
        match machine.live.volume(disk) {
            Some(live) => ready.room(&live.server.room()),
            None => {
                let why = machine.failure(disk).unwrap_or_default();
                ready.line("data", &format!("{}   cannot be used: {why}", dir.display()));
            }
        }
    }
    ready.copies(plan.replication());
    ready.attempt(&first_command(&plan.args, &url));
    ready.print();
}
