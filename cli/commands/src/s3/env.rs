//! `dulse s3 env`: finds a running gateway and an administrator's key, and prints them for `eval`.

use std::{io::IsTerminal, sync::Arc, time::Duration};

use clap::Args;
use dulse_catalog::Catalog;
use dulse_cli_roles::flags::{AdminArgs, KeyFileArgs, S3AdminArgs};
use dulse_client::admin::cluster_health;
use dulse_s3::{AccessAdmin, KeyInfo, Keys, Permission, gc_lease_holder, list_access_keys};
use dulse_shared::{
    clock::Clock,
    net::peer::{PeerClient, PeerError},
    process::{Exit, request_failed},
    shell::ShellCommand,
};
use serde::de::IgnoredAny;

use crate::output::say;

/// How long to wait for a gateway's response before treating it as unreachable.
const RESPONSE_LIMIT: Duration = Duration::from_secs(2);
/// How long to wait for a starting gateway to register and store the first access key, which
/// happens shortly after the cluster becomes healthy.
const FIRST_START_LIMIT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of gateways that are tried in one round, each of which may take
/// `RESPONSE_LIMIT`.
const MAX_GATEWAYS_TRIED: usize = 8;
/// What a failed `dulse s3 env` gives to `eval`. A shell goes on after a failure, so the variables
/// must keep the next command away from the user's own AWS account.
const FAILURE_SCRIPT: &str = "export AWS_ACCESS_KEY_ID=none AWS_SECRET_ACCESS_KEY=none \
                              AWS_ENDPOINT_URL=http://dulse-s3-env-failed.invalid; false";

/// Prints the script that makes `eval` fail, unless a person reads the output.
pub fn print_env_failure() {
    if !std::io::stdout().is_terminal() {
        // The failure itself is reported on standard error.
        say::log(FAILURE_SCRIPT);
    }
}

/// Print the endpoint and credentials as shell exports.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    eval \"$(dulse s3 env)\"\n  \
    aws s3 mb s3://photos")]
pub struct EnvArgs {
    /// S3 endpoint [default: one of the cluster's gateways that responds].
    #[arg(long, value_name = "URL", value_parser = parse_endpoint)]
    endpoint: Option<String>,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    admin: S3AdminArgs,
}

impl EnvArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { endpoint, key_file, admin } = self;
        let catalog = admin.catalog()?;
        await_first_key(&*catalog).await;
        let endpoint = match endpoint {
            Some(endpoint) => endpoint,
            None => find_endpoint(&*catalog, &admin.cluster).await?,
        };
        let Keys { access_key, secret_key } = find_full_access_key(catalog, &key_file).await?;
        let export = ShellCommand::new("export")
            .assign("AWS_ACCESS_KEY_ID", access_key)
            .assign("AWS_SECRET_ACCESS_KEY", secret_key)
            .assign("AWS_ENDPOINT_URL", endpoint)
            .assign("AWS_REGION", "us-east-1")
            .assign("AWS_DEFAULT_REGION", "us-east-1");
        say::log(export.as_str());
        Ok(())
    }
}

/// Waits briefly for a new cluster's first access key. A timeout is ignored: the caller's lookup
/// reports that it is still missing.
pub(crate) async fn await_first_key(catalog: &dyn Catalog) {
    let first_key = async {
        while list_access_keys(catalog).await.is_ok_and(|keys| keys.is_empty()) {
            tokio::time::sleep(POLL_PAUSE).await;
        }
    };
    let _ = tokio::time::timeout(FIRST_START_LIMIT, first_key).await;
}

/// The URL of a gateway that responds. Waits briefly for one that is starting.
pub(crate) async fn find_endpoint(
    catalog: &dyn Catalog,
    admin: &AdminArgs,
) -> Result<String, Exit> {
    let client = admin.connect()?;
    let http = admin.http()?;
    let began = Clock::System.boot();
    loop {
        // The holder of the GC lease keeps it for a while after its death. It is still tried,
        // because the masters' public ports may be out of reach, and old masters list no gateways.
        let holder = gc_lease_holder(catalog).await.map_err(request_failed)?;
        let health = cluster_health::fetch(&client).await.ok();
        let listed = health.into_iter().flat_map(|health| health.inventory.gateways);
        let alive = listed.filter(|gateway| gateway.is_alive).map(|gateway| gateway.address);
        let mut gateways: Vec<String> = alive.collect();
        gateways.extend(holder.filter(|holder| !gateways.contains(holder)));
        gateways.truncate(MAX_GATEWAYS_TRIED);
        for gateway in &gateways {
            if responds(&http, gateway).await {
                return Ok(http.url(gateway, ""));
            }
        }
        if Clock::System.since(began) >= FIRST_START_LIMIT {
            return Err(no_gateway(&gateways));
        }
        tokio::time::sleep(POLL_PAUSE).await;
    }
}

/// Whether a process serves the S3 port at `gateway`. An accepted connection is no proof, because
/// the kernel also accepts for a process that hangs.
async fn responds(http: &PeerClient, gateway: &str) -> bool {
    match http.fetch_api::<IgnoredAny>(gateway, "/healthz", RESPONSE_LIMIT).await {
        Err(PeerError::Unreachable { source, .. }) => !source.is_connect() && !source.is_timeout(),
        _ => true,
    }
}

fn no_gateway(tried: &[String]) -> Exit {
    Exit::Failed(if tried.is_empty() {
        "no S3 gateway is running: start one".to_owned()
    } else {
        format!(
            "no S3 gateway responds at {}: start one, or pass its address with --endpoint",
            tried.join(" or ")
        )
    })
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
