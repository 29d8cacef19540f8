//! How many events are sent to a target at once. Pure.
//!
//! A consumer with few workers queues the other requests. They time out there but still run, and their retries
//! add to the queue. So the window grows slowly, and is halved by each timeout, as in TCP.

use std::time::Duration;

const INITIAL: u32 = 4;
/// Also the number of a webhook's connections.
const MAX: u32 = 32;

pub(super) struct Window {
    size: u32,
    response_limit: Duration,
    /// Since the size last changed.
    responses: u32,
}

impl Window {
    pub(super) fn new(response_limit: Duration) -> Self {
        Self { size: INITIAL, response_limit, responses: 0 }
    }

    /// For transfers, whose duration tells their size and not the target's load.
    pub(super) fn fixed() -> Self {
        Self { size: MAX, ..Self::new(Duration::MAX) }
    }

    pub(super) fn size(&self) -> usize {
        self.size as usize
    }

    /// Accounts for one attempt, whatever its result.
    pub(super) fn record(&mut self, elapsed: Duration) {
        self.responses += 1;
        let is_quick = elapsed * MAX < self.response_limit;
        if elapsed >= self.response_limit {
            (self.size, self.responses) = (self.size.div_ceil(2), 0);
        } else if is_quick || self.responses >= self.size {
            (self.size, self.responses) = (MAX.min(self.size + 1), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    #[test]
    fn a_consumer_with_one_worker_spends_most_of_its_time_on_new_events() {
        for work in [50, 500, 2_000].map(Duration::from_millis) {
            let (mut window, mut waiting) = (Window::new(LIMIT), VecDeque::new());
            let (mut now, mut idle_at, mut delivered) = (Duration::ZERO, Duration::ZERO, 0);
            for _ in 0..1_000 {
                while waiting.len() < window.size() {
                    idle_at = idle_at.max(now) + work;
                    waiting.push_back((now, LIMIT.min(idle_at.saturating_sub(now))));
                }
                let (sent_at, elapsed) = waiting.pop_front().unwrap();
                now = sent_at + elapsed;
                delivered += u32::from(elapsed < LIMIT);
                window.record(elapsed);
            }
            assert!(delivered > 600, "{delivered} of 1,000 attempts at {work:?}");
        }
    }

    #[test]
    fn a_slow_consumer_with_many_workers_gets_the_whole_window() {
        let mut window = Window::new(LIMIT);
        (0..600).for_each(|_| window.record(LIMIT / 2));
        assert_eq!(window.size, MAX);
    }
}
