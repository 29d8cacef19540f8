//! The failures of an import's steps, and the retry of transient ones.

use std::time::Duration;

use dulse_s3_store::{error::Error, remote::error::RemoteError};
use dulse_shared::backoff::Backoff;
use http::StatusCode;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);

pub(super) type ImportResult<T> = Result<T, ImportFailure>;

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum ImportFailure {
    #[error("the source: {0}")]
    Source(#[from] RemoteError),
    #[error(transparent)]
    Directory(#[from] dulse_s3_minio::Error),
    #[error(transparent)]
    Local(#[from] Error),
    #[error("it was listed, but the source has deleted or replaced it since")]
    Changed,
    #[error("{0}")]
    Refused(String),
    /// A transient failure whose retries are exhausted. It is wrapped so that enclosing steps do
    /// not retry it again.
    #[error(transparent)]
    RetriesExhausted(Box<ImportFailure>),
}

impl ImportFailure {
    /// Classifies an error from reading a version that the source has listed.
    pub(super) fn of_read(error: RemoteError) -> Self {
        match error.status() {
            Some(StatusCode::PRECONDITION_FAILED | StatusCode::METHOD_NOT_ALLOWED) => Self::Changed,
            _ if error.is_absence() => Self::Changed,
            Some(StatusCode::BAD_REQUEST) if !error.is_transient() => Self::Refused(format!(
                "the source refuses to serve it, as for a customer's key (SSE-C): {error}"
            )),
            _ => error.into(),
        }
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Source(error) => error.is_transient(),
            Self::Local(error @ Error::Cluster(_)) => !error.is_corruption(),
            Self::Local(error) => matches!(
                error,
                Error::OutcomeUnknown(_)
                    | Error::Contention
                    | Error::BatchSealed
                    | Error::QueueFull
                    | Error::NoSuchUpload
            ),
            Self::Changed | Self::Directory(_) | Self::Refused(_) | Self::RetriesExhausted(_) => {
                false
            }
        }
    }

    /// Whether the failure ends the bucket's import, because its other versions would fail too.
    pub(super) fn ends_bucket(&self) -> bool {
        match self {
            Self::Source(error) => error.has_code("NoSuchBucket"),
            Self::Local(error) => {
                matches!(error, Error::QuotaExceeded(_) | Error::NoSuchBucket | Error::QueueFull)
            }
            Self::RetriesExhausted(failure) => failure.ends_bucket(),
            Self::Changed | Self::Directory(_) | Self::Refused(_) => false,
        }
    }
}

/// Runs `step`, and retries it with backoff after transient failures. Its argument is true on a
/// retry.
pub(super) async fn retry<T>(
    retries: u16,
    mut step: impl AsyncFnMut(bool) -> ImportResult<T>,
) -> ImportResult<T> {
    let mut backoff = Backoff::exponential(retries.into(), FIRST_PAUSE, MAX_PAUSE);
    let mut is_repeated = false;
    loop {
        // Boxed, because steps nest and their futures are large.
        match Box::pin(step(is_repeated)).await {
            Err(failure) if failure.is_transient() => {
                tracing::debug!("a step of the import failed: {failure}");
                if !backoff.pause().await {
                    return Err(ImportFailure::RetriesExhausted(Box::new(failure)));
                }
            }
            outcome => return outcome,
        }
        is_repeated = true;
    }
}
