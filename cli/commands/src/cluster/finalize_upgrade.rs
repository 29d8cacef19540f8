//! `dulse cluster finalize-upgrade`: raises the cluster's feature level.

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    wire::{FeatureLevel, FinalizedUpgrade},
};

use crate::{output::say, runtime::succeed_if};

/// Finish an upgrade, once every server and gateway runs this version.
///
/// This turns on the version's formats and rules, by raising the cluster's feature level. It is
/// refused while a master or volume server is older or unreachable. It cannot be undone: older
/// versions are refused afterwards.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse cluster finalize-upgrade --master a:9333")]
pub struct FinalizeUpgradeArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl FinalizeUpgradeArgs {
    /// Finalizes the upgrade and prints the resulting level. It is incomplete below this program's level,
    /// which a leader of an earlier release does not know.
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.admin.connect()?;
        let finalized = client.finalize_upgrade().await.map_err(failed)?;
        let FinalizedUpgrade { previous_level, feature_level } = finalized;
        let is_complete = feature_level >= FeatureLevel::HIGHEST;
        if self.output.json {
            say::json(&finalized)?;
        } else if previous_level != feature_level {
            say::line(&format!(
                "raised the feature level from {previous_level} to {feature_level}"
            ))?;
        } else if is_complete {
            say::line(&format!("the cluster is already at feature level {feature_level}"))?;
        }
        if !is_complete {
            eprintln!(
                "error: the leader runs an earlier release, which lacks feature level {}: upgrade every \
             server, and run this again",
                FeatureLevel::HIGHEST
            );
        }
        succeed_if(is_complete)
    }
}
