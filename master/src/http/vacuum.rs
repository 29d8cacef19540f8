//! `/vol/vacuum`: makes every volume server vacuum the volumes with enough garbage, waits for all
//! of them, and responds like `/dir/status`.
//!
//! Volume servers also vacuum by themselves. This route is for doing it now.

use std::time::Duration;

use axum::extract::{Request, State};
use dulse_master_core::http::{
    params::{Params, bad_request},
    render::Reply,
    state::HttpState,
    status::dir_status,
};
use dulse_shared::{
    net::{peer::PeerError, routes},
    wire::{
        Code, Problem, StartVacuum, VacuumReport,
        awaited_job::{AwaitedJob, JobStatus},
        queries::JobQuery,
    },
};
use futures_util::future::join_all;

/// The timeout of a request to a volume server, which responds from memory.
const REPORT_LIMIT: Duration = Duration::from_secs(5);
/// The interval between polls of a vacuum's progress.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn vacuum(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let garbage_threshold = threshold(&params)?;
    let request = StartVacuum { volume: None, garbage_threshold };
    let servers: Vec<(String, String)> = state.cluster.read(|_, topology| {
        topology.alive().map(|server| (server.url.clone(), server.cluster_url.clone())).collect()
    });
    let vacuums =
        servers.iter().map(|(_, cluster_url)| vacuum_server(&state, cluster_url, request));
    let results = join_all(vacuums).await;
    let failed: Vec<String> = servers
        .iter()
        .zip(results)
        .filter_map(|((url, _), result)| Some(format!("{url} {}", result.err()?)))
        .collect();
    if failed.is_empty() {
        return dir_status(State(state), Params::from_query(head.uri.query())).await;
    }
    let message = format!(
        "the vacuum did not complete on all volume servers (see their /status for progress): {}",
        failed.join("; ")
    );
    Err(Problem::new(Code::VolumeUnavailable, message))
}

fn threshold(params: &Params) -> Result<Option<f64>, Problem> {
    let Some(text) = params.value("garbageThreshold") else { return Ok(None) };
    let part: Option<f64> = text.parse().ok().filter(|part| (0.0..=1.0).contains(part));
    let wrong = || {
        format!(
            "invalid garbageThreshold {text:?}: expected a fraction from 0 to 1, for example 0.3"
        )
    };
    part.map(Some).ok_or_else(|| bad_request(wrong()))
}

/// Starts the vacuums of one server and waits for the end of each.
async fn vacuum_server(
    state: &HttpState,
    cluster_url: &str,
    request: StartVacuum,
) -> Result<(), String> {
    let refused = |error: PeerError| format!("did not confirm completion: {error}");
    let started = state.peers.post(cluster_url, routes::START_VACUUM, &request, REPORT_LIMIT).await;
    let started: VacuumReport = started.map_err(refused)?;
    for vacuum in started.volumes {
        let volume = vacuum.job.volume;
        let awaited = AwaitedJob::of(&vacuum.job);
        let route = routes::VACUUM_REPORT.with(&JobQuery { volume: Some(volume) });
        loop {
            let report = state.peers.fetch(cluster_url, route.clone(), REPORT_LIMIT).await;
            let report: VacuumReport = report.map_err(refused)?;
            let polled = report.volumes.iter().find(|of| of.job.volume == volume);
            match polled.map_or(JobStatus::Lost, |of| awaited.status(&of.job)) {
                JobStatus::Completed => break,
                JobStatus::Pending => tokio::time::sleep(PAUSE).await,
                JobStatus::Lost => {
                    return Err(format!(
                        "restarted before the vacuum of volume {volume} completed: try again"
                    ));
                }
            }
        }
    }
    Ok(())
}
