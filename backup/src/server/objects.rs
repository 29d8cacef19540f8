//! Reads a generation's S3 objects in this process, without a port.

use std::sync::Arc;

use dulse_s3::{Gateway, GatewayConfig, KeyFile};
use dulse_shared::{net::gateway::Caller, wire::Problem};
use dulse_volume::http::archive::ArchivePort;

use super::{catalog::ServedCatalog, volumes::Volumes};
use crate::directory::Generation;

/// Opens a gateway on a generation's catalog and needles, which refuse every write. Verifies the
/// catalog's files, and fails if they are damaged or absent. Blocks.
pub fn open_objects(
    generation: Arc<Generation>,
    key_file: Option<KeyFile>,
) -> Result<Gateway, Problem> {
    let catalog = ServedCatalog::open(&generation);
    if let Some(failure) = catalog.failure() {
        return Err(failure.clone());
    }
    let archive = Arc::new(Volumes::of(generation));
    let needles = Arc::new(ArchivePort { archive, caller: Caller::Gateway });
    let mut config = GatewayConfig::new(Arc::new(catalog), needles.clone(), needles);
    config.key_file = key_file;
    Ok(Gateway::open(config))
}
