//! The S3 gateway: in `dulse server`, where it calls the master and the volume server of its own process, and
//! as `dulse s3`.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use dulse_client::Client;
use dulse_master::Master;
use dulse_postgres::{Database, SelectedCatalog};
use dulse_s3::{
    AccessLog, Gateway, GatewayConfig, KeyFile, Keys, PortConfig, S3Port, TrustedProxies,
    check_bucket_name,
};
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

use super::{
    CatalogArgs, command::S3Command, master_keys::KeyFileArgs, remote, root_key::RootKeyArgs,
};
use crate::{
    cli::ListenArgs,
    cli_values::parse_interval,
    exit::{Exit, one_line},
    role::{ReadyText, Running, from_args, run, url},
};

/// Between attempts to create a bucket while there is no leader.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// If its buckets take longer, a gateway opens its port without them.
const START_LIMIT: Duration = Duration::from_secs(5);

/// Where S3 is answered, and to whom.
#[derive(Debug, Args)]
pub(crate) struct S3Args {
    /// S3 port; 0 picks a free port.
    #[arg(long, value_name = "PORT", env = "DULSE_S3_PORT", default_value_t = DEFAULT_S3_PORT)]
    s3_port: u16,
    #[command(flatten)]
    root_key: RootKeyArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    pub(crate) catalog: CatalogArgs,
    /// Comma-separated buckets to create at start, unless they exist.
    #[arg(long, value_name = "BUCKET", env = "DULSE_S3_BUCKETS", value_delimiter = ',')]
    s3_buckets: Vec<String>,
    /// Comma-separated domains for virtual-hosted requests to BUCKET.DOMAIN; '' allows path style only.
    #[arg(
        long,
        value_name = "DOMAIN",
        env = "DULSE_S3_DOMAIN",
        value_delimiter = ',',
        default_value = "localhost"
    )]
    s3_domain: Vec<String>,
    /// Append a JSON line for each S3 request to this file; - is standard output.
    #[arg(long, value_name = "PATH", env = "DULSE_S3_ACCESS_LOG")]
    s3_access_log: Option<PathBuf>,
    /// Comma-separated addresses and CIDR blocks of reverse proxies. Their X-Forwarded-For and
    /// X-Forwarded-Proto describe the client to S3 policies and the access log.
    #[arg(long, value_name = "CIDR", env = "DULSE_TRUSTED_PROXIES", value_delimiter = ',')]
    trusted_proxies: Vec<String>,
    /// How long deleted or overwritten S3 data is kept before garbage collection; the same on all gateways.
    #[arg(long, value_name = "TIME", env = "DULSE_S3_GC_GRACE", default_value = "15m", value_parser = parse_grace)]
    s3_gc_grace: Duration,
    /// Whether /metrics has each bucket's name, usage and quota [default: true, but false for `dulse s3`].
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_S3_BUCKET_METRICS",
        num_args = 0..=1,
        default_missing_value = "true",
        value_parser = clap::builder::BoolishValueParser::new()
    )]
    s3_bucket_metrics: Option<bool>,
}

/// What the flags name, read before anything is started.
pub(crate) struct S3Settings {
    port: u16,
    keys: Option<Keys>,
    key_file: Option<KeyFile>,
    database: Option<Arc<dyn Database>>,
    buckets: Vec<String>,
    config: PortConfig,
    gc_grace: Duration,
    has_bucket_metrics: Option<bool>,
}

impl S3Args {
    pub(crate) fn read(&self, data_dirs: &[PathBuf]) -> Result<S3Settings, Exit> {
        let keys = self.root_key.read()?;
        self.key_file.refuse_inside(data_dirs)?;
        let key_file = self.key_file.read()?;
        let buckets = read_list("--s3-buckets", &self.s3_buckets, |name| {
            check_bucket_name(name).map(|()| name.to_owned())
        })?;
        let mut config = PortConfig::default();
        config.domains = read_list("--s3-domain", &self.s3_domain, domain)?;
        let proxies = self.trusted_proxies.iter().flat_map(|entry| entry.split_whitespace());
        config.trusted_proxies = TrustedProxies::parse(proxies)
            .map_err(|error| Exit::Usage(format!("--trusted-proxies: {error}")))?;
        if let Some(path) = &self.s3_access_log {
            let unusable = |error| {
                Exit::Usage(format!("cannot open --s3-access-log {}: {error}", path.display()))
            };
            config.access_log = Some(AccessLog::open(path).map_err(unusable)?);
        }
        Ok(S3Settings {
            port: self.s3_port,
            keys,
            key_file,
            database: self.catalog.database()?,
            buckets,
            config,
            gc_grace: self.s3_gc_grace,
            has_bucket_metrics: self.s3_bucket_metrics,
        })
    }
}

/// Spaces and empty entries mean nothing.
fn read_list(
    flag: &str,
    entries: &[String],
    read: impl Fn(&str) -> Result<String, String>,
) -> Result<Vec<String>, Exit> {
    let names = entries.iter().flat_map(|entry| entry.split_whitespace());
    names.map(|name| read(name).map_err(|error| Exit::Usage(format!("{flag}: {error}")))).collect()
}

/// Also as DNS records and certificates write it: `*.example.com.`
fn domain(text: &str) -> Result<String, String> {
    let name = text.trim_start_matches("*.").trim_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    if name.split('.').all(is_label) && name.parse::<IpAddr>().is_err() {
        return Ok(name);
    }
    Err(format!("invalid domain {text:?}: expected a host name without scheme or port"))
}

fn parse_grace(text: &str) -> Result<Duration, String> {
    let grace = parse_interval(text)?;
    match grace.as_secs() {
        1..=86_400 => Ok(grace),
        _ => Err("it must be between 1s and 1d".to_owned()),
    }
}

/// Run a standalone S3 gateway, or administer S3.
///
/// Every `dulse server` includes a gateway. A standalone one waits at start until a master is reachable.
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
    /// Comma-separated master addresses.
    #[arg(
        long,
        value_name = "HOST[:PORT[.CLUSTERPORT]]",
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
    settings: S3Settings,
    (master, volume): (&Master, &VolumeServer),
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<SocketAddr, Exit> {
    let volumes = volume.door().ok_or_else(|| {
        Exit::Failed(
            "cannot start the S3 gateway: the local volume server is not running".to_owned(),
        )
    })?;
    let mut cluster = GatewayConfig::new(
        Arc::new(master.catalog().clone()),
        Arc::new(master.door()),
        Arc::new(volumes.clone()),
    );
    cluster.local_volumes = Some(Arc::new(volumes));
    let address = start_s3_on(settings, cluster, at, metrics, tasks).await?;
    master.note_s3(address.port());
    Ok(address)
}

/// The same with whatever roles `cluster` leads to.
pub(crate) async fn start_s3_on(
    settings: S3Settings,
    cluster: GatewayConfig,
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<SocketAddr, Exit> {
    serve(settings, (cluster, true), at, metrics, tasks).await
}

/// Runs a gateway by itself until it is told to stop.
pub(crate) fn run_gateway(args: S3GatewayArgs) -> Result<(), Exit> {
    let (at, settings) = (from_args(&args.listen)?, args.s3.read(&[])?);
    run(at.tls.clone(), async |tasks| {
        let authorities = at.tls.as_ref().map(|tls| &tls.authorities);
        let client = Client::with_trust(&args.master, at.identity.as_ref(), authorities);
        let client = client.map_err(|error| Exit::Usage(one_line(&error)))?;
        let http = PeerClient::for_public_ports(authorities);
        let cluster = remote::wait_for_cluster(client, http, args.master.clone(), tasks).await;
        let address = serve(settings, (cluster, false), &at, &Metrics::default(), tasks).await?;
        let mut ready = ReadyText::default();
        ready.s3(&url(&at, address));
        ready.print();
        Ok(Running::default())
    })
}

async fn serve(
    settings: S3Settings,
    (mut config, is_server): (GatewayConfig, bool),
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<SocketAddr, Exit> {
    let port = Port::open_for_clients(at, settings.port, "--s3-port").await;
    let port = port.map_err(|error| Exit::Failed(one_line(&error)))?;
    config.name = format!("{}:{}", at.advertise, port.address.port());
    // A cluster has no two servers with one address; gateways may all be reached by 127.0.0.1.
    config.has_unique_name = is_server;
    config.keys = settings.keys;
    config.key_file = settings.key_file;
    config.tokens = at.tokens.clone();
    config.gc_grace = settings.gc_grace;
    // A standalone gateway serves its metrics to every S3 client.
    config.has_bucket_metrics = settings.has_bucket_metrics.unwrap_or(is_server);
    let catalog = Arc::new(SelectedCatalog::new(config.catalog, settings.database));
    catalog.clone().spawn_watcher(config.name.clone(), tasks);
    config.catalog = catalog;
    let gateway = Gateway::open(config);
    gateway.spawn_workers(metrics, tasks);
    start(&gateway, settings.buckets, tasks).await?;
    let (address, requests) = (port.address, RequestMetrics::register(metrics, "s3"));
    let mut config = settings.config;
    config.is_tls = at.tls.is_some();
    config.tasks = tasks.clone();
    config.metrics = metrics.clone();
    // A server has them on ports that fewer people reach.
    config.serves_metrics = !is_server;
    port.serve(S3Port::with_config(gateway, config), requests, Clock::default(), tasks);
    Ok(address)
}

/// Precedes the first answer, so that a passing health check implies the master keys and the buckets. If the
/// catalog is unavailable, it goes on in the background, and requests get 503 meanwhile.
async fn start(gateway: &Gateway, buckets: Vec<String>, tasks: &Tasks) -> Result<(), Exit> {
    gateway.set_starting(true);
    let gateway = gateway.clone();
    let mut starting = Box::pin(async move {
        gateway.started().await;
        for name in &buckets {
            create_bucket(&gateway, name).await?;
        }
        gateway.set_starting(false);
        Ok(())
    });
    if let Ok(result) = tokio::time::timeout(START_LIMIT, &mut starting).await {
        return result.map_err(Exit::Failed);
    }
    let inner = tasks.clone();
    tasks.spawn_contained(async move {
        tokio::select! {
            () = inner.stopped() => {}
            result = starting => result.unwrap_or_else(|reason| inner.fail(reason)),
        }
    });
    Ok(())
}

async fn create_bucket(gateway: &Gateway, name: &str) -> Result<(), String> {
    while let Err(problem) = gateway.ensure_bucket(name).await {
        let text = format!("cannot create bucket {name}: {problem}");
        // A conflict is another gateway that starts with the same list.
        if !matches!(problem.code.status(), 409 | 500..) {
            return Err(text);
        }
        tracing::warn!("{text}; retrying");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}
