//! In-memory time series for the graphs: the last hour at five-second resolution and the last day
//! at one-minute resolution, so that a page can show history as soon as it is opened.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use serde::{Serialize, Serializer, ser::SerializeMap};

use crate::{
    clock::Clock,
    runtime::tasks::Tasks,
    traffic::{Requests, Traffic},
};

/// The sampling interval.
const STEP: Duration = Duration::from_secs(5);
/// The interval in seconds and the number of samples retained, for each [`Span`].
const SPANS: [(u64, usize); 2] = [(5, 720), (60, 1_440)];

/// The time range of a graph.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Span {
    /// The last hour, at five-second resolution.
    Hour,
    /// The last day, at one-minute resolution.
    Day,
}

/// A snapshot of the counters and gauges from which samples are computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Look {
    /// Cumulative request counters.
    pub traffic: Traffic,
    pub used_bytes: u64,
    pub free_bytes: u64,
}

/// The measurements of one sampling interval. Rates are per second. Latency percentiles are in
/// milliseconds, and NaN if there was no request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample {
    /// The end of the interval, in Unix time.
    pub at_secs: u64,
    pub reads: f32,
    pub writes: f32,
    /// Server errors per second.
    pub errors: f32,
    pub read_bytes: f32,
    pub write_bytes: f32,
    pub read_p50: f32,
    pub read_p99: f32,
    pub write_p50: f32,
    pub write_p99: f32,
    pub used_bytes: f32,
    pub free_bytes: f32,
}

type Column = (&'static str, fn(&Sample) -> f32);

const COLUMNS: [Column; 11] = [
    ("reads", |sample| sample.reads),
    ("writes", |sample| sample.writes),
    ("errors", |sample| sample.errors),
    ("read_bytes", |sample| sample.read_bytes),
    ("write_bytes", |sample| sample.write_bytes),
    ("read_p50", |sample| sample.read_p50),
    ("read_p99", |sample| sample.read_p99),
    ("write_p50", |sample| sample.write_p50),
    ("write_p99", |sample| sample.write_p99),
    ("used_bytes", |sample| sample.used_bytes),
    ("free_bytes", |sample| sample.free_bytes),
];

#[derive(Debug, Default)]
struct Series {
    /// The end of the last interval, and the cumulative counters at that time.
    last: Option<(u64, Traffic)>,
    /// The newest sample that this process took. Samples restored from an earlier process do not
    /// count.
    latest: Option<Sample>,
    samples: VecDeque<Sample>,
}

/// A server's time series, one for each [`Span`].
#[derive(Debug, Default)]
pub struct History([Mutex<Series>; SPANS.len()]);

impl History {
    /// Calls `look` and records a sample periodically, until `tasks` stop.
    pub async fn keep(&self, clock: Clock, tasks: Tasks, mut look: impl FnMut() -> Look) {
        let mut steps = tokio::time::interval(STEP);
        loop {
            tokio::select! {
                _ = steps.tick() => self.note(clock.wall_secs(), &look()),
                () = tasks.stopped() => return,
            }
        }
    }

    fn note(&self, now_secs: u64, look: &Look) {
        for (series, (step, most)) in self.0.iter().zip(SPANS) {
            series.lock().note(now_secs, look, step, most);
        }
    }

    /// The latest five-second sample.
    pub fn now(&self) -> Sample {
        let none = Sample { read_p99: f32::NAN, write_p99: f32::NAN, ..Sample::default() };
        self.0[0].lock().latest.unwrap_or(none)
    }

    /// The Unix time at which the latest interval with a request ended.
    pub fn last_request_secs(&self) -> Option<u64> {
        self.0.iter().find_map(|series| {
            let series = series.lock();
            series.samples.iter().rfind(|it| it.reads + it.writes > 0.0).map(|it| it.at_secs)
        })
    }

    /// Inserts the samples of an earlier process, given oldest first, before those of this process.
    /// Skips samples that are outside the span or out of order.
    pub fn restore(
        &self,
        span: Span,
        earlier: impl DoubleEndedIterator<Item = Sample>,
        now_secs: u64,
    ) {
        let (step, most) = SPANS[span as usize];
        let mut series = self.0[span as usize].lock();
        for sample in earlier.rev().take(most) {
            let next_secs = series.samples.front().map_or(now_secs + 1, |next| next.at_secs);
            if sample.at_secs < next_secs {
                series.samples.push_front(sample);
            }
        }
        series.trim(now_secs, step, most);
    }

    /// All samples of a span, oldest first.
    pub fn of(&self, span: Span) -> Columns {
        Columns(self.0[span as usize].lock().samples.iter().copied().collect())
    }
}

impl Series {
    fn note(&mut self, now_secs: u64, look: &Look, step: u64, most: usize) {
        let (since, before) = *self.last.get_or_insert((now_secs, look.traffic));
        // Allow the timer to fire a second early. If the clock stepped backward, the series restarts.
        if now_secs + 1 < since + step && now_secs >= since {
            return;
        }
        self.last = Some((now_secs, look.traffic));
        if now_secs <= since {
            return self.samples.clear();
        }
        self.latest = Some(sample(now_secs, now_secs - since, &look.traffic.since(&before), look));
        self.samples.extend(self.latest);
        self.trim(now_secs, step, most);
    }

    fn trim(&mut self, now_secs: u64, step: u64, most: usize) {
        let begin_secs = now_secs.saturating_sub(step * most as u64);
        let too_old = self.samples.partition_point(|sample| sample.at_secs <= begin_secs);
        self.samples.drain(..too_old.max(self.samples.len().saturating_sub(most)));
    }
}

#[expect(clippy::cast_precision_loss, reason = "graphs are as exact as their pixels")]
fn sample(at_secs: u64, secs: u64, new: &Traffic, look: &Look) -> Sample {
    let rate = |count: u64| count as f32 / secs as f32;
    let millis = |of: &Requests, percent| {
        of.time_of(percent).map_or(f32::NAN, |time| time.as_secs_f32() * 1_000.0)
    };
    let Traffic { reads, writes } = new;
    Sample {
        at_secs,
        reads: rate(reads.count),
        writes: rate(writes.count),
        errors: rate(reads.errors + writes.errors),
        read_bytes: rate(reads.bytes),
        write_bytes: rate(writes.bytes),
        read_p50: millis(reads, 50),
        read_p99: millis(reads, 99),
        write_p50: millis(writes, 50),
        write_p99: millis(writes, 99),
        used_bytes: look.used_bytes as f32,
        free_bytes: look.free_bytes as f32,
    }
}

/// Samples that serialize as one array per column, the layout that the graphs expect.
#[derive(Debug)]
pub struct Columns(Vec<Sample>);

impl Serialize for Columns {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(COLUMNS.len() + 1))?;
        let times: Vec<u64> = self.0.iter().map(|sample| sample.at_secs).collect();
        map.serialize_entry("at", &times)?;
        for (name, value) in COLUMNS {
            let values: Vec<f32> = self.0.iter().map(value).collect();
            map.serialize_entry(name, &values)?;
        }
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::TrafficCounter;

    #[test]
    fn an_hour_and_a_day_are_kept_and_no_more() {
        let history = History::default();
        let counter = TrafficCounter::default();
        for step in 0..20_000_u64 {
            (0..10).for_each(|_| counter.note(true, false, 100, Duration::from_millis(2)));
            let look = Look { traffic: counter.total(), used_bytes: step, free_bytes: 7 };
            history.note(1_000_000 + 5 * step, &look);
        }
        let times = |span| history.of(span).0.iter().map(|s| s.at_secs).collect::<Vec<_>>();
        let hour = times(Span::Hour);
        let day = times(Span::Day);
        assert_eq!((hour.len(), hour[719] - hour[0]), (720, 719 * 5));
        assert_eq!((day.len(), day[1_439] - day[0]), (1_440, 1_439 * 60));
        for sample in [history.now(), history.of(Span::Day).0[0]] {
            assert_eq!((sample.reads, sample.read_bytes, sample.writes), (2.0, 200.0, 0.0));
            assert!((2.0..3.1).contains(&sample.read_p99), "{sample:?}");
        }
        let json = serde_json::to_value(history.of(Span::Hour)).unwrap();
        assert_eq!((&json["reads"][0], &json["write_p99"][0]), (&2.0.into(), &().into()));
    }

    #[test]
    fn a_backward_clock_step_restarts_the_series() {
        let history = History::default();
        [100, 105, 110, 20, 25].iter().for_each(|now| history.note(*now, &Look::default()));
        assert_eq!(history.of(Span::Hour).0.iter().map(|s| s.at_secs).collect::<Vec<_>>(), [25]);
    }
}
