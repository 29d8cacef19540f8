//! `dulse cluster finalize-upgrade`: raises the cluster's feature level.

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    eprintln,
    wire::{FeatureLevel, FinalizedUpgrade},
};

use super::{Outcome, say};

/// Finalizes the upgrade and prints the resulting level. It is incomplete below this program's level,
/// which a leader of an earlier release does not know.
pub async fn finalize_upgrade(client: &Client, json: bool) -> Result<Outcome, ClientError> {
    let finalized = client.finalize_upgrade().await?;
    let FinalizedUpgrade { previous_level, feature_level } = finalized;
    let is_complete = feature_level >= FeatureLevel::HIGHEST;
    if json {
        say::json(&finalized)?;
    } else if previous_level != feature_level {
        say::data(&format!("raised the feature level from {previous_level} to {feature_level}"))?;
    } else if is_complete {
        say::data(&format!("the cluster is already at feature level {feature_level}"))?;
    }
    if !is_complete {
        eprintln!(
            "error: the leader runs an earlier release, which lacks feature level {}: upgrade every \
             server, and run this again",
            FeatureLevel::HIGHEST
        );
    }
    Ok(Outcome::of(is_complete))
}
