//! How long the back end waits for the server.

use std::time::Duration;

use tokio::time::timeout;

use super::failure::Failure;

/// The timeout for one round trip. It also limits a wait for the standby, which is
/// indistinguishable from a network partition.
pub(super) const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
pub(super) const NO_RESPONSE: &str = "it did not respond in time";

/// Runs `work` with a timeout of [`RESPONSE_LIMIT`]. Use it only for statements that are safe to
/// retry, because a timeout is reported as retryable.
pub(super) async fn with_timeout<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let result = timeout(RESPONSE_LIMIT, work).await;
    result.unwrap_or_else(|_| Err(Failure::Connection(NO_RESPONSE.to_owned())))
}
