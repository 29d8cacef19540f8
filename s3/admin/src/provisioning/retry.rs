//! Repeats a step of the start while its failure may pass.

use std::time::Duration;

use dulse_catalog::Problem;

const PAUSE: Duration = Duration::from_secs(1);
/// A refusal may come from another gateway that creates the same entry. One that returns this often does not.
pub(super) const FEW_REFUSALS: usize = 3;

/// It waits for an unavailable catalog without end, and fails once the same refusal has come `max_refusals` times.
pub(super) async fn persist<F>(max_refusals: usize, step: impl Fn() -> F) -> Result<(), String>
where
    F: Future<Output = Result<(), Problem>>,
{
    let mut last = String::new();
    let mut refusals = 0;
    while let Err(Problem { code, message }) = step().await {
        refusals = if message == last { refusals + 1 } else { 1 };
        match code.status() {
            409 if refusals < max_refusals => {}
            500.. => {}
            _ => return Err(message),
        }
        tracing::warn!("S3: cannot apply what is declared: {message}; retrying");
        last = message;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
