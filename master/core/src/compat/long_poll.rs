//! Holds a request until a condition is met.
//!
//! The condition is polled, so the rest of the master needs no change notifications for these routes.

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    net::tasks::Tasks,
    wire::{Code, Problem},
};
use tokio::sync::Semaphore;

use crate::http::params::{Params, bad_request};

/// The maximum number of waiting requests. It leaves a quarter of a port's 20,000 connections to
/// other requests.
const MAX_WAITING: usize = 15_000;
/// The longest that a request is held, which is below the usual timeouts of proxies and clients.
const MAX_WAIT: Duration = Duration::from_secs(30);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Limits the number of waiting requests. Clones share the limit.
#[derive(Clone)]
pub(crate) struct LongPoll {
    permits: Arc<Semaphore>,
    tasks: Tasks,
}

impl LongPoll {
    pub(crate) fn new(tasks: Tasks) -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_WAITING)), tasks }
    }

    /// Returns once `is_ready` holds, the request's `wait` has passed, or the master is stopping.
    pub(crate) async fn wait(
        &self,
        params: &Params,
        is_ready: impl Fn() -> bool,
    ) -> Result<(), Problem> {
        let timeout = params.value("wait").map_or(Ok(MAX_WAIT), parse_wait)?;
        if timeout.is_zero() || is_ready() {
            return Ok(());
        }
        let _permit = self.permits.try_acquire().map_err(|_| {
            let message = format!(
                "too many waiting requests (limit {MAX_WAITING}): retry later or use another master"
            );
            Problem::new(Code::Overloaded, message)
        })?;
        let poll = async {
            while !is_ready() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = poll => {}
            () = tokio::time::sleep(timeout) => {}
            () = self.tasks.stopped() => {}
        }
        Ok(())
    }
}

fn parse_wait(text: &str) -> Result<Duration, Problem> {
    let wait = text.parse().ok().and_then(|secs| Duration::try_from_secs_f64(secs).ok());
    wait.filter(|wait| *wait <= MAX_WAIT).ok_or_else(|| {
        bad_request(format!("invalid wait={text}: expected 0 to {} seconds", MAX_WAIT.as_secs()))
    })
}
