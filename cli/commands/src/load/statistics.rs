//! The statistics of one phase: requests, errors, throughput and latency.
//!
//! Throughput and latency count only successful requests, so that fast failures do not improve them.

use std::time::Duration;

use serde::Serialize;

use super::histogram::Histogram;

#[derive(Debug, Default)]
pub(crate) struct Statistics {
    requests: u64,
    pub(crate) errors: u64,
    /// Errors since the last successful request.
    pub(crate) consecutive_errors: u64,
    /// The time from the start of the phase to its last response.
    elapsed: Duration,
    latencies: Histogram,
}

/// The result of a phase, as `--json` prints it.
#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct Summary {
    pub(crate) name: &'static str,
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    pub(crate) seconds: f64,
    pub(crate) requests_per_second: f64,
    /// The data throughput. Absent if the requests carry no data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_per_second: Option<f64>,
    /// The latency percentiles. Absent if no request succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latency_ms: Option<Latency>,
}

#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct Latency {
    pub(crate) min: f64,
    pub(crate) p50: f64,
    pub(crate) p90: f64,
    pub(crate) p99: f64,
    pub(crate) p99_9: f64,
    pub(crate) max: f64,
}

impl Statistics {
    /// Counts a request that ended `elapsed` after the phase began. A `latency` of `None` means
    /// that the request failed.
    pub(crate) fn record(&mut self, latency: Option<Duration>, elapsed: Duration) {
        self.requests += 1;
        self.elapsed = self.elapsed.max(elapsed);
        if let Some(latency) = latency {
            self.latencies.record(latency);
            self.consecutive_errors = 0;
        } else {
            self.errors += 1;
            self.consecutive_errors += 1;
        }
    }

    pub(crate) fn summary(&self, name: &'static str, request_bytes: Option<usize>) -> Summary {
        let seconds = self.elapsed.as_secs_f64();
        let successes = (self.requests - self.errors) as f64;
        let requests_per_second = if seconds > 0.0 { successes / seconds } else { 0.0 };
        Summary {
            name,
            requests: self.requests,
            errors: self.errors,
            seconds,
            requests_per_second,
            bytes_per_second: request_bytes.map(|bytes| requests_per_second * bytes as f64),
            latency_ms: self.latency_ms(),
        }
    }

    fn latency_ms(&self) -> Option<Latency> {
        let at = |per_mille| Some(self.latencies.quantile_micros(per_mille)? as f64 / 1000.0);
        Some(Latency {
            min: at(0)?,
            p50: at(500)?,
            p90: at(900)?,
            p99: at(990)?,
            p99_9: at(999)?,
            max: at(1000)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_requests_count_as_errors_and_not_as_throughput() {
        let mut statistics = Statistics::default();
        for (latency_micros, at_secs) in [(Some(250), 1), (None, 4), (Some(100), 2), (None, 3)] {
            let latency = latency_micros.map(Duration::from_micros);
            statistics.record(latency, Duration::from_secs(at_secs));
        }
        let latency = Latency { min: 0.1, p50: 0.1, p90: 0.25, p99: 0.25, p99_9: 0.25, max: 0.25 };
        let expected = Summary {
            name: "read",
            requests: 4,
            errors: 2,
            seconds: 4.0,
            requests_per_second: 0.5,
            bytes_per_second: Some(512.0),
            latency_ms: Some(latency),
        };
        assert_eq!(statistics.summary("read", Some(1024)), expected);
        assert_eq!(statistics.consecutive_errors, 1);
    }

    #[test]
    fn a_phase_without_requests_has_no_throughput_and_no_latency() {
        let summary = Statistics::default().summary("delete", None);
        assert_eq!((summary.requests_per_second, summary.latency_ms), (0.0, None));
    }
}
