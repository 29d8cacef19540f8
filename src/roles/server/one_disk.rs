//! The storage of a server with one directory: a master, and a volume server that reaches it locally.
//!
//! Both run as tasks of the process, which ends if either fails.

use std::path::Path;

use dulse_master::{Colocation, Master, MasterConfig};
use dulse_process::Exit;
use dulse_routing::local;
use dulse_s3::GatewayConfig;
use dulse_shared::net::{
    address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks,
};
use dulse_volume::{
    config::DirConfig,
    disk::{cluster_of, identity_of},
    server::VolumeServer,
};

use super::{
    plan::{ServerPlan, volumes_beside},
    storage::{BoundPorts, MasterPorts, Storage},
};
use crate::roles::{
    in_place_restore::InPlaceRestore,
    lifetime::RunningRoles,
    master::start_master,
    ready::{ReadyText, reachable_host},
    volume::start_volume,
};

pub(super) struct OneDisk {
    volume: VolumeServer,
    master: Master,
}

impl OneDisk {
    /// Starts the master and the volume server. Returns once both are ready, and any backup in
    /// `dir` is restored.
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
        let config = plan.master_config(dir.join("master"), &plan.master, listening);
        let config = MasterConfig { beside, ..config };
        let master = start_master(config, plan.master_options()?, metrics, tasks).await?;
        let masters = masters(&master, listening, args.cluster.peers.clone());
        // The public port need not listen where the cluster port does.
        let reachable =
            [&masters[..], &[address_of(&master, listening.advertise.clone())]].concat();
        let restore = restore.begin(&args.listen, &reachable, &args.s3.catalog).await?;
        let config = plan.volume_config(dirs, &plan.volume, masters);
        let volume = start_volume(config, plan.volume_options, metrics, tasks).await?;
        report_colocation(&master, dir, listening)?;
        local::attach_volume_server(&master, &volume);
        volume.ready().await;
        master.finalize_upgrade_if_alone().await;
        restore.finish().await?;
        Ok(Self { volume, master })
    }
}

impl Storage for OneDisk {
    fn gateway_config(&self) -> Result<GatewayConfig, Exit> {
        local::gateway_config(&self.master, &self.volume)
    }

    fn note_s3(&self, port: u16) {
        self.master.note_s3(port);
    }

    fn ports(&self) -> BoundPorts {
        BoundPorts {
            master: Some(MasterPorts {
                public: self.master.public_address(),
                cluster: self.master.cluster_address(),
            }),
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
        // Report now: the volume server's last heartbeat would come too late for a master in this
        // process, whose marks would then miss the last writes.
        self.volume.flush_reports().await;
        self.master.hand_over_leadership().await;
    }

    /// Stops the volume server first, because it reports its stop to the master, and then the
    /// master.
    async fn close(self) {
        self.volume.close().await;
        self.master.close().await;
    }
}

/// Tells the master that it shares a process with the volume server in `dir`, so that a drain of
/// that server can warn that the master would stop too.
fn report_colocation(master: &Master, dir: &Path, listening: &Listening) -> Result<(), Exit> {
    let identity = identity_of(dir).map_err(|error| Exit::Failed(error.to_string()))?;
    let address = address_of(master, listening.advertise.clone()).to_string();
    let colocation = Colocation::SameProcess { master: address };
    master.report_colocations(identity.map(|own| (own.server, colocation)).into_iter().collect());
    Ok(())
}

/// The masters that the volume server contacts: first this process's own, at its local address,
/// then the other peers.
fn masters(own: &Master, listening: &Listening, peers: Vec<ServerAddress>) -> Vec<ServerAddress> {
    let advertised = address_of(own, listening.advertise.clone());
    let others = peers.into_iter().filter(|peer| *peer != advertised);
    [address_of(own, reachable_host(own.cluster_address()))].into_iter().chain(others).collect()
}

fn address_of(master: &Master, host: String) -> ServerAddress {
    let port = master.public_address().port();
    let cluster_port = master.cluster_address().port();
    ServerAddress { host, port, cluster_port }
}
