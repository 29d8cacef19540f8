//! The list of the subcommands of `dulse cluster`.

use clap::Subcommand;
use dulse_shared::process::Exit;

use super::{
    balance::BalanceArgs,
    events::EventsArgs,
    finalize_upgrade::FinalizeUpgradeArgs,
    masters::MastersCommand,
    new_secret::NewSecretArgs,
    prepare_stop::PrepareStopArgs,
    recover::RecoverArgs,
    replication::SetReplicationArgs,
    servers::{AcceptCopyArgs, DrainArgs, ForgetArgs, MaintenanceArgs},
    wait::WaitArgs,
};

/// Maintain and recover the cluster.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse cluster wait --healthy\n  \
    dulse cluster drain 10.0.0.2")]
pub enum ClusterCommand {
    Wait(WaitArgs),
    Events(EventsArgs),
    #[command(subcommand)]
    Masters(MastersCommand),
    PrepareStop(PrepareStopArgs),
    Maintenance(MaintenanceArgs),
    Balance(BalanceArgs),
    Drain(DrainArgs),
    Forget(ForgetArgs),
    AcceptCopy(AcceptCopyArgs),
    SetReplication(SetReplicationArgs),
    Recover(RecoverArgs),
    FinalizeUpgrade(FinalizeUpgradeArgs),
    NewSecret(NewSecretArgs),
}

impl ClusterCommand {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        match self {
            Self::Wait(args) => args.run().await,
            Self::Events(args) => args.run().await,
            Self::Masters(command) => command.run().await,
            Self::PrepareStop(args) => args.run().await,
            Self::Maintenance(args) => args.run().await,
            Self::Balance(args) => args.run().await,
            Self::Drain(args) => args.run().await,
            Self::Forget(args) => args.run().await,
            Self::AcceptCopy(args) => args.run().await,
            Self::SetReplication(args) => args.run().await,
            Self::Recover(args) => args.run().await,
            Self::FinalizeUpgrade(args) => args.run().await,
            Self::NewSecret(args) => args.run(),
        }
    }
}
