//! The arguments of `dulse s3`, and its list of subcommands.

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::GatewayArgs;
use dulse_shared::{net::peer::connect_patiently, process::Exit};

use super::{
    apply::ApplyArgs,
    catalog::{self, CatalogCommand},
    dialect::DialectArgs,
    env::EnvArgs,
    identities::{GroupCommand, PolicyCommand, ProviderCommand, RoleCommand},
    import::ImportArgs,
    keys::{self, KeyCommand},
    maintenance::{CheckArgs, ConfirmClockArgs, PurgeArgs, RebuildArgs},
    master_keys::MasterKeyCommand,
    replication::{self, ReplicationCommand},
    targets::{self, TargetCommand},
    usage::{self, UsageCommand},
    users::{self, UserCommand},
};
use crate::runtime::{run_interruptible, run_with_signals};

/// Administer S3, or run a standalone S3 gateway.
///
/// Every `dulse server` includes a gateway. A standalone one waits at start until a master is reachable.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  \
        dulse s3 env\n  \
        dulse s3 key list\n  \
        dulse s3 --master 10.0.0.1:9333,10.0.0.2:9333 --ip 10.0.0.9",
    args_conflicts_with_subcommands = true
)]
pub struct S3GatewayArgs {
    #[command(subcommand)]
    pub command: Option<S3Command>,
    #[command(flatten)]
    pub gateway: GatewayArgs,
}

/// Administer S3.
#[derive(Debug, Subcommand)]
pub enum S3Command {
    Env(EnvArgs),
    Apply(ApplyArgs),
    Import(Box<ImportArgs>),
    Dialect(DialectArgs),
    #[command(subcommand)]
    Key(KeyCommand),
    #[command(subcommand)]
    User(UserCommand),
    #[command(subcommand)]
    Group(GroupCommand),
    #[command(subcommand)]
    Role(RoleCommand),
    #[command(subcommand)]
    Policy(PolicyCommand),
    #[command(subcommand)]
    Provider(ProviderCommand),
    CanI(users::CanIArgs),
    #[command(flatten)]
    Usage(UsageCommand),
    #[command(subcommand)]
    MasterKey(MasterKeyCommand),
    #[command(subcommand)]
    Catalog(CatalogCommand),
    #[command(subcommand)]
    Target(TargetCommand),
    #[command(subcommand)]
    Replication(ReplicationCommand),
    Check(CheckArgs),
    Rebuild(RebuildArgs),
    Purge(PurgeArgs),
    ConfirmClock(ConfirmClockArgs),
}

impl S3Command {
    pub fn run_to_end(self) -> Result<(), Exit> {
        connect_patiently();
        match self {
            Self::Catalog(CatalogCommand::Test(args)) => {
                run_with_signals(async |mut signals| args.run(signals.next()).await)
            }
            command => run_interruptible(command.run()),
        }
    }

    async fn run(self) -> Result<(), Exit> {
        match self {
            Self::Env(args) => args.run().await,
            Self::Apply(args) => args.run().await,
            Self::Import(args) => Box::pin(args.run()).await,
            Self::Dialect(args) => args.run().await,
            Self::Key(command) => keys::run(command).await,
            Self::User(command) => users::run(command).await,
            Self::Group(command) => command.run().await,
            Self::Role(command) => command.run().await,
            Self::Policy(command) => command.run().await,
            Self::Provider(command) => command.run().await,
            Self::CanI(args) => users::can_i(args).await,
            Self::Usage(command) => usage::run(command).await,
            Self::MasterKey(MasterKeyCommand::List(args)) => args.run().await,
            Self::MasterKey(MasterKeyCommand::Add(args)) => args.run(),
            Self::Catalog(command) => catalog::run(command).await,
            Self::Target(command) => targets::run(command).await,
            Self::Replication(command) => replication::run(command).await,
            Self::Check(args) => args.run().await,
            Self::Rebuild(args) => args.run().await,
            Self::Purge(args) => args.run().await,
            Self::ConfirmClock(args) => args.run().await,
        }
    }
}
