//! The storage of a server with one volume server, and with a master unless `--peers` omits the
//! machine. The process ends if a running one of them fails.

use std::sync::Arc;

use dulse_master::Master;
use dulse_s3::GatewayConfig;
use dulse_shared::{
    net::{metrics::Metrics, tasks::Tasks},
    process::Exit,
};
use dulse_volume::{config::DirConfig, server::VolumeServer};
use parking_lot::Mutex;

use super::{
    own_master::OwnMaster,
    plan::ServerPlan,
    storage::{BoundPorts, MasterAccess, Storage},
};
use crate::{
    roles::{
        in_place_restore::{InPlaceRestore, StartedRestore},
        lifetime::RunningRoles,
        ready::ReadyText,
        volume::start_volume,
    },
    routing::{local, own_master::OwnMasterOrPeers},
};

pub(super) struct OneDisk {
    volume: VolumeServer,
    master: Option<OwnMaster>,
    /// The gateway's access to the masters. `None` if this process has the only one.
    any_master: Option<MasterAccess>,
    /// The restore of a backup in the directory, until the volume server is ready for its last step.
    restore: Mutex<Option<StartedRestore>>,
}

impl OneDisk {
    /// Starts the volume server, while the master opens its files in the background. Only a server
    /// without a master may have several `dirs`.
    pub(super) async fn start(
        plan: &ServerPlan<'_>,
        dirs: Vec<DirConfig>,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let args = plan.args;
        let restore = InPlaceRestore::find(&dirs)?;
        let master = if plan.has_master {
            Some(OwnMaster::start(plan, &dirs[0], metrics, tasks).await?)
        } else {
            None
        };
        let others = plan.other_masters();
        let own = master.iter().map(OwnMaster::local_address);
        let masters: Vec<_> = own.chain(others.iter().cloned()).collect();
        // The public port need not listen where the cluster port does.
        let advertised = master.iter().map(|own| own.address.clone());
        let reachable: Vec<_> = masters.iter().cloned().chain(advertised).collect();
        let restore = restore.begin(&args.listen, &reachable, &args.s3.catalog).await?;
        let mut config = plan.volume_config(dirs, &plan.volume, masters);
        config.options.awaits_own_master = plan.has_master;
        let volume = start_volume(config, metrics, tasks).await?;
        let any_master = match &master {
            Some(_) if others.is_empty() => None,
            Some(own) => {
                let (catalog, peers) = plan.remote_masters(&others, tasks).await?;
                let any = Arc::new(OwnMasterOrPeers::new(own.opened.clone(), catalog, peers));
                Some((any.clone() as _, any as _))
            }
            None => Some(plan.remote_masters(&others, tasks).await?),
        };
        Ok(Self { volume, master, any_master, restore: Mutex::new(Some(restore)) })
    }

    fn open_master(&self) -> Option<&Master> {
        self.master.as_ref()?.opened.get()
    }
}

impl Storage for OneDisk {
    async fn await_volumes(&self) -> Result<(), Exit> {
        self.volume.ready().await;
        if let (Some(only), None) = (&self.master, &self.any_master) {
            only.opened.wait().await.record_default_replication().await;
        }
        let restore = self.restore.lock().take();
        match restore {
            Some(restore) => restore.finish().await,
            None => Ok(()),
        }
    }

    async fn await_master(&self) -> Result<(), Exit> {
        let Some(own) = &self.master else { return Ok(()) };
        own.await_first_attempt(&self.volume).await?;
        // The master may still be alone, if those in `--peers` have not joined.
        if let (Some(master), Some(_)) = (own.opened.get(), &self.any_master) {
            self.volume.ready().await;
            master.record_default_replication().await;
        }
        Ok(())
    }

    async fn await_failed_master(&self) -> Result<(), Exit> {
        match &self.master {
            Some(own) => own.await_later_attempts(&self.volume).await,
            None => Ok(()),
        }
    }

    fn gateway_config(&self) -> Result<GatewayConfig, Exit> {
        match (self.any_master.clone(), self.open_master()) {
            (Some((catalog, masters)), _) => {
                local::gateway_config_with(catalog, masters, &self.volume)
            }
            (None, Some(master)) => local::gateway_config(master, &self.volume),
            (None, None) => Err(Exit::Failed(
                "cannot start the S3 gateway: the master is not running".to_owned(),
            )),
        }
    }

    fn note_s3(&self, port: u16) {
        if let Some(master) = self.open_master() {
            master.note_s3(port);
        }
    }

    fn ports(&self) -> BoundPorts {
        BoundPorts {
            master: self.master.as_ref().map(|own| own.ports),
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
        let Some(master) = self.open_master() else { return };
        // Report now: the volume server's last heartbeat would come too late for a master in this
        // process, whose marks would then miss the last writes.
        self.volume.flush_reports().await;
        master.hand_over_leadership().await;
    }

    /// Stops the volume server first, because it reports its stop to the master, and then the
    /// master.
    async fn close(self) {
        self.volume.stop().await;
        if let Some(master) = self.open_master() {
            master.stop().await;
        }
    }
}
