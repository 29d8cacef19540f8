//! The arguments of `dulse s3`, its list of subcommands, and `dulse s3 env`.

use std::{sync::Arc, time::Duration};

use clap::{Args, Subcommand};
use dulse_catalog::Catalog;
use dulse_process::{Exit, request_failed};
use dulse_s3::{AccessAdmin, KeyInfo, Keys, Permission, gc_lease_holder, list_access_keys};
use tokio::net::TcpStream;

use super::{
    apply::ApplyArgs,
    catalog::{self, CatalogCommand},
    dialect::DialectArgs,
    identities::{GroupCommand, PolicyCommand, ProviderCommand, RoleCommand},
    import::ImportArgs,
    keys::{self, KeyCommand},
    maintenance::RebuildArgs,
    master_keys::MasterKeyCommand,
    output::print_line,
    replication::{self, ReplicationCommand},
    targets::{self, TargetCommand},
    ungrouped::UngroupedCommand,
    usage::{self, UsageCommand},
    users::{self, UserCommand},
};
use crate::{
    admin::S3Data,
    commands::{run_interruptible, run_with_signals},
    flags::{AdminArgs, GatewayArgs, KeyFileArgs, S3AdminArgs, S3DataArgs},
};

/// How long to wait for a gateway to accept a connection before treating it as unreachable.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for a new cluster's gateway to register and store the first access key, which
/// happens shortly after the cluster becomes healthy.
const FIRST_START_LIMIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(200);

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
pub(crate) struct S3GatewayArgs {
    #[command(subcommand)]
    pub(crate) command: Option<S3Command>,
    #[command(flatten)]
    pub(crate) gateway: GatewayArgs,
}

/// Administer S3.
#[derive(Debug, Subcommand)]
pub(crate) enum S3Command {
    /// Print the endpoint and credentials as shell exports.
    #[command(before_help = "Examples:\n  \
        eval $(dulse s3 env)\n  \
        aws s3 mb s3://photos")]
    Env {
        /// S3 endpoint [default: one of the cluster's gateways].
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
    #[command(flatten)]
    Ungrouped(UngroupedCommand),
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
        #[arg(long, alias = "accept-loss")]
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
    pub(crate) fn run_to_end(self) -> Result<(), Exit> {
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
            S3Command::Ungrouped(command) => Box::pin(command.grouped().run()).await?,
            S3Command::Catalog(command) => catalog::run(command).await?,
            S3Command::Target(command) => targets::run(command).await?,
            S3Command::Replication(command) => replication::run(command).await?,
            S3Command::Check { quarantine, may_lose, data } => {
                let data = S3Data::connect(&data).await?;
                if quarantine {
                    data.quarantine().await?;
                }
                data.check(may_lose).await?;
            }
            S3Command::Rebuild { options, key_file, data } => {
                S3Data::connect_with(&data, key_file.read()?, None).await?.rebuild(options).await?;
            }
            S3Command::Purge { yes: true, data } => S3Data::connect(&data).await?.purge().await?,
            S3Command::Purge { yes: false, data } => {
                S3Data::connect(&data).await?.preview_purge().await?
            }
            S3Command::ConfirmClock { yes, data } => {
                S3Data::connect(&data).await?.confirm_clock(yes).await?
            }
        }
        Ok(())
    }
}

async fn print_env(
    endpoint: Option<String>,
    key_file: &KeyFileArgs,
    admin: &S3AdminArgs,
) -> Result<(), Exit> {
    let catalog = admin.catalog()?;
    await_first_start(&*catalog, endpoint.is_none()).await;
    let endpoint = match endpoint {
        Some(endpoint) => endpoint,
        None => find_endpoint(&*catalog, &admin.cluster).await?,
    };
    let Keys { access_key, secret_key } = find_full_access_key(catalog, key_file).await?;
    let [access_key, secret_key] = [access_key, secret_key].map(quoted_for_shell);
    print_line(&format!(
        "export AWS_ACCESS_KEY_ID={access_key} AWS_SECRET_ACCESS_KEY={secret_key} \
         AWS_ENDPOINT_URL={endpoint} AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1"
    ));
    Ok(())
}

/// Quotes `text` for a shell if necessary. A service account's key and secret can contain any
/// character, and the output is meant for `eval`.
fn quoted_for_shell(text: String) -> String {
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-./=@_".contains(&byte)) {
        return text;
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Waits briefly for a new cluster's first access key and, if `needs_gateway`, its first gateway. A
/// timeout is ignored: the caller's lookups report what is still missing.
pub(crate) async fn await_first_start(catalog: &dyn Catalog, needs_gateway: bool) {
    let first_start = async {
        while list_access_keys(catalog).await.is_ok_and(|keys| keys.is_empty())
            || (needs_gateway && matches!(gc_lease_holder(catalog).await, Ok(None)))
        {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(FIRST_START_LIMIT, first_start).await;
}

/// The URL of the gateway that holds the GC lease. Fails if there is none, or if it is unreachable.
pub(crate) async fn find_endpoint(
    catalog: &dyn Catalog,
    admin: &AdminArgs,
) -> Result<String, Exit> {
    let gateway = gc_lease_holder(catalog).await.map_err(request_failed)?;
    let none = || Exit::Failed("no S3 gateway is running: start one".to_owned());
    let gateway = gateway.ok_or_else(none)?;
    check_reachable(&gateway).await?;
    Ok(admin.http()?.url(&gateway, ""))
}

/// Finds the longest-lived stored access key that has every permission on every bucket. It skips
/// the keys of named users, whose secrets are personal and whose requests are logged under their
/// names.
pub(crate) async fn find_full_access_key(
    catalog: Arc<dyn Catalog>,
    key_file: &KeyFileArgs,
) -> Result<Keys, Exit> {
    let admin = AccessAdmin::new(catalog).with_key_file(key_file.read()?);
    let mut keys = admin.keys().await.map_err(request_failed)?;
    let everything = ("*".to_owned(), Permission::All);
    keys.retain(|key| key.is_active && !key.has_named_user);
    // Skip service accounts, which belong to applications.
    keys.retain(|key| key.policy.is_none() && key.root.is_none());
    keys.retain(|key| key.rights.iter().flatten().any(|it| *it == everything));
    keys.sort_by_key(|key| {
        std::cmp::Reverse((key.secret_key.is_some(), key.expires_ms.unwrap_or(u64::MAX)))
    });
    let Some(KeyInfo { access_key, secret_key, .. }) = keys.into_iter().next() else {
        let text = "no access key without a user has full permissions: create one with `dulse s3 \
                    key add --bucket '*' --right all`";
        return Err(Exit::Failed(text.to_owned()));
    };
    let Some(secret_key) = secret_key else {
        return Err(Exit::Failed(format!(
            "the secret of access key {access_key} is encrypted: pass the complete key file with \
             --s3-key-file, or set the server's MINIO_KMS_SECRET_KEY"
        )));
    };
    Ok(Keys { access_key, secret_key })
}

fn parse_endpoint(text: &str) -> Result<String, String> {
    if text.starts_with("http://") || text.starts_with("https://") {
        Ok(text.to_owned())
    } else {
        Err("must begin with http:// or https://".to_owned())
    }
}

async fn check_reachable(gateway: &str) -> Result<(), Exit> {
    let connected = tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect(gateway)).await;
    if matches!(connected, Ok(Ok(_))) {
        return Ok(());
    }
    let text = format!(
        "the gateway {gateway} is unreachable: pass another with --endpoint, or retry in 30 \
         seconds"
    );
    Err(Exit::Failed(text))
}
