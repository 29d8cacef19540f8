//! Counts the requests that name a stored key with another cookie, and detects a flood of them.
//!
//! Keys are sequential, so the 32 bits of its cookie are all that keeps a file's link secret.

use std::time::Duration;

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

/// The number of wrong cookies within [`WINDOW`] that make a flood. Mistyped links cause far fewer.
const FLOOD: u64 = 1_000;
const WINDOW: Duration = Duration::from_secs(3_600);
/// How long a flood is reported after its end.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3_600);

#[derive(Debug, Default)]
pub(crate) struct WrongCookies {
    pub(super) total: Counter,
    watch: Mutex<Watch>,
}

#[derive(Debug, Default)]
struct Watch {
    /// The start of the current window, and the total at that time.
    window: (BootTime, u64),
    /// When the latest flood was last observed, and its size.
    flood: Option<(BootTime, u64)>,
}

impl WrongCookies {
    pub(crate) fn note(&self) {
        self.total.inc();
    }

    /// The number of wrong cookies in the latest hour that had a flood, if that was within a day. It
    /// must be called regularly.
    pub(crate) fn flood(&self, now: BootTime) -> Option<u64> {
        let total = self.total.get();
        let mut watch = self.watch.lock();
        let (began, earlier) = watch.window;
        let in_window = total.saturating_sub(earlier);
        if in_window >= FLOOD {
            watch.flood = Some((now, in_window));
        }
        if now.since(began) >= WINDOW {
            watch.window = (now, total);
        }
        watch.flood.filter(|(at, _)| now.since(*at) < REPORTED_FOR).map(|(_, count)| count)
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::Clock;

    use super::*;

    #[test]
    fn a_flood_is_reported_for_a_day_and_a_trickle_never() {
        let clock = Clock::manual(0);
        let wrong = WrongCookies::default();
        let after_an_hour_of = |count| {
            wrong.total.inc_by(count);
            clock.advance(WINDOW);
            wrong.flood(clock.boot())
        };
        for _ in 0..48 {
            assert_eq!(after_an_hour_of(FLOOD - 1), None);
        }
        assert_eq!(after_an_hour_of(35_000), Some(35_000));
        for _ in 0..23 {
            assert_eq!(after_an_hour_of(3), Some(35_000));
        }
        assert_eq!(after_an_hour_of(3), None);
    }
}
