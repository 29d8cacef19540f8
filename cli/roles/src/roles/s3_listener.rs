//! Opens a gateway's ports for S3, the console and websites.

use std::net::SocketAddr;

use dulse_s3_gateway::api::WebsitePort;
use dulse_shared::{
    clock::Clock,
    net::{
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        port::Port,
        tasks::Tasks,
    },
    process::{Exit, one_line},
};

use crate::{flags::S3Settings, routing::starting_gateway::StartingGateway};

/// The addresses on which a gateway listens.
#[derive(Clone, Copy)]
pub(super) struct GatewayPorts {
    pub(super) s3: SocketAddr,
    pub(super) console: Option<SocketAddr>,
    pub(super) website: Option<SocketAddr>,
}

pub(super) struct S3Listener {
    pub(super) ports: GatewayPorts,
    /// The tasks of the S3 and website ports: their connections, and the work that their requests
    /// have started.
    pub(super) requests: Tasks,
    pub(super) gateway: StartingGateway,
    pub(super) website: Option<WebsitePort>,
}

impl S3Listener {
    pub(super) async fn open(
        at: &Listening,
        settings: &S3Settings,
        metrics: &Metrics,
        tasks: &Tasks,
    ) -> Result<Self, Exit> {
        let failed = |error| Exit::Failed(one_line(&error));
        let port = Port::open_for_clients(at, settings.port, "--s3-port").await.map_err(failed)?;
        let mut ports = GatewayPorts { s3: port.address, console: None, website: None };
        if let Some(address) = &settings.console {
            let console =
                open_beside(at, address.host.as_deref(), address.port, "--s3-console").await?;
            ports.console = Some(console.address);
            let routes = dulse_master::console_routes(ports.s3.port());
            console.serve(
                routes,
                RequestMetrics::register(metrics, "console"),
                Clock::System,
                tasks,
            );
        }
        let requests = tasks.independent();
        let mut website = None;
        if let Some(settings) = &settings.website {
            let address = &settings.address;
            let port =
                open_beside(at, address.host.as_deref(), address.port, "--s3-website").await?;
            ports.website = Some(port.address);
            let pages = WebsitePort::new(settings.hosts(at.tls.is_some(), port.address.port()));
            let metrics = RequestMetrics::register(metrics, "website");
            port.serve(pages.clone(), metrics, Clock::System, &requests);
            website = Some(pages);
        }
        let gateway =
            StartingGateway::serve(port, RequestMetrics::register(metrics, "s3"), &requests);
        Ok(Self { ports, requests, gateway, website })
    }
}

/// Opens an additional client port on `host`, or on the S3 port's bind address if `host` is None.
async fn open_beside(
    at: &Listening,
    host: Option<&str>,
    port: u16,
    flag: &'static str,
) -> Result<Port, Exit> {
    let at = Listening { bind: host.unwrap_or(&at.bind).to_owned(), ..at.clone() };
    let port = Port::open_for_clients(&at, port, flag).await;
    port.map_err(|error| Exit::Failed(one_line(&error)))
}
