//! What the assembly of `dulse server` needs from its running masters and volume servers.

use std::{net::SocketAddr, sync::Arc};

use dulse_catalog::Catalog;
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::process::Exit;

use crate::roles::{lifetime::RunningRoles, ready::ReadyText};

/// The gateway's way to the catalog, and to the masters' other routes.
pub(super) type MasterAccess = (Arc<dyn Catalog>, Arc<dyn HttpTransport>);

/// The masters and volume servers of a process. A master may take minutes to open its catalog, so
/// the others do not wait for it.
pub(super) trait Storage: RunningRoles {
    /// Waits until the volume servers take writes, through any master, and any backup in the data
    /// directories is restored. The S3 gateway can start then.
    async fn await_volumes(&self) -> Result<(), Exit>;

    /// Waits until the master's port of this process serves, or its master has failed to start.
    async fn await_master(&self) -> Result<(), Exit>;

    /// Waits for a master that the process has started without, unless a supervisor does.
    async fn await_failed_master(&self) -> Result<(), Exit> {
        Ok(())
    }

    /// The configuration with which the S3 gateway calls this process's masters and volume servers.
    fn gateway_config(&self) -> Result<GatewayConfig, Exit>;

    /// Gives this process's masters the gateway's port, for their status page.
    fn note_s3(&self, port: u16);

    fn ports(&self) -> BoundPorts;

    /// Adds the data directories to the ready text.
    fn describe_data(&self, ready: &mut ReadyText);
}

/// The addresses on which the process's master and volume server listen.
#[derive(Clone, Copy)]
pub(super) struct BoundPorts {
    /// `None` if the process runs no master.
    pub(super) master: Option<MasterPorts>,
    pub(super) volume: SocketAddr,
    /// The volume server's cluster port. `None` with several disks, each of which has its own.
    pub(super) volume_cluster: Option<SocketAddr>,
}

#[derive(Clone, Copy)]
pub(super) struct MasterPorts {
    pub(super) public: SocketAddr,
    pub(super) cluster: SocketAddr,
}
