//! The timer for a connection's request heads.
//!
//! hyper starts a timeout for every request, and nearly all are cancelled. So a connection has one
//! timer, which is reset only when it fires too early.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

use super::idle_connections::Activity;

/// A reusable timer for one connection's request heads. It supports one timeout at a time.
#[derive(Clone)]
pub(super) struct HeadTimer(Arc<State>);

struct State {
    alarm: Mutex<Pin<Box<tokio::time::Sleep>>>,
    limit: Duration,
    activity: Arc<Activity>,
}

impl HeadTimer {
    /// Creates a timer for timeouts of `limit`. The start of each makes `activity` idle.
    pub(super) fn new(limit: Duration, activity: Arc<Activity>) -> Self {
        let alarm = Mutex::new(Box::pin(tokio::time::sleep(limit)));
        Self(Arc::new(State { alarm, limit, activity }))
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.0.activity.note_idle(tokio::time::Instant::from(deadline) - self.0.limit);
        Box::pin(Timeout { timer: self.clone(), deadline: deadline.into() })
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into()
    }
}

struct Timeout {
    timer: HeadTimer,
    deadline: tokio::time::Instant,
}

impl Sleep for Timeout {}

impl Future for Timeout {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut alarm = self.timer.0.alarm.lock();
        loop {
            ready!(alarm.as_mut().poll(context));
            if alarm.deadline() >= self.deadline {
                return Poll::Ready(());
            }
            alarm.as_mut().reset(self.deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_timeout_ends_at_its_own_deadline_and_not_at_that_of_a_cancelled_one() {
        let limit = Duration::from_millis(40);
        let timer = HeadTimer::new(limit, Arc::default());
        assert!(timer.sleep(limit * 100).now_or_never().is_none());
        tokio::time::sleep(limit / 2).await;
        let deadline = timer.now() + limit;
        tokio::time::timeout(limit * 99, timer.sleep_until(deadline)).await.unwrap();
        assert!(timer.now() >= deadline);
    }
}
