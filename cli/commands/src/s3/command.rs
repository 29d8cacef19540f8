//! The arguments of `dulse s3`, and its list of subcommands.

use clap::{Args, Subcommand};
use dulse_cli_roles::{
    admin::S3Data,
    flags::{GatewayArgs, KeyFileArgs, S3AdminArgs, S3DataArgs},
};
use dulse_shared::process::Exit;

use super::{
    apply::ApplyArgs,
    catalog::{self, CatalogCommand},
    dialect::DialectArgs,
    env::{parse_endpoint, print_env},
    identities::{GroupCommand, PolicyCommand, ProviderCommand, RoleCommand},
    import::ImportArgs,
    keys::{self, KeyCommand},
    maintenance::{Maintenance, RebuildArgs},
    master_keys::MasterKeyCommand,
    replication::{self, ReplicationCommand},
    targets::{self, TargetCommand},
    usage::{self, UsageCommand},
    users::{self, UserCommand},
};
use crate::{run_interruptible, run_with_signals};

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
    /// Print the endpoint and credentials as shell exports.
    #[command(before_help = "Examples:\n  \
        eval \"$(dulse s3 env)\"\n  \
        aws s3 mb s3://photos")]
    Env {
        /// S3 endpoint [default: one of the cluster's gateways that responds].
        #[arg(long, value_name = "URL", value_parser = parse_endpoint)]
        endpoint: Option<String>,
        #[command(flatten)]
        key_file: KeyFileArgs,
        #[command(flatten)]
        admin: S3AdminArgs,
    },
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
    /// Find objects that have lost their data, and data that belongs to no object.
    ///
    /// Also lists the quarantine. Exit code 1 if a needle is missing, or is unreferenced and not in
    /// quarantine.
    #[command(before_help = "Example:\n  dulse s3 check")]
    Check {
        /// Move unreferenced needles into quarantine first.
        #[arg(long)]
        quarantine: bool,
        /// Clear the finding S3_DATA_LOST even if some objects, such as locked versions, still lack
        /// their data.
        #[arg(long)]
        may_lose: bool,
        #[command(flatten)]
        data: S3DataArgs,
    },
    /// Rebuild a lost, corrupt or outdated catalog from the volumes.
    ///
    /// Prefer a backup if there is one. A rebuild deletes nothing and can be repeated. Restored
    /// objects are private, and have the tags and locks of their upload. Objects whose deletion the
    /// catalog has lost may reappear. Bucket settings, delete markers and access keys are not
    /// restored.
    #[command(before_help = "Example:\n  dulse s3 rebuild")]
    Rebuild {
        #[command(flatten)]
        options: RebuildArgs,
        #[command(flatten)]
        key_file: KeyFileArgs,
        #[command(flatten)]
        data: S3DataArgs,
    },
    /// Delete the needles in quarantine permanently, except those under object lock.
    #[command(before_help = "Examples:\n  dulse s3 purge\n  dulse s3 purge --yes")]
    Purge {
        /// Delete the needles, instead of only listing them.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        data: S3DataArgs,
    },
    /// Trust this machine's clock for lifecycle rules and object lock.
    ///
    /// This sets the cluster's trusted time to that clock.
    #[command(before_help = "Examples:\n  dulse s3 confirm-clock\n  dulse s3 confirm-clock --yes")]
    ConfirmClock {
        /// Set the trusted time, instead of only showing the difference.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        data: S3DataArgs,
    },
}

impl S3Command {
    pub fn run_to_end(self) -> Result<(), Exit> {
        match self {
            Self::Catalog(CatalogCommand::Test(args)) => {
                run_with_signals(async |mut signals| args.run(signals.next()).await)
            }
            command => run_interruptible(command.run()),
        }
    }

    async fn run(self) -> Result<(), Exit> {
        match self {
            S3Command::Env { endpoint, key_file, admin } => {
                print_env(endpoint, &key_file, &admin).await?
            }
            S3Command::Apply(args) => args.run().await?,
            S3Command::Import(args) => Box::pin(args.run()).await?,
            S3Command::Dialect(args) => args.run().await?,
            S3Command::Key(command) => keys::run(command).await?,
            S3Command::User(command) => users::run(command).await?,
            S3Command::Group(command) => command.run().await?,
            S3Command::Role(command) => command.run().await?,
            S3Command::Policy(command) => command.run().await?,
            S3Command::Provider(command) => command.run().await?,
            S3Command::CanI(args) => users::can_i(args).await?,
            S3Command::Usage(command) => usage::run(command).await?,
            S3Command::MasterKey(MasterKeyCommand::List(args)) => args.run().await?,
            S3Command::MasterKey(MasterKeyCommand::Add(args)) => args.run()?,
            S3Command::Catalog(command) => catalog::run(command).await?,
            S3Command::Target(command) => targets::run(command).await?,
            S3Command::Replication(command) => replication::run(command).await?,
            S3Command::Check { quarantine, may_lose, data } => {
                let data = S3Data::connect(&data).await?;
                if quarantine {
                    data.quarantine().await?;
                }
                Maintenance(data).check(may_lose).await?;
            }
            S3Command::Rebuild { options, key_file, data } => {
                Maintenance(S3Data::connect_with(&data, key_file.read()?, None).await?)
                    .rebuild(options)
                    .await?;
            }
            S3Command::Purge { yes: true, data } => {
                Maintenance(S3Data::connect(&data).await?).purge().await?
            }
            S3Command::Purge { yes: false, data } => {
                Maintenance(S3Data::connect(&data).await?).preview_purge().await?
            }
            S3Command::ConfirmClock { yes, data } => {
                Maintenance(S3Data::connect(&data).await?).confirm_clock(yes).await?
            }
        }
        Ok(())
    }
}
