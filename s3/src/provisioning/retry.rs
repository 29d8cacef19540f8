//! Retries a step of a gateway's start while its failure may be transient.

use std::time::Duration;

use dulse_catalog::Problem;

const PAUSE: Duration = Duration::from_secs(1);
/// How many identical conflicts in a row count as a permanent failure. Fewer may be caused by
/// another gateway that creates the same entry.
pub(super) const MAX_CONFLICTS: usize = 3;

/// Retries `step` until it succeeds. An unavailable catalog is retried forever, and a conflict
/// until it has repeated `max_refusals` times. Any other error fails at once.
pub(super) async fn retry_transient<F>(
    max_refusals: usize,
    step: impl Fn() -> F,
) -> Result<(), String>
where
    F: Future<Output = Result<(), Problem>>,
{
    let mut last = None;
    let mut refusals = 0;
    while let Err(problem) = step().await {
        refusals = if last.as_ref() == Some(&problem) { refusals + 1 } else { 1 };
        match problem.code.status() {
            409 if refusals < max_refusals => {}
            500.. => {}
            _ => return Err(problem.message),
        }
        tracing::warn!("S3: cannot apply what is declared: {}; retrying", problem.message);
        last = Some(problem);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
