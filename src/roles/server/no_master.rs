//! The storage of a server that `--peers` does not list: one volume server on all its directories,
//! as `dulse volume` runs it, and the masters of other machines.

use std::sync::Arc;

use dulse_catalog::Catalog;
use dulse_process::Exit;
use dulse_routing::{local, remote::wait_for_cluster};
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::net::{address::ServerAddress, metrics::Metrics, tasks::Tasks};
use dulse_volume::{config::DirConfig, server::VolumeServer};

use super::{
    plan::ServerPlan,
    storage::{BoundPorts, Storage},
};
use crate::{
    flags::AdminArgs,
    roles::{
        in_place_restore::InPlaceRestore, lifetime::RunningRoles, ready::ReadyText,
        volume::start_volume,
    },
};

pub(super) struct NoMaster {
    volume: VolumeServer,
    catalog: Arc<dyn Catalog>,
    masters: Arc<dyn HttpTransport>,
}

impl NoMaster {
    /// Starts the volume server. Returns once it has joined the cluster, and any backup in `dirs`
    /// is restored.
    pub(super) async fn start(
        plan: &ServerPlan<'_>,
        dirs: Vec<DirConfig>,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let ServerPlan { args, listening, .. } = plan;
        let peers = &args.cluster.peers;
        tracing::info!(
            "--peers does not list this machine, so it runs no master: it joins as {}, and the \
             masters' own settings apply",
            listening.advertise
        );
        let restore = InPlaceRestore::find(&dirs)?;
        let restore = restore.begin(&args.listen, peers, &args.s3.catalog).await?;
        let config = plan.volume_config(dirs, &plan.volume, peers.clone());
        let volume = start_volume(config, plan.volume_options, metrics, tasks).await?;
        volume.ready().await;
        restore.finish().await?;
        let admin = AdminArgs::of_server(&args.listen, peers);
        let named = peers.iter().map(ServerAddress::to_string).collect();
        let remote = wait_for_cluster(admin.connect()?, admin.http()?, named, tasks).await;
        Ok(Self { volume, catalog: remote.catalog, masters: remote.master })
    }
}

impl Storage for NoMaster {
    fn gateway_config(&self) -> Result<GatewayConfig, Exit> {
        local::gateway_config_with(self.catalog.clone(), self.masters.clone(), &self.volume)
    }

    fn ports(&self) -> BoundPorts {
        BoundPorts {
            master: None,
            volume: self.volume.public_address(),
            volume_cluster: Some(self.volume.cluster_address()),
        }
    }

    fn describe_data(&self, ready: &mut ReadyText) {
        ready.data_dirs(&self.volume.room());
    }
}

impl RunningRoles for NoMaster {
    async fn close(self) {
        self.volume.close().await;
    }
}
