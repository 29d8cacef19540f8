//! `dulse server`: a master and a volume server that knows it over loopback.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use dulse_master::{Colocation, Master, MasterConfig, VolumesBeside};
use dulse_shared::{
    net::{address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks},
    wire::DiskType,
};
use dulse_volume::{
    config::{DirConfig, check_volume_size_limit},
    disk::{cluster_of, identity_of},
    server::VolumeServer,
};

use super::{
    disks::{refuse_one_of_several, run_on_disks},
    gateway::start_s3,
    lifetime::{self, Running},
    listening::{self, cluster_port, default_dir},
    master::{MasterPorts, master_config, master_options, start_master},
    mounts,
    ready::{ReadyText, reachable_host},
    volume::{MAX_NEEDLE_BYTES, VolumePlace, start_volume, volume_config, with_limits},
};
use crate::{
    admin::InPlaceRestore,
    flags::{S3Settings, ServerArgs, VolumeDir, server_dirs},
    process::Exit,
};

/// Runs both roles until the process is told to stop.
pub(crate) fn run_server(args: ServerArgs) -> Result<(), Exit> {
    if let Some(limit) = args.cluster.volume_size_limit {
        check_volume_size_limit(limit.get(), MAX_NEEDLE_BYTES, args.store.large_volumes)
            .map_err(Exit::Usage)?;
    }
    let mut dirs = server_dirs(&args.dir).map_err(Exit::Usage)?;
    if dirs.is_empty() {
        dirs.push(default_dir()?);
    }
    mounts::await_disks(&dirs);
    for dir in dirs.iter().filter(|dir| dir.join(".minio.sys").exists()) {
        tracing::warn!(
            "{} contains MinIO data, which is not imported: copy the objects with an S3 client",
            dir.display()
        );
    }
    let dir = match dirs.as_slice() {
        [dir] => dir.clone(),
        several => return run_on_disks(args, several),
    };
    refuse_one_of_several(&dir)?;
    let volumes = VolumeDir { path: dir.clone(), disk: DiskType::default() };
    let plan = Plan {
        dir,
        volume_dirs: with_limits(vec![volumes], &args.store)?,
        listening: listening::among(&args.cluster.peers, args.master_port, &args.listen)?,
        master: MasterPorts {
            port: args.master_port,
            cluster_port: cluster_port(args.master_cluster_port, args.master_port, "master")?,
        },
        volume_cluster_port: cluster_port(args.volume_cluster_port, args.volume_port, "volume")?,
        s3: args.s3.read(&dirs)?,
        args,
    };
    lifetime::run(plan.listening.tls.clone(), async |tasks| start(plan, tasks).await)
}

/// Flags and what follows from them.
struct Plan {
    dir: PathBuf,
    volume_dirs: Vec<DirConfig>,
    listening: Listening,
    master: MasterPorts,
    volume_cluster_port: u16,
    s3: S3Settings,
    args: ServerArgs,
}

impl Plan {
    /// What the volumes here say of the cluster that they belong to, for a master that may not know.
    fn volumes_beside(&self) -> Option<VolumesBeside> {
        let cluster = cluster_of(&self.volume_dirs)?;
        let host = self.listening.advertise.clone();
        let (port, cluster_port) = (self.args.volume_port, self.volume_cluster_port);
        let server = ServerAddress { host, port, cluster_port }.to_string();
        Some(VolumesBeside { server, cluster })
    }
}

/// A command to try, for the master at `url`.
pub(super) fn first_command(args: &ServerArgs, url: &str) -> String {
    let curl = args.listen.tls.authority.curl();
    match args.fid_api.s3_only {
        true => format!("{curl} {url}/cluster/health"),
        false => format!("{curl} -F file=@README.md {url}/submit"),
    }
}

async fn start(plan: Plan, tasks: &Tasks) -> Result<Running, Exit> {
    let metrics = Metrics::default();
    let peers = plan.args.cluster.peers.clone();
    let restore = InPlaceRestore::find(&plan.volume_dirs)?;
    let beside = plan.volumes_beside();
    let master =
        master_config(plan.dir.join("master"), plan.master, &plan.listening, &plan.args.cluster);
    let master = MasterConfig { beside, ..master };
    let master = start_master(
        master,
        master_options(&plan.args.cluster, plan.args.fid_api),
        &metrics,
        tasks,
    )
    .await?;
    let place = VolumePlace {
        dirs: plan.volume_dirs,
        port: plan.args.volume_port,
        cluster_port: plan.volume_cluster_port,
        masters: masters(&master, &plan.listening, peers),
    };
    // The public port need not listen where the cluster port does.
    let reachable =
        [&place.masters[..], &[address_of(&master, plan.listening.advertise.clone())]].concat();
    let restore = restore.begin(&plan.args.listen, &reachable, &plan.args.s3.catalog).await?;
    let volume = volume_config(place, &plan.listening, plan.args.store.clone());
    let volume = start_volume(volume, plan.args.fid_api, &metrics, tasks).await?;
    report_colocation(&master, &plan.dir, &plan.listening)?;
    volume.ready().await;
    master.finalize_upgrade_if_alone().await;
    restore.finish().await?;
    let s3 = start_s3(plan.s3, (&master, &volume), &plan.listening, &metrics, tasks).await?;
    announce(&master, &volume, &plan.listening, s3, &plan.args);
    Ok(Running { master: Some(master), volume: Some(volume), disks: None })
}

/// Lets a drain of the volume server in `dir` say that the master would stop with it.
fn report_colocation(master: &Master, dir: &Path, listening: &Listening) -> Result<(), Exit> {
    let identity = identity_of(dir).map_err(|error| Exit::Failed(error.to_string()))?;
    let address = address_of(master, listening.advertise.clone()).to_string();
    let colocation = Colocation::SameProcess { master: address };
    master.report_colocations(identity.map(|own| (own.server, colocation)).into_iter().collect());
    Ok(())
}

/// The master of this process where its cluster port is, the others where they are.
fn masters(own: &Master, listening: &Listening, peers: Vec<ServerAddress>) -> Vec<ServerAddress> {
    let advertised = address_of(own, listening.advertise.clone());
    let others = peers.into_iter().filter(|peer| *peer != advertised);
    [address_of(own, reachable_host(own.cluster_address()))].into_iter().chain(others).collect()
}

fn address_of(master: &Master, host: String) -> ServerAddress {
    let (port, cluster_port) = (master.public_address().port(), master.cluster_address().port());
    ServerAddress { host, port, cluster_port }
}

fn announce(
    master: &Master,
    volume: &VolumeServer,
    listening: &Listening,
    s3: SocketAddr,
    args: &ServerArgs,
) {
    let url = listening::url(listening, master.public_address());
    let mut ready = ReadyText::default();
    ready.listener("master", &url, master.cluster_address());
    let volume_url = listening::url(listening, volume.public_address());
    ready.listener("volume server", &volume_url, volume.cluster_address());
    ready.s3(&listening::url(listening, s3));
    ready.room(&volume.room());
    ready.attempt(&first_command(args, &url));
    ready.print();
}
