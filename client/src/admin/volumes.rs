//! The leader's list of the cluster's volumes.

use std::time::Duration;

use dulse_shared::{
    net::peer::PeerError,
    wire::{Inventory, Problem, route},
};

use crate::{error::ClientError, files::client::Client};

const CALL_LIMIT: Duration = Duration::from_secs(60);

impl Client {
    /// Fetches the cluster's settings and volumes. Fails if its feature level is too low for this version.
    pub async fn inventory(&self) -> Result<Inventory, ClientError> {
        let route = route::INVENTORY;
        let listed: Inventory = self.post_to_the_leader(route, &(), CALL_LIMIT).await?;
        listed.settings.feature_level.require_lowest().map_err(|Problem { code, message }| {
            PeerError::Refused {
                url: route.to_owned(),
                status: code.status(),
                code: Some(code),
                message,
            }
        })?;
        Ok(listed)
    }
}
