//! `dulse master`: configures and starts a master.

use std::{num::NonZeroU64, path::PathBuf};

use dulse_master::{BoundMaster, Master, MasterConfig, MasterOptions, MasterStartError};
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{
        address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks,
        trust::TrustedClients,
    },
    process::{Exit, failed, one_line},
    shell::ShellCommand,
};

use super::{
    lifetime::{self, RunningRoles},
    listening::{self, cluster_port, default_dir},
    minio, mounts,
    ready::ReadyText,
    volume::MAX_NEEDLE_BYTES,
};
use crate::flags::{ClusterArgs, FidApiArgs, MasterArgs, data_dir};

/// Runs a master until it is told to stop.
pub fn run_master(args: MasterArgs) -> Result<(), Exit> {
    args.memory.install()?;
    let dir = match args.dir {
        Some(dir) => data_dir(dir).map_err(Exit::Usage)?,
        None => default_dir()?.join("master"),
    };
    let cluster_port = cluster_port(args.cluster_port, args.port, "master")?;
    let listening = listening::for_master(&args.cluster.peers, args.port, &args.listen)?;
    if !args.cluster.trusted_uploads_only {
        listening::warn_of_open_writes(&listening, args.fid_api);
    }
    mounts::await_disks(std::slice::from_ref(&dir));
    minio::refuse(std::slice::from_ref(&dir))?;
    let address =
        ServerAddress { host: listening.advertise.clone(), port: args.port, cluster_port };
    let options = master_options(&args.cluster, args.fid_api)?;
    let trusted = args.cluster.trusted_clients(&options, false)?;
    let config = master_config(dir, &address, &listening, &args.cluster, options, trusted);
    lifetime::run(listening.tls.clone(), None, async |tasks| start(config, &listening, tasks).await)
}

async fn start(config: MasterConfig, listening: &Listening, tasks: &Tasks) -> Result<Master, Exit> {
    let dir = config.dir.clone();
    let bound = bind_master(config).await?;
    let opened = bound.open(Clock::System, Metrics::default(), tasks).await;
    let master = opened.map_err(failed)?;
    master.ready().await;
    let url = listening::url(listening, master.public_address());
    let mut ready = ReadyText::default();
    ready.listener("master", &url, master.cluster_address());
    ready.status_page(&url);
    ready.state(&dir);
    ready.replicas(master.default_replication());
    ready.suggest(&ShellCommand::new("curl").arg(format!("{url}/cluster/status")));
    ready.print();
    Ok(master)
}

impl RunningRoles for Master {
    async fn hand_over_leadership(&self) {
        self.leave().await;
    }

    async fn close(self) {
        self.stop().await;
    }
}

/// Builds a master's configuration from the flags. A port of 0 in `address` lets the system choose
/// one.
pub(super) fn master_config(
    dir: PathBuf,
    address: &ServerAddress,
    listening: &Listening,
    args: &ClusterArgs,
    options: MasterOptions,
    trusted_clients: TrustedClients,
) -> MasterConfig {
    MasterConfig {
        dir,
        listening: listening.clone(),
        port: address.port,
        cluster_port: address.cluster_port,
        peers: args.peers.clone(),
        beside: None,
        volume_size_limit_bytes: args.volume_size_limit.map(NonZeroU64::get),
        default_replication: replication(args),
        repair_delay: args.repair_delay,
        max_needle_bytes: MAX_NEEDLE_BYTES,
        trusted_clients,
        options,
    }
}

pub(super) fn master_options(
    args: &ClusterArgs,
    fid_api: FidApiArgs,
) -> Result<MasterOptions, Exit> {
    let mut options = args.coding.apply(MasterOptions::default());
    options.raft = args.raft.options();
    options.admin_key = args.admin_token.key()?;
    options.s3_only = fid_api.s3_only;
    options.trusted_uploads_only = args.trusted_uploads_only;
    options.is_trust_implicit = args.is_trust_implicit();
    options.keep_deleted = args.keep_deleted;
    options.is_replication_implicit = args.default_replication.is_none();
    Ok(options)
}

/// The default replication: the flag's value, or else two replicas with `--peers` and one without.
fn replication(args: &ClusterArgs) -> ReplicaPlacement {
    let others = u8::from(!args.peers.is_empty());
    args.default_replication.unwrap_or_else(|| ReplicaPlacement::from_byte(others))
}

pub(super) async fn bind_master(config: MasterConfig) -> Result<BoundMaster, Exit> {
    BoundMaster::bind(config).await.map_err(|error| match error {
        MasterStartError::NotAmongPeers { .. } => Exit::Usage(one_line(&error)),
        _ => failed(error),
    })
}
