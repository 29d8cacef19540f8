//! The addresses and configurations of the roles of a server with several disks.

use std::path::PathBuf;

use dulse_master::{MasterConfig, MasterStartError};
use dulse_shared::{
    id::ReplicaPlacement,
    net::{address::ServerAddress, listening::Listening},
    process::{Exit, one_line},
};
use dulse_volume::VolumeServerConfig;

use super::{discovery::master_homes, ports::following};
use crate::roles::server::plan::{ServerPlan, dir_configs};

/// The number of masters that a single machine runs: the fewest that tolerate the loss of one.
pub(in crate::roles::server) const LOCAL_MASTERS: usize = 3;
/// The address on which cluster ports listen if there is no cluster secret.
const LOOPBACK: &str = "127.0.0.1";

pub(in crate::roles::server) struct DiskPlan<'a> {
    /// The plan of the process as a whole, with the addresses that clients use.
    pub(in crate::roles::server) server: ServerPlan<'a>,
    /// The addresses of the masters in this process.
    pub(super) own_masters: Vec<ServerAddress>,
    pub(super) master_listening: Listening,
    /// The addresses of the masters on all machines.
    pub(super) peers: Vec<ServerAddress>,
    /// The address of each disk's volume server.
    pub(super) volumes: Vec<ServerAddress>,
}

impl<'a> DiskPlan<'a> {
    pub(in crate::roles::server) fn new(
        server: ServerPlan<'a>,
        disks: usize,
    ) -> Result<Self, Exit> {
        let given = server.args.cluster.peers.clone();
        if (if given.is_empty() { disks } else { given.len() }) < LOCAL_MASTERS {
            return Err(Exit::Usage(
                "several directories need three masters to survive the loss of a disk: pass at \
                 least three --dir and no --peers, or --peers with at least three machines"
                    .to_owned(),
            ));
        }
        let ServerPlan { listening, master, volume, .. } = &server;
        let volumes = following(volume, disks, "volume")?;
        let mut master_listening = listening.clone();
        let (own_masters, peers) = if given.is_empty() {
            if listening.identity.is_none() {
                (master_listening.bind, master_listening.advertise) =
                    (LOOPBACK.into(), LOOPBACK.into());
            }
            let base = ServerAddress { host: master_listening.advertise.clone(), ..master.clone() };
            let own = following(&base, LOCAL_MASTERS, "master")?;
            (own.clone(), own)
        } else if !server.has_master {
            (Vec::new(), given)
        } else if given.contains(master) {
            (vec![master.clone()], given)
        } else {
            let peers = given.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            let error = MasterStartError::NotAmongPeers { here: master.to_string(), peers };
            return Err(Exit::Usage(one_line(&error)));
        };
        Ok(Self { server, own_masters, master_listening, peers, volumes })
    }

    /// The data directory in which each of this process's masters runs without `--master-dir`.
    pub(in crate::roles::server) fn master_homes(&self, dirs: &[PathBuf]) -> Vec<Option<PathBuf>> {
        master_homes(dirs, self.own_masters.len())
    }

    pub(super) fn master_configs(&self) -> Vec<MasterConfig> {
        let config = |address| MasterConfig {
            peers: self.peers.clone(),
            default_replication: self.replication(),
            ..self.server.master_config(PathBuf::new(), address, &self.master_listening)
        };
        self.own_masters.iter().map(config).collect()
    }

    pub(super) fn replication(&self) -> ReplicaPlacement {
        self.server.args.cluster.default_replication.unwrap_or(ReplicaPlacement::from_byte(1))
    }

    pub(super) fn volume_configs(&self, dirs: &[PathBuf]) -> Result<Vec<VolumeServerConfig>, Exit> {
        let config = |(dir, address)| {
            let mut config = self.server.volume_config(vec![dir], address, self.peers.clone());
            // Clients reach every disk through the port of the process.
            let ServerAddress { host, port, .. } = &self.server.volume;
            config.public_url.get_or_insert_with(|| format!("{host}:{port}"));
            config
        };
        Ok(dir_configs(dirs, self.server.args)?
            .into_iter()
            .zip(&self.volumes)
            .map(config)
            .collect())
    }
}
