//! What the assembly of `dulse server` needs from its running masters and volume servers.

use std::net::SocketAddr;

use dulse_process::Exit;
use dulse_s3::GatewayConfig;

use crate::roles::{lifetime::RunningRoles, ready::ReadyText};

/// The masters and volume servers of a process, once they are ready.
pub(super) trait Storage: RunningRoles {
    /// The configuration with which the S3 gateway calls this process's masters and volume servers.
    fn gateway_config(&self) -> Result<GatewayConfig, Exit>;

    /// Gives the masters the gateway's port, for their status page.
    fn note_s3(&self, port: u16);

    fn ports(&self) -> BoundPorts;

    /// Adds the data directories to the ready text.
    fn describe_data(&self, ready: &mut ReadyText);
}

/// The addresses on which the process's master and volume server listen.
#[derive(Clone, Copy)]
pub(super) struct BoundPorts {
    pub(super) master: SocketAddr,
    pub(super) master_cluster: SocketAddr,
    pub(super) volume: SocketAddr,
    /// The volume server's cluster port. `None` with several disks, each of which has its own.
    pub(super) volume_cluster: Option<SocketAddr>,
}
