//! The S3 gateway: in `dulse server`, where it calls the master and the volume server of its own process, and
//! as `dulse s3`.

use std::{fs, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use dulse_client::Client;
use dulse_master::Master;
use dulse_s3::{Gateway, GatewayConfig, Keys, S3Port};
use dulse_shared::{
    clock::Clock,
    net::{
        address::DEFAULT_S3_PORT,
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::Port,
        tasks::Tasks,
    },
};
use dulse_volume::server::VolumeServer;

use super::{command::S3Command, remote};
use crate::{
    cli::ListenArgs,
    cli_values::parse_interval,
    exit::{Exit, one_line},
    role::{ReadyText, Running, from_args, run, url},
};

/// Where S3 is answered, and to whom.
#[derive(Debug, Args)]
pub(crate) struct S3Args {
    /// The port for clients of S3; 0 picks one.
    #[arg(long, value_name = "PORT", env = "DULSE_S3_PORT", default_value_t = DEFAULT_S3_PORT)]
    s3_port: u16,
    /// One more access key that may do everything, beside those that `dulse s3 keys` shows.
    #[arg(long, value_name = "KEY", env = "DULSE_S3_ACCESS_KEY", requires = "s3_secret_key_file")]
    s3_access_key: Option<String>,
    /// File with the secret that belongs to it.
    #[arg(long, value_name = "FILE", env = "DULSE_S3_SECRET_KEY_FILE", requires = "s3_access_key")]
    s3_secret_key_file: Option<PathBuf>,
    /// How long deleted or overwritten S3 data is kept before garbage collection; the same on all gateways.
    #[arg(long, value_name = "TIME", env = "DULSE_S3_GC_GRACE", default_value = "15m", value_parser = parse_grace)]
    s3_gc_grace: Duration,
}

fn parse_grace(text: &str) -> Result<Duration, String> {
    let grace = parse_interval(text)?;
    match grace.as_secs() {
        1..=86_400 => Ok(grace),
        _ => Err("it must be between 1s and 1d".to_owned()),
    }
}

/// Run another S3 gateway, or look after what S3 has.
///
/// Each `dulse server` answers S3 by itself. This is for more gateways than there are servers.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  \
        dulse s3 env\n  \
        dulse s3 keys\n  \
        dulse s3 --master 10.0.0.1:9333,10.0.0.2:9333 --ip 10.0.0.9",
    args_conflicts_with_subcommands = true
)]
pub(crate) struct S3GatewayArgs {
    #[command(subcommand)]
    pub(crate) command: Option<S3Command>,
    #[command(flatten)]
    s3: S3Args,
    /// The masters, separated by commas.
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "DULSE_MASTER",
        value_delimiter = ',',
        default_value = "127.0.0.1:9333"
    )]
    master: Vec<String>,
    #[command(flatten)]
    listen: ListenArgs,
}

/// Starts to answer S3 in a server; where.
pub(crate) async fn start_s3(
    args: &S3Args,
    (master, volume): (&Master, &VolumeServer),
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<SocketAddr, Exit> {
    let volumes = volume.door().ok_or_else(|| Exit::Failed("no volume server".to_owned()))?;
    let cluster = GatewayConfig::new(
        Arc::new(master.catalog().clone()),
        Arc::new(master.door()),
        Arc::new(volumes),
    );
    let address = serve(args, (cluster, true), at, metrics, tasks).await?;
    master.note_s3(address.port());
    Ok(address)
}

/// Runs a gateway by itself until it is told to stop.
pub(crate) fn run_gateway(args: S3GatewayArgs) -> Result<(), Exit> {
    let at = from_args(&args.listen)?;
    run(at.tls.clone(), async |tasks| {
        let authorities = at.tls.as_ref().map(|tls| &tls.authorities);
        let client = Client::with_trust(&args.master, at.identity.as_ref(), authorities);
        let client = client.map_err(|error| Exit::Usage(one_line(&error)))?;
        let http = PeerClient::for_public_ports(authorities);
        let cluster = remote::cluster(client, http, args.master.clone(), Some(tasks)).await?;
        let address = serve(&args.s3, (cluster, false), &at, &Metrics::default(), tasks).await?;
        let mut ready = ReadyText::default();
        ready.s3(&url(&at, address));
        ready.print();
        Ok(Running::default())
    })
}

async fn serve(
    args: &S3Args,
    (mut config, is_server): (GatewayConfig, bool),
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<SocketAddr, Exit> {
    let port = Port::open_for_clients(at, args.s3_port, "--s3-port").await;
    let port = port.map_err(|error| Exit::Failed(one_line(&error)))?;
    config.name = format!("{}:{}", at.advertise, port.address.port());
    // A cluster has no two servers with one address; gateways may all be reached by 127.0.0.1.
    config.has_unique_name = is_server;
    config.keys = args.keys()?;
    config.tokens = at.tokens.clone();
    config.gc_grace = args.s3_gc_grace;
    let gateway = Gateway::open(config);
    gateway.spawn_workers(metrics, tasks);
    let (address, requests) = (port.address, RequestMetrics::register(metrics, "s3"));
    // A server has them on ports that fewer people reach.
    let shown = (!is_server).then(|| metrics.clone());
    port.serve(S3Port::new(gateway, shown), requests, Clock::default(), tasks);
    Ok(address)
}

impl S3Args {
    /// The keys that are given.
    fn keys(&self) -> Result<Option<Keys>, Exit> {
        let (Some(access_key), Some(file)) = (&self.s3_access_key, &self.s3_secret_key_file) else {
            return Ok(None);
        };
        let secret_key = fs::read_to_string(file)
            .map_err(|error| Exit::Usage(format!("cannot read {}: {error}", file.display())))?;
        let (access_key, secret_key) = (access_key.clone(), secret_key.trim().to_owned());
        if secret_key.trim_start_matches('\u{feff}').is_empty() {
            let text = format!("{} is empty: write the S3 secret key into it", file.display());
            return Err(Exit::Usage(text));
        }
        if access_key.trim().is_empty() {
            return Err(Exit::Usage("--s3-access-key is empty".to_owned()));
        }
        Ok(Some(Keys { access_key, secret_key }))
    }
}
