//! What `dulse s3` does beside running a gateway.

use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use dulse_client::S3Catalog;
use dulse_s3::{
    Identity, Keys, OnConflict, Permission, delete_access_key, gc_lease_holder, list_access_keys,
    put_access_key,
};
use serde_json::json;
use tokio::net::TcpStream;

use super::maintenance::{DataArgs, failed, say};
use crate::{administration::AdminArgs, cli::OutputArgs, exit::Exit};

/// A gateway that runs takes a connection within this time.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// A new cluster is healthy a moment before its gateway has registered and stored the first key.
const FIRST_START_LIMIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Look after what S3 has.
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
        admin: AdminArgs,
    },
    /// List the access keys and their permissions.
    Keys {
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Create an access key, for the buckets that it creates or for those given with --bucket.
    #[command(before_help = "Examples:\n  \
        dulse s3 add-key\n  \
        dulse s3 add-key --bucket photos --bucket films --right read\n  \
        dulse s3 add-key --bucket '*' --right all")]
    AddKey {
        /// An existing or future bucket; * means all.
        #[arg(long, value_name = "BUCKET", value_delimiter = ',')]
        bucket: Vec<String>,
        /// Permission on those buckets.
        #[arg(long, visible_alias = "permission", default_value = "read", requires = "bucket")]
        right: RightArg,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Delete an access key. Its buckets are kept.
    #[command(before_help = "Example:\n  dulse s3 delete-key DULSE0123456789ABCDE")]
    DeleteKey {
        #[arg(value_name = "ACCESS KEY")]
        access_key: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Check that each object has its needles and each needle an object, and list the quarantine.
    ///
    /// Exit code 1 if a needle is missing, or is unreferenced and not in quarantine.
    #[command(before_help = "Example:\n  dulse s3 check")]
    Check {
        /// Move unreferenced needles into quarantine first.
        #[arg(long)]
        quarantine: bool,
        #[command(flatten)]
        data: DataArgs,
    },
    /// Rebuild a lost, corrupt or outdated catalog from the volumes. Prefer a backup if there is one.
    ///
    /// It deletes nothing and can be repeated. Objects return private, with the tags and locks of their
    /// upload. Recently deleted objects may return. Bucket settings, delete markers and access keys do not.
    #[command(before_help = "Example:\n  dulse s3 rebuild")]
    Rebuild {
        /// Also adopt uploads that conflict with the catalog's version, though they may have been rejected.
        #[arg(long)]
        replace: bool,
        /// Let this bucket receive the objects of another bucket that had its name. Its owner can then read them.
        #[arg(long, value_name = "BUCKET")]
        into_bucket: Vec<String>,
        #[command(flatten)]
        data: DataArgs,
    },
    /// Delete the needles in quarantine permanently, except those under object lock.
    #[command(before_help = "Examples:\n  dulse s3 purge\n  dulse s3 purge --yes")]
    Purge {
        /// Delete them, instead of listing them.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        data: DataArgs,
    },
    /// Set the trusted time of lifecycle rules and object lock to this machine's clock.
    #[command(before_help = "Examples:\n  dulse s3 confirm-clock\n  dulse s3 confirm-clock --yes")]
    ConfirmClock {
        /// Set it, instead of showing the difference.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        data: DataArgs,
    },
}

/// What a key may do in a bucket.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum RightArg {
    /// Read and list objects.
    Read,
    /// Also upload and delete objects.
    Write,
    /// Also change bucket settings.
    All,
}

/// Does what is asked.
pub(crate) async fn administer(command: S3Command) -> Result<(), Exit> {
    match command {
        S3Command::Env { endpoint, admin } => print_env(endpoint, &admin).await?,
        S3Command::Keys { output, admin } => {
            let callers =
                list_access_keys(&S3Catalog::from(admin.connect()?)).await.map_err(failed)?;
            for (access_key, identity) in callers {
                print_key(&access_key, &identity, output.json);
            }
        }
        S3Command::AddKey { bucket, right, output, admin } => {
            let right = match right {
                RightArg::Read => Permission::Read,
                RightArg::Write => Permission::Write,
                RightArg::All => Permission::All,
            };
            let Keys { access_key, secret_key } = Keys::random();
            let rights =
                bucket.into_iter().map(|bucket| (bucket.trim().to_owned(), right)).collect();
            let identity = Identity { secret_key, rights };
            let catalog = S3Catalog::from(admin.connect()?);
            put_access_key(&catalog, &access_key, &identity).await.map_err(failed)?;
            print_key(&access_key, &identity, output.json);
        }
        S3Command::DeleteKey { access_key, admin } => {
            let catalog = S3Catalog::from(admin.connect()?);
            if !delete_access_key(&catalog, &access_key).await.map_err(failed)? {
                return Err(Exit::Failed(format!(
                    "access key {access_key} not found: see `dulse s3 keys`"
                )));
            }
        }
        S3Command::Check { quarantine, data } => {
            let maintenance = data.connect().await?;
            if quarantine {
                maintenance.quarantine().await?;
            }
            maintenance.check().await?;
        }
        S3Command::Rebuild { replace, into_bucket, data } => {
            let on_conflict = if replace { OnConflict::Replace } else { OnConflict::Keep };
            data.connect().await?.rebuild(on_conflict, into_bucket).await?;
        }
        S3Command::Purge { yes: true, data } => data.connect().await?.purge().await?,
        S3Command::Purge { yes: false, data } => data.connect().await?.preview_purge().await?,
        S3Command::ConfirmClock { yes, data } => data.connect().await?.confirm_clock(yes).await?,
    }
    Ok(())
}

async fn print_env(endpoint: Option<String>, admin: &AdminArgs) -> Result<(), Exit> {
    let catalog = S3Catalog::from(admin.connect()?);
    await_first_start(&catalog, endpoint.is_none()).await;
    let endpoint = match endpoint {
        Some(endpoint) => endpoint,
        None => find_endpoint(&catalog, admin).await?,
    };
    let Keys { access_key, secret_key } = find_full_access_key(&catalog).await?;
    say(&format!(
        "export AWS_ACCESS_KEY_ID={access_key} AWS_SECRET_ACCESS_KEY={secret_key} \
         AWS_ENDPOINT_URL={endpoint} AWS_REGION=us-east-1"
    ));
    Ok(())
}

/// Waits for a new cluster's first access key and gateway. The lookups report whatever is still missing.
pub(crate) async fn await_first_start(catalog: &S3Catalog, needs_gateway: bool) {
    let first_start = async {
        while list_access_keys(catalog).await.is_ok_and(|keys| keys.is_empty())
            || (needs_gateway && matches!(gc_lease_holder(catalog).await, Ok(None)))
        {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(FIRST_START_LIMIT, first_start).await;
}

/// The URL of a reachable gateway.
pub(crate) async fn find_endpoint(catalog: &S3Catalog, admin: &AdminArgs) -> Result<String, Exit> {
    let gateway = gc_lease_holder(catalog).await.map_err(failed)?;
    let none = || Exit::Failed("no S3 gateway is running: start one".to_owned());
    let gateway = gateway.ok_or_else(none)?;
    check_that_it_answers(&gateway).await?;
    Ok(admin.http()?.url(&gateway, ""))
}

/// A stored access key with every permission on every bucket.
pub(crate) async fn find_full_access_key(catalog: &S3Catalog) -> Result<Keys, Exit> {
    let callers = list_access_keys(catalog).await.map_err(failed)?;
    let may_all = |(_, identity): &(String, Identity)| {
        identity.rights.contains(&("*".to_owned(), Permission::All))
    };
    let Some((access_key, identity)) = callers.into_iter().find(may_all) else {
        let text = "no access key has full permissions: create one with `dulse s3 add-key --bucket '*' \
         --right all`";
        return Err(Exit::Failed(text.to_owned()));
    };
    Ok(Keys { access_key, secret_key: identity.secret_key })
}

fn parse_endpoint(text: &str) -> Result<String, String> {
    match text.starts_with("http://") || text.starts_with("https://") {
        true => Ok(text.to_owned()),
        false => Err("must begin with http:// or https://".to_owned()),
    }
}

async fn check_that_it_answers(gateway: &str) -> Result<(), Exit> {
    let connected = tokio::time::timeout(ANSWERS_WITHIN, TcpStream::connect(gateway)).await;
    if matches!(connected, Ok(Ok(_))) {
        return Ok(());
    }
    let text = format!(
        "the gateway {gateway} is unreachable: pass another with --endpoint, or retry in 30 \
         seconds"
    );
    Err(Exit::Failed(text))
}

fn print_key(access_key: &str, identity: &Identity, is_json: bool) {
    let Identity { secret_key, rights } = identity;
    if is_json {
        let key = json!({"access_key": access_key, "secret_key": secret_key, "rights": rights});
        return say(&format!("{key}"));
    }
    let rights: Vec<String> =
        rights.iter().map(|(bucket, right)| format!("{bucket}:{right:?}").to_lowercase()).collect();
    let rights = if rights.is_empty() { "its own buckets".to_owned() } else { rights.join(" ") };
    say(&format!("{access_key}  {secret_key}  {rights}"));
}
