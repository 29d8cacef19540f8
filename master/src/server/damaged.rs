//! Keeps a master with a damaged database waiting until it can rejoin its peers. Meanwhile its
//! ports refuse every request with the reason, so that clients turn to another master at once.

use std::time::Duration;

use axum::{Router, http::header::CONTENT_TYPE, routing::get};
use dulse_master_raft::raft::{DamagedMaster, RaftStartError};
use dulse_shared::{
    clock::Clock,
    net::{
        metrics::{Metrics, RequestMetrics},
        port::Port,
        tasks::Tasks,
    },
    wire::{Code, Problem},
};
use tokio::sync::watch;

/// The pause between two polls of the peers.
const POLL_PAUSE: Duration = Duration::from_millis(500);
/// How long the refusals in progress have to finish before the ports are bound again.
const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// Waits until `damaged` may rejoin its peers, and closes the ports. Fails with the latest obstacle
/// if `tasks` stop first.
pub(super) async fn await_leader(
    damaged: &DamagedMaster,
    mut obstacle: RaftStartError,
    (public, cluster): (Port, Port),
    tasks: &Tasks,
) -> Result<(), RaftStartError> {
    tracing::error!("{obstacle}");
    let (message, latest) = watch::channel(obstacle.to_string());
    let StopOnDrop(serving) = &StopOnDrop(tasks.independent());
    for port in [public, cluster] {
        let metrics = RequestMetrics::register(&Metrics::default(), "master");
        port.serve(refusing_routes(latest.clone()), metrics, Clock::System, serving);
    }
    let outcome = loop {
        if !tasks.pause(POLL_PAUSE).await {
            break Err(obstacle);
        }
        obstacle = match damaged.check_leader().await {
            Ok(()) => break Ok(()),
            Err(obstacle) => obstacle,
        };
        if message.send_replace(obstacle.to_string()) != obstacle.to_string() {
            tracing::error!("{obstacle}");
        }
    };
    serving.stop();
    serving.drain(DRAIN_LIMIT).await;
    outcome
}

fn refusing_routes(message: watch::Receiver<String>) -> Router {
    let refuse = async move || Problem::new(Code::NotReady, message.borrow().clone());
    // A restart would not help, so the liveness probe passes.
    let alive = ([(CONTENT_TYPE, "application/json")], r#"{"status":"alive"}"#);
    Router::new().route("/healthz", get(alive)).fallback(refuse)
}

/// Closes the ports even if the wait is cancelled.
struct StopOnDrop(Tasks);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}
