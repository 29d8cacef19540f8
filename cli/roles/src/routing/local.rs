//! Connects the roles of a server with one volume server, which call each other without a connection.

use std::sync::Arc;

use dulse_catalog::Catalog;
use dulse_master::Master;
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::{net::gateway::LocalVolumes, process::Exit};
use dulse_volume::server::VolumeServer;

/// Lets the master pass `/submit` uploads to the volume server in this process without a
/// connection.
pub fn attach_volume_server(master: &Master, volume: &VolumeServer) {
    if let Some((port, routes)) = volume.public_routes().zip(volume.metered_routes()) {
        master.attach_volume_server(port.url(), routes);
    }
}

pub fn gateway_config(master: &Master, volume: &VolumeServer) -> Result<GatewayConfig, Exit> {
    gateway_config_with(Arc::new(master.catalog().clone()), Arc::new(master.door()), volume)
}

/// Configures a gateway beside `volume`, whose catalog and master may be on other machines.
pub fn gateway_config_with(
    catalog: Arc<dyn Catalog>,
    master: Arc<dyn HttpTransport>,
    volume: &VolumeServer,
) -> Result<GatewayConfig, Exit> {
    let volumes = volume.door().ok_or_else(|| {
        Exit::Failed(
            "cannot start the S3 gateway: the local volume server is not running".to_owned(),
        )
    })?;
    let mut config = GatewayConfig::new(catalog, master, Arc::new(volumes.clone()));
    config.local_volumes = Some(Arc::new(volumes));
    Ok(config)
}
