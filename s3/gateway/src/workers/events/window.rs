//! The send window, which limits how many events are in flight to a target. Pure.
//!
//! A consumer with few workers queues the other requests. They time out there but still run, and
//! their retries add to the queue. So the window grows slowly, and is halved whenever the target is
//! unavailable, as in TCP.
//!
//! A slow event must not be mistaken for a slow target. A request that a later one has *overtaken*
//! is not waiting in a queue, so it no longer counts towards the window, and its timeout is blamed
//! on the event. While nothing responds, *probes* are sent to find out whether the events or the
//! target are slow.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;

use super::failure::Fault;

const INITIAL: usize = 4;
const MAX: usize = 32;
/// The maximum number of first attempts in flight, including probes and overtaken requests. Each
/// holds a connection to a webhook.
const MAX_FIRST_ATTEMPTS: usize = 128;
/// Retries may use the window's size divided by this, in addition to the window.
const RETRY_DIVISOR: usize = 4;
/// How much later a request must have been sent to count as overtaking another, because closer
/// requests can be reordered by chance. Also the minimum pause before a probe.
const TOLERANCE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    First,
    /// The lane for events that may themselves have caused their last failure.
    Retry,
}

pub(super) struct Window {
    size: usize,
    /// The timeout for a response. `None` for replication, whose window is fixed because a
    /// transfer's duration reflects its size and not the target's load.
    response_limit: Option<Duration>,
    /// The number of responses since the window's size last changed.
    responses: usize,
    /// The lane of each key that is being sent, and the start of its latest request.
    running: BTreeMap<u64, (Lane, BootTime)>,
    /// The start time of the latest request that has received a response.
    responded_until: BootTime,
    /// The time of the last response, or of the last start of a first attempt if that is later.
    active_at: BootTime,
    /// The moving average of the target's response time.
    latency: Option<Duration>,
    paused_until: BootTime,
}

impl Window {
    pub(super) fn new(response_limit: Duration, now: BootTime) -> Self {
        Self { size: INITIAL, response_limit: Some(response_limit), ..Self::fixed(now) }
    }

    pub(super) fn fixed(now: BootTime) -> Self {
        Self {
            size: MAX,
            response_limit: None,
            responses: 0,
            running: BTreeMap::new(),
            responded_until: now,
            active_at: now,
            latency: None,
            paused_until: now,
        }
    }

    pub(super) fn has_room(&self, lane: Lane) -> bool {
        match lane {
            Lane::Retry => self.starts_in(lane).count() < self.size.div_ceil(RETRY_DIVISOR),
            Lane::First => {
                let queued = self.starts_in(lane).filter(|at| !self.is_overtaken(*at));
                queued.count() < self.size && self.starts_in(lane).count() < MAX_FIRST_ATTEMPTS
            }
        }
    }

    /// Whether to send a probe, because the target has been silent for much longer than its usual
    /// latency.
    pub(super) fn is_probe_due(&self, now: BootTime) -> bool {
        let patience = TOLERANCE.max(self.latency.unwrap_or_default() * 2);
        self.response_limit.is_some()
            && now.since(self.active_at.max(self.paused_until)) >= patience
            && self.starts_in(Lane::First).count() < MAX_FIRST_ATTEMPTS
    }

    /// The remaining time of the pause that the target has asked for.
    pub(super) fn pause(&self, now: BootTime) -> Duration {
        self.paused_until.since(now)
    }

    /// Records the start of a request. Call it for each request of the key, not only the first.
    pub(super) fn begin(&mut self, key: u64, lane: Lane, now: BootTime) {
        self.running.insert(key, (lane, now));
        if lane == Lane::First {
            self.active_at = now;
        }
    }

    pub(super) fn release(&mut self, key: u64) {
        self.running.remove(&key);
    }

    /// Adjusts the window to the result of a request, and returns the fault to act on. The timeout
    /// of an overtaken request becomes a rejection.
    pub(super) fn record(
        &mut self,
        sent_at: BootTime,
        fault: Option<Fault>,
        now: BootTime,
    ) -> Option<Fault> {
        let Some(response_limit) = self.response_limit else { return fault };
        match fault {
            Some(Fault::TimedOut) if self.is_overtaken(sent_at) => return Some(Fault::Rejected),
            Some(Fault::TimedOut | Fault::Unavailable) => self.resize(self.size.div_ceil(2)),
            Some(Fault::Busy(pause)) => self.paused_until = self.paused_until.max(now.plus(pause)),
            Some(Fault::Rejected) | None => {
                let elapsed = now.since(sent_at);
                self.latency = Some(self.latency.map_or(elapsed, |it| (it * 7 + elapsed) / 8));
                (self.responded_until, self.active_at) = (self.responded_until.max(sent_at), now);
                self.responses += 1;
                if elapsed * (MAX as u32) < response_limit || self.responses >= self.size {
                    self.resize(MAX.min(self.size + 1));
                }
            }
        }
        fault
    }

    fn resize(&mut self, size: usize) {
        (self.size, self.responses) = (size, 0);
    }

    fn is_overtaken(&self, sent_at: BootTime) -> bool {
        self.responded_until.since(sent_at) >= TOLERANCE
    }

    fn starts_in(&self, lane: Lane) -> impl Iterator<Item = BootTime> {
        self.running.values().filter(move |(its, _)| *its == lane).map(|(_, at)| *at)
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::Clock;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);
    const TICK: Duration = Duration::from_millis(10);

    /// Sends events without end. `respond` gets an event's number and the time, and returns when its response comes.
    /// Returns the final size, and how many of the first 1,000 attempts succeeded.
    fn drain(mut respond: impl FnMut(u64, BootTime) -> BootTime) -> (usize, u32) {
        let mut now = Clock::manual(0).boot();
        let mut window = Window::new(LIMIT, now);
        let mut running = Vec::new();
        let mut next = 0;
        let mut attempts = 0;
        let mut delivered = 0;
        while attempts < 1_000 {
            while window.has_room(Lane::First) || window.is_probe_due(now) {
                window.begin(next, Lane::First, now);
                running.push((next, now, respond(next, now)));
                next += 1;
            }
            now = now.plus(TICK);
            let is_over = |(_, sent_at, due): &mut (u64, BootTime, BootTime)| {
                *due <= now || now.since(*sent_at) >= LIMIT
            };
            for (key, sent_at, due) in running.extract_if(.., is_over) {
                window.record(sent_at, (due > now).then_some(Fault::TimedOut), now);
                window.release(key);
                (attempts, delivered) = (attempts + 1, delivered + u32::from(due <= now));
            }
        }
        (window.size, delivered)
    }

    #[test]
    fn a_consumer_with_one_worker_spends_most_of_its_time_on_new_events() {
        for work in [50, 500, 2_000].map(Duration::from_millis) {
            let mut idle_at = Clock::manual(0).boot();
            let (_, delivered) = drain(|_, now| {
                idle_at = idle_at.max(now).plus(work);
                idle_at
            });
            assert!(delivered > 600, "{delivered} of 1,000 attempts at {work:?}");
        }
    }

    #[test]
    fn a_slow_consumer_with_many_workers_gets_the_whole_window() {
        assert_eq!(drain(|_, now| now.plus(LIMIT / 2)).0, MAX);
    }

    #[test]
    fn events_that_time_out_neither_fill_nor_shrink_the_window() {
        let mut sent_at = Vec::new();
        let (size, _) = drain(|number, now| {
            sent_at.push(now);
            now.plus(if number < 12 || number % 20 == 0 { LIMIT * 2 } else { TICK })
        });
        assert_eq!(size, MAX);
        assert!(sent_at[999].since(sent_at[0]) < LIMIT / 2);
    }
}
