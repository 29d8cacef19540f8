//! The memory budget for bodies that are buffered whole: POST uploads and XML documents.
//!
//! A body is charged as it arrives. It has no deadline as long as it keeps up the minimum upload
//! rate.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use dulse_s3_store::auth::principals::Principal;
use dulse_shared::{
    net::body_budget::{BodyBudget, Charge},
    wire::{Code, Problem},
};
use futures_util::FutureExt;

use super::body::RequestBody;
use crate::api::{
    error_codes::ErrorCode,
    errors::{S3Error, S3Result},
};

const MAX_WAIT: Duration = Duration::from_secs(30);
/// The size up to which a body is not charged to the budget. A connection buffers about this much
/// anyway.
const UNBUDGETED_BYTES: u64 = 64 << 10;

/// Limits the memory of all buffered bodies of one kind. Signed and anonymous requests have half
/// each, so anonymous clients cannot starve the others.
pub(crate) struct Budget {
    signed: BodyBudget,
    anonymous: BodyBudget,
}

impl Budget {
    /// Creates a budget of `bytes` for bodies of up to `max_body_bytes`. Each half fits at least
    /// one such body, however small `bytes` is.
    pub(crate) fn new(bytes: u64, max_body_bytes: u64) -> Self {
        let half_bytes = (bytes / 2).max(max_body_bytes + bytes / 4);
        let half = || BodyBudget::new(half_bytes, max_body_bytes, MAX_WAIT);
        Self { signed: half(), anonymous: half() }
    }

    /// Runs `reading`, which keeps at most `max_bytes` of `body` in memory, and charges that memory
    /// to the caller's half of the budget.
    pub(crate) async fn buffer<T>(
        &self,
        caller: &Principal,
        body: &RequestBody,
        max_bytes: u64,
        reading: impl Future<Output = S3Result<T>>,
    ) -> S3Result<(T, Charge)> {
        let half = if caller.access_key().is_some() { &self.signed } else { &self.anonymous };
        buffer(half, body, max_bytes, reading).await
    }
}

/// Runs `reading`, and charges `budget` as the body arrives. A connection yields after each chunk,
/// so the charge lags by at most one chunk.
async fn buffer<T>(
    budget: &BodyBudget,
    body: &RequestBody,
    max_bytes: u64,
    reading: impl Future<Output = S3Result<T>>,
) -> S3Result<(T, Charge)> {
    let mut reading = pin!(reading);
    let mut account = budget.account();
    let mut counted = 0;
    loop {
        let progress = poll_fn(|context| match reading.as_mut().poll(context) {
            Poll::Ready(read) => Poll::Ready(Some(read)),
            Poll::Pending if body.received_bytes() > counted => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        });
        let read = account.wait(progress.map(Ok)).await.map_err(refusal)?.transpose()?;
        let received = body.received_bytes();
        account.note_received(received);
        counted = received;
        let kept = received.min(max_bytes);
        if kept > UNBUDGETED_BYTES {
            account.grow_to(kept, max_bytes).await.map_err(refusal)?;
        }
        if let Some(read) = read {
            account.shrink_to(kept);
            return Ok((read, account.into_charge()));
        }
    }
}

fn refusal(problem: Problem) -> S3Error {
    let is_slow = problem.code == Code::TooSlow;
    let code = if is_slow { ErrorCode::RequestTimeout } else { ErrorCode::SlowDown };
    S3Error::new(code, problem.message)
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use dulse_shared::net::incoming::Pace;
    use futures_util::{StreamExt, future::join_all, stream};

    use super::*;

    const CHUNK_BYTES: u64 = 32 << 10;
    const MAX_BYTES: u64 = 1 << 20;
    const PATIENCE: Duration = Duration::from_millis(200);

    /// Buffers a body of unknown length, whose chunks each follow a pause.
    async fn receive(
        budget: &BodyBudget,
        chunks: usize,
        chunk_bytes: u64,
        pause: Duration,
    ) -> S3Result<Charge> {
        let chunks = stream::iter(0..chunks).then(move |_| async move {
            tokio::time::sleep(pause).await;
            Ok::<_, std::io::Error>(vec![0; chunk_bytes as usize])
        });
        let body = RequestBody::with_pace(Body::from_stream(chunks), Pace::with_patience(PATIENCE));
        let reading = async {
            while body.next().await?.is_some() {}
            Ok(())
        };
        Ok(buffer(budget, &body, MAX_BYTES, reading).await?.1)
    }

    #[tokio::test]
    async fn slow_bodies_of_unknown_length_are_charged_for_their_bytes_and_have_no_deadline() {
        let budget = BodyBudget::new(4 * MAX_BYTES, MAX_BYTES, Duration::ZERO);
        let uploads = (0..12).map(|_| receive(&budget, 8, CHUNK_BYTES, PATIENCE / 4));
        let charges = join_all(uploads).await.into_iter().collect::<S3Result<Vec<_>>>();
        assert_eq!(charges.as_ref().unwrap().len(), 12);
        assert_eq!(budget.free_bytes(), 4 * MAX_BYTES - 12 * 8 * CHUNK_BYTES);
    }

    #[tokio::test]
    async fn a_trickle_times_out_and_a_body_beyond_the_budget_is_refused() {
        let budget = BodyBudget::new(MAX_BYTES, MAX_BYTES, Duration::ZERO);
        let trickle = receive(&budget, 1000, 1, PATIENCE / 4).await.unwrap_err();
        assert_eq!(trickle.code(), ErrorCode::RequestTimeout);
        let large = || receive(&budget, 3, CHUNK_BYTES, Duration::ZERO);
        let _held = large().await.unwrap();
        assert_eq!(large().await.unwrap_err().code(), ErrorCode::SlowDown);
    }
}
