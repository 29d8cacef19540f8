//! Why a delivery failed, which decides what must wait for a retry: only its key, or the whole
//! target.

use std::time::Duration;

use dulse_s3_store::protocol::connection::RESPONSE_LIMIT;
use tokio::time::timeout;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The target is up, but rejects this event.
    Rejected,
    /// The target is down, and would fail any event.
    Unavailable,
    /// The target did not respond in time, which may be caused by either the event or the target.
    TimedOut,
    /// The target asks for a pause of this length.
    Busy(Duration),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub(crate) fault: Fault,
    /// The error message for the operator. It never contains the target's token.
    pub cause: String,
}

impl Fault {
    pub(crate) fn because(self, cause: impl Into<String>) -> Failure {
        Failure { fault: self, cause: cause.into() }
    }

    pub(super) fn may_be_the_event(self) -> bool {
        matches!(self, Self::Rejected | Self::TimedOut)
    }

    pub(super) fn may_be_the_target(self) -> bool {
        matches!(self, Self::Unavailable | Self::TimedOut)
    }
}

pub(super) async fn within_limit<T>(
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    timeout(RESPONSE_LIMIT, call).await.unwrap_or_else(|_| {
        let limit_secs = RESPONSE_LIMIT.as_secs();
        Err(Fault::TimedOut.because(format!("no response within {limit_secs} seconds")))
    })
}
