//! Opens the S3 port and the console's.

use std::net::SocketAddr;

use dulse_process::{Exit, one_line};
use dulse_routing::starting_gateway::StartingGateway;
use dulse_shared::{
    clock::Clock,
    net::{
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        port::Port,
        tasks::Tasks,
    },
};

use crate::flags::S3Settings;

/// Where a gateway listens.
#[derive(Clone, Copy)]
pub(super) struct GatewayPorts {
    pub(super) s3: SocketAddr,
    pub(super) console: Option<SocketAddr>,
}

pub(super) struct S3Listener {
    pub(super) ports: GatewayPorts,
    /// Its connections, and the work that their requests have begun.
    pub(super) requests: Tasks,
    pub(super) gateway: StartingGateway,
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
        let mut ports = GatewayPorts { s3: port.address, console: None };
        if let Some(address) = &settings.console {
            let at =
                Listening { bind: address.host.as_ref().unwrap_or(&at.bind).clone(), ..at.clone() };
            let console = Port::open_for_clients(&at, address.port, "--s3-console").await;
            let console = console.map_err(failed)?;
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
        let gateway =
            StartingGateway::serve(port, RequestMetrics::register(metrics, "s3"), &requests);
        Ok(Self { ports, requests, gateway })
    }
}
