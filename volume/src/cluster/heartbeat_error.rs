//! Why a heartbeat failed, and what the log says about it.

use dulse_shared::{
    net::{address::ServerAddress, peer::PeerError},
    wire::Code,
};

pub(super) fn log_failure(master: &ServerAddress, error: &PeerError) {
    let advice = match error {
        PeerError::Unreachable { .. } => {
            "; start the master, or specify its cluster port with --master HOST:PORT.CLUSTERPORT \
             (without --cluster-secret-file, that port listens on loopback only)"
        }
        // These errors already include their remedy.
        PeerError::Distrust { .. } | PeerError::Refused { code: Some(Code::Forbidden), .. } => "",
        _ => "; see the master's log",
    };
    tracing::warn!("heartbeat to master {master} failed: {error}{advice}");
}

/// Why a heartbeat failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReporterError {
    /// The request failed or was refused.
    #[error(transparent)]
    Master(PeerError),
    /// The master belongs to another cluster.
    #[error("{0}")]
    OtherCluster(String),
    /// The master belongs to another cluster, but is empty, and may be about to recover this
    /// server's cluster.
    #[error("{0}")]
    EmptyMaster(String),
    /// The master says that this server's data must not be served.
    #[error("{0}")]
    Refused(String),
    #[error("the cluster was recovered without it: stop it, and move its master directory aside")]
    Superseded,
    /// A fatal error is stopping the process, and its reason has already been reported.
    #[error("the server is shutting down")]
    Stopping,
}
