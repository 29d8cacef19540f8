//! The addresses of `dulse server`, and the configuration of its roles. Nothing here starts a role.

use std::path::PathBuf;

use dulse_master::{MasterConfig, MasterOptions, VolumesBeside};
use dulse_shared::{
    id::ClusterId,
    net::{address::ServerAddress, listening::Listening, tasks::Tasks, trust::TrustedClients},
    process::Exit,
    wire::DiskType,
};
use dulse_volume::{DirConfig, VolumeOptions, VolumeServerConfig};

use super::{master_dirs::MasterDirs, storage::MasterAccess};
use crate::{
    flags::{AdminArgs, ServerArgs, VolumeDir},
    roles::{
        listening::{self, cluster_port},
        master::{master_config, master_options},
        volume::{volume_config, volume_options, with_limits},
    },
    routing::remote::{remote_masters, wait_for_cluster},
};

/// The flags of `dulse server`, and the addresses derived from them.
pub(super) struct ServerPlan<'a> {
    pub(super) args: &'a ServerArgs,
    pub(super) listening: Listening,
    /// False on a machine that `--peers` does not list.
    pub(super) has_master: bool,
    /// The master's advertised address. A port may still be 0, for the system to choose.
    pub(super) master: ServerAddress,
    pub(super) volume: ServerAddress,
    master_options: MasterOptions,
    trusted_clients: TrustedClients,
    volume_options: VolumeOptions,
    /// The directories of `--master-dir`. `None` if the masters are in the data directories.
    pub(super) master_dirs: Option<MasterDirs>,
}

impl<'a> ServerPlan<'a> {
    pub(super) fn new(args: &'a ServerArgs, has_master: bool) -> Result<Self, Exit> {
        let listening = if has_master {
            listening::for_master(&args.cluster.peers, args.master_port, &args.listen)?
        } else {
            listening::for_non_master(&args.cluster.peers, &args.listen)?
        };
        if !args.cluster.trusted_uploads_only {
            listening::warn_of_open_writes(&listening, args.fid_api);
        }
        let address = |port, given, role| {
            let host = listening.advertise.clone();
            let cluster_port = cluster_port(given, port, role)?;
            Ok::<_, Exit>(ServerAddress { host, port, cluster_port })
        };
        let master = address(args.master_port, args.master_cluster_port, "master")?;
        let volume = address(args.volume_port, args.volume_cluster_port, "volume")?;
        let mut volume_options = volume_options(args.fid_api, &args.store, &listening)?;
        volume_options.is_beside_master = has_master;
        let master_options = if has_master {
            master_options(&args.cluster, args.fid_api)?
        } else {
            MasterOptions::default()
        };
        Ok(Self {
            trusted_clients: args
                .cluster
                .trusted_clients(&master_options, volume_options.distrusts_owner)?,
            args,
            listening,
            has_master,
            master,
            volume,
            master_options,
            volume_options,
            master_dirs: None,
        })
    }

    pub(super) fn master_config(
        &self,
        dir: PathBuf,
        address: &ServerAddress,
        listening: &Listening,
    ) -> MasterConfig {
        master_config(
            dir,
            address,
            listening,
            &self.args.cluster,
            self.master_options,
            self.trusted_clients.clone(),
        )
    }

    /// The masters in `--peers` that are not in this process.
    pub(super) fn other_masters(&self) -> Vec<ServerAddress> {
        self.args.cluster.peers.iter().filter(|peer| **peer != self.master).cloned().collect()
    }

    /// Connects the gateway to masters in other processes. A server without a master uses them for
    /// good, so it waits for one, and then follows the cluster's list of them.
    pub(super) async fn remote_masters(
        &self,
        masters: &[ServerAddress],
        tasks: &Tasks,
    ) -> Result<MasterAccess, Exit> {
        let admin = AdminArgs::of_server(&self.args.listen, masters);
        if self.has_master {
            return Ok(remote_masters(admin.connect()?, masters));
        }
        let named = masters.iter().map(ServerAddress::to_string).collect();
        let remote = wait_for_cluster(admin.connect()?, named, tasks).await;
        Ok((remote.catalog, remote.master))
    }

    pub(super) fn volume_config(
        &self,
        dirs: Vec<DirConfig>,
        address: &ServerAddress,
        masters: Vec<ServerAddress>,
    ) -> VolumeServerConfig {
        // The public URL has the port of the process, which several disks share.
        let config = volume_config(
            dirs,
            &self.volume,
            masters,
            &self.listening,
            self.args.store.clone(),
            self.volume_options,
        );
        VolumeServerConfig { port: address.port, cluster_port: address.cluster_port, ..config }
    }
}

/// Pairs each data directory of `dulse server` with its limits on volumes and free space.
pub(super) fn dir_configs(dirs: &[PathBuf], args: &ServerArgs) -> Result<Vec<DirConfig>, Exit> {
    let dir = |path: &PathBuf| VolumeDir { path: path.clone(), disk: DiskType::default() };
    with_limits(dirs.iter().map(dir).collect(), &args.store)
}

/// Builds the setting that tells a master that the volume servers in its process belong to
/// `cluster`. A master that has lost its state then does not found a new cluster beside their
/// volumes.
pub(super) fn volumes_beside(
    servers: impl IntoIterator<Item = ServerAddress>,
    cluster: ClusterId,
) -> VolumesBeside {
    let servers: Vec<String> = servers.into_iter().map(|server| server.to_string()).collect();
    VolumesBeside { server: servers.join(","), cluster }
}
