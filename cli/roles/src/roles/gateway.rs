//! Starts the S3 gateway, either standalone as `dulse s3`, or inside `dulse server`, where it calls
//! the master and the volume server of its own process.

use std::{pin::pin, sync::Arc, time::Duration};

use dulse_catalog_postgres::SelectedCatalog;
use dulse_client::Client;
use dulse_s3::{
    AccessAdmin, Gateway, GatewayConfig, S3Port, check_spool_directory, provisioning::Provisioning,
};
use dulse_s3_gateway::audit::{self, Source};
use dulse_shared::{
    net::{address::master_address, listening::Listening, metrics::Metrics, tasks::Tasks},
    process::{Exit, one_line},
};

use super::{
    lifetime::{RunningRoles, run},
    listening::{from_args, url},
    minio::{MinioDirs, dialect},
    ready::ReadyText,
    s3_listener::{GatewayPorts, S3Listener},
};
use crate::{
    flags::{GatewayArgs, S3Settings},
    routing::remote::wait_for_cluster,
};

/// How long a starting gateway waits for its declarations or import before it takes requests. If
/// they take longer, it responds with 503 until they finish.
const START_LIMIT: Duration = Duration::from_secs(5);

/// The configuration that the hosting process, `dulse server` or `dulse s3`, gives its gateway.
pub(super) struct GatewayHost {
    pub(super) config: GatewayConfig,
    /// The addresses of the masters' cluster ports.
    pub(super) masters: Vec<String>,
    /// Whether the gateway is part of `dulse server`, rather than standalone.
    pub(super) is_server: bool,
    pub(super) minio: MinioDirs,
}

/// Runs a standalone gateway until it is told to stop.
pub fn run_gateway(args: GatewayArgs) -> Result<(), Exit> {
    args.memory.install()?;
    let at = from_args(&args.listen)?;
    let settings = args.s3.read(&[])?;
    if let Err(problem) = check_spool_directory() {
        tracing::warn!("{}", problem.message);
    }
    run(at.tls.clone(), settings.config.access_log.clone(), async |tasks| {
        let authorities = at.tls.as_ref().map(|tls| &tls.authorities);
        let client = Client::with_trust(&args.master, at.identity.as_ref(), authorities);
        let client = client.map_err(|error| Exit::Usage(one_line(&error)))?;
        let metrics = Metrics::default();
        let listener = S3Listener::open(&at, &settings, &metrics, tasks).await?;
        let requests = listener.requests.clone();
        let config = wait_for_cluster(client, args.master.clone(), tasks).await;
        let masters = args.master.iter().filter_map(|master| master_address(master).ok());
        let masters = masters.map(|master| master.cluster()).collect();
        let host = GatewayHost { config, masters, is_server: false, minio: MinioDirs::default() };
        let ports = serve(listener, settings, host, &at, &metrics, tasks).await?;
        let mut ready = ReadyText::default();
        ready.s3(ports, |address| url(&at, address));
        ready.print();
        Ok(StandaloneGateway { requests })
    })
}

/// A running `dulse s3`. It consists only of tasks, and has no files to close.
struct StandaloneGateway {
    requests: Tasks,
}

impl RunningRoles for StandaloneGateway {
    fn s3_requests(&self) -> Option<&Tasks> {
        Some(&self.requests)
    }

    async fn close(self) {}
}

/// Starts a gateway, and returns its addresses. Changes that the gateway makes by itself, now or
/// later, are recorded in its access log.
pub(super) async fn serve(
    listener: S3Listener,
    settings: S3Settings,
    host: GatewayHost,
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<GatewayPorts, Exit> {
    let recorder = settings.config.access_log.as_ref().map(dulse_s3::AccessLog::recorder);
    let start = Box::pin(assemble(listener, settings, host, at, metrics, tasks));
    audit::recorded(recorder, Source::Gateway, start).await
}

async fn assemble(
    listener: S3Listener,
    settings: S3Settings,
    GatewayHost { mut config, masters, is_server, minio }: GatewayHost,
    at: &Listening,
    metrics: &Metrics,
    tasks: &Tasks,
) -> Result<GatewayPorts, Exit> {
    let ports = listener.ports;
    let address = listener.ports.s3;
    let console = settings.console_location(ports.console.map(|address| address.port()));
    config.name = format!("{}:{}", at.advertise, address.port());
    // No two servers of a cluster share an address, but standalone gateways may all advertise
    // 127.0.0.1.
    config.has_unique_name = is_server;
    config.keys = settings.keys.clone();
    config.key_file = settings.key_file.clone();
    config.tokens = at.tokens.clone();
    config.gc_grace = settings.gc_grace;
    config.has_bucket_metrics = settings.has_bucket_metrics;
    let catalog = Arc::new(SelectedCatalog::new(config.catalog, settings.database));
    catalog.clone().spawn_watcher(config.name.clone(), tasks);
    config.catalog = catalog.clone();
    let gateway = Gateway::open(config);
    dialect::request(&gateway);
    gateway.spawn_workers(metrics, tasks);
    gateway.set_starting(true);
    let mut config = settings.config;
    config.console = console;
    config.website_hosts = listener.website.as_ref().map(|port| port.hosts().clone());
    config.is_tls = at.tls.is_some();
    config.tasks = listener.requests.clone();
    config.metrics = metrics.clone();
    // `dulse server` serves its metrics on other ports, which fewer people can reach.
    config.serves_metrics = !is_server;
    let open_port = || {
        let s3 = S3Port::new(gateway.clone(), config);
        s3.spawn_reports(masters, at, address.port(), tasks);
        if let Some(website) = &listener.website {
            s3.share_with(website);
        }
        listener.gateway.hand_over(s3);
    };
    let mut provisioning = settings.provisioning;
    provisioning.buckets.extend(minio.buckets.initial.iter().cloned());
    if let Some(takeover) = &minio.takeover {
        let admin = AccessAdmin::new(catalog).with_key_file(settings.key_file);
        let import = takeover.run(&gateway, &admin, settings.keys, provisioning);
        start_after(audit::attributed(Source::Import, import), &gateway, open_port).await?;
    } else {
        start(&gateway, provisioning, tasks).await?;
        open_port();
    }
    minio.buckets.watch(gateway, tasks);
    Ok(ports)
}

/// Waits for an import, however long it takes. The port opens when the import ends or after
/// `START_LIMIT`, so that liveness checks pass during a long one.
async fn start_after(
    import: impl Future<Output = Result<(), String>>,
    gateway: &Gateway,
    open_port: impl FnOnce(),
) -> Result<(), Exit> {
    let mut import = pin!(async {
        import.await.map_err(Exit::Failed)?;
        gateway.set_starting(false);
        Ok(())
    });
    match tokio::time::timeout(START_LIMIT, &mut import).await {
        Ok(result) => result.map(|()| open_port()),
        Err(_) => {
            open_port();
            import.await
        }
    }
}

/// Registers the master keys and applies the declarations before the gateway serves, so that
/// readiness implies both. If that takes too long, as when the catalog is unavailable, it continues
/// in the background and requests get 503 meanwhile.
async fn start(gateway: &Gateway, provisioning: Provisioning, tasks: &Tasks) -> Result<(), Exit> {
    let gateway = gateway.clone();
    let mut starting = Box::pin(async move {
        gateway.started().await;
        dialect::settle(&gateway).await?;
        provisioning.apply(&gateway).await?;
        gateway.set_starting(false);
        Ok(())
    });
    if let Ok(result) = tokio::time::timeout(START_LIMIT, &mut starting).await {
        return result.map_err(Exit::Failed);
    }
    let inner = tasks.clone();
    let starting = audit::inherited(starting);
    tasks.spawn_contained(async move {
        tokio::select! {
            () = inner.stopped() => {}
            result = starting => result.unwrap_or_else(|reason| inner.fail(reason)),
        }
    });
    Ok(())
}
