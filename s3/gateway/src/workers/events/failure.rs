//! Why a delivery failed, which decides who waits for it: its own key, or the whole target.

use std::time::Duration;

use dulse_s3_store::protocol::connection::RESPONSE_LIMIT;
use tokio::time::timeout;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The target works, but not for this event.
    Rejected,
    /// The target would fail any event.
    Unavailable,
    /// Either of the two.
    TimedOut,
    /// The target asks for a pause.
    Busy(Duration),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub(crate) fault: Fault,
    /// For the operator. It never has the token.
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
