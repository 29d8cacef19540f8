//! How often the client repeats a call.

use std::time::Duration;

use dulse_shared::{backoff::Backoff, net::peer::PeerError, wire::Code};

use crate::error::ClientError;

/// The client's default retry schedule. Its pauses outlast a failover of the masters, which takes
/// under a second.
pub const BACKOFF: Backoff =
    Backoff::exponential(4, Duration::from_millis(100), Duration::from_secs(1)).with_jitter();
/// How many consecutive progress requests may fail. A master restarts in less time than they take.
const MAX_FAILED_POLLS: u32 = 30;

/// Sleeps for `interval`, then requests the progress of an operation that the masters have started.
///
/// The operation survives a change of leader, and may itself restart a master, so the request is
/// repeated while no leader responds.
pub async fn poll_progress<A, F: Future<Output = Result<A, ClientError>>>(
    interval: Duration,
    request: impl Fn() -> F,
) -> Result<A, ClientError> {
    let mut failures = 0;
    loop {
        tokio::time::sleep(interval).await;
        match request().await {
            Err(error) if failures < MAX_FAILED_POLLS && is_leader_unavailable(&error) => {
                failures += 1;
            }
            result => return result,
        }
    }
}

/// Repeats a request that changes nothing, after a transient error.
pub async fn repeat_read<A, F: Future<Output = Result<A, ClientError>>>(
    request: impl Fn() -> F,
) -> Result<A, ClientError> {
    let mut backoff = BACKOFF;
    loop {
        match request().await {
            Err(error) if error.is_passing() && backoff.pause().await => {}
            result => return result,
        }
    }
}

fn is_leader_unavailable(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Peer(PeerError::Unreachable { .. }) | ClientError::NoMasterAnswers { .. }
    ) || error.code() == Some(Code::NoLeader)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use dulse_shared::net::peer::CallError;

    use super::*;

    /// How many requests are made, and whether the last succeeds, if the first `failures` fail.
    async fn poll(failures: u32, error: fn() -> ClientError) -> (u32, bool) {
        let requests = Cell::new(0);
        let request = || async {
            requests.set(requests.get() + 1);
            if requests.get() > failures { Ok(()) } else { Err(error()) }
        };
        let is_ok = poll_progress(Duration::ZERO, request).await.is_ok();
        (requests.get(), is_ok)
    }

    #[tokio::test]
    async fn progress_is_requested_again_while_the_leader_is_unavailable() {
        let lost = || {
            let source = CallError::Broken("connection closed".to_owned());
            PeerError::Unreachable { url: "127.0.0.1:19333".to_owned(), source }.into()
        };
        assert_eq!(poll(2, lost).await, (3, true));
        assert_eq!(poll(u32::MAX, lost).await, (MAX_FAILED_POLLS + 1, false));
        assert_eq!(poll(2, || ClientError::NoMasters).await, (1, false));
    }

    #[test]
    fn a_call_is_retried_four_times_after_pauses_that_double() {
        assert_eq!(BACKOFF.count(), 4);
        for (pause, longest) in BACKOFF.zip([100, 200, 400, 800].map(Duration::from_millis)) {
            assert!((longest / 2..=longest).contains(&pause), "{pause:?}");
        }
    }
}
