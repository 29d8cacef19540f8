//! The pauses between the attempts of a call that is retried.

use std::time::Duration;

/// Returns `pause` × 2^`times`, or `longest` if that is shorter.
pub fn doubled(pause: Duration, times: u32, longest: Duration) -> Duration {
    pause.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}

/// A retry schedule: a limited number of retries, with pauses that double up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    retries_left: u32,
    next: Duration,
    longest: Duration,
    has_jitter: bool,
}

impl Backoff {
    pub const fn exponential(retries: u32, first: Duration, longest: Duration) -> Self {
        Self { retries_left: retries, next: first, longest, has_jitter: false }
    }

    pub const fn constant(retries: u32, pause: Duration) -> Self {
        Self::exponential(retries, pause, pause)
    }

    /// Shortens each pause by up to half, so that clients that failed together do not retry together.
    pub const fn with_jitter(self) -> Self {
        Self { has_jitter: true, ..self }
    }

    /// Sleeps until the next attempt is due. Returns false at once if no retry is left.
    pub async fn pause(&mut self) -> bool {
        let Some(pause) = self.next() else { return false };
        tokio::time::sleep(pause).await;
        true
    }
}

impl Iterator for Backoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        self.retries_left = self.retries_left.checked_sub(1)?;
        let pause = self.next;
        self.next = doubled(pause, 1, self.longest);
        Some(if self.has_jitter { pause.mul_f64(rand::random_range(0.5..=1.0)) } else { pause })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_jitter_takes_at_most_half() {
        let secs = Duration::from_secs;
        let backoff = Backoff::exponential(4, secs(1), secs(5));
        assert_eq!(backoff.clone().collect::<Vec<_>>(), [1, 2, 4, 5].map(secs));
        for (shortened, full) in backoff.clone().with_jitter().zip(backoff) {
            assert!(full / 2 <= shortened && shortened < full);
        }
    }
}
