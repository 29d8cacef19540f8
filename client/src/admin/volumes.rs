//! The leader's list of the cluster's volumes.

use std::time::Duration;

use dulse_shared::{
    net::{peer::PeerError, routes},
    wire::{Inventory, Problem},
};

use crate::{error::ClientError, files::client::Client};

const CALL_LIMIT: Duration = Duration::from_secs(60);

impl Client {
    /// Fetches the cluster's settings and volumes. Fails if its feature level is too low for this version.
    pub async fn inventory(&self) -> Result<Inventory, ClientError> {
        let listed = self.post_to_the_leader(routes::INVENTORY, &(), CALL_LIMIT).await?;
        listed.settings.feature_level.require_lowest().map_err(|Problem { code, message }| {
            PeerError::Refused {
                url: routes::INVENTORY.to_string(),
                status: code.status(),
                code: Some(code),
                message,
            }
        })?;
        Ok(listed)
    }
}
