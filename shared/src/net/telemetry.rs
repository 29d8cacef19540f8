//! Logging to stderr, as text or JSON, filtered by `RUST_LOG`.
//!
//! Warnings and errors are rate-limited: each distinct message is logged at most once a minute, and
//! the number of distinct messages per minute is capped.

use std::{
    collections::HashMap,
    fmt::Debug,
    hash::{DefaultHasher, Hash, Hasher},
    io::IsTerminal,
    time::Duration,
};

use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    field::RecordFields,
    filter::Targets,
    fmt::{
        self, FormatFields,
        format::{DefaultFields, Writer},
    },
    layer::Context,
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

use crate::{
    clock::{BootTime, Clock},
    terminal::escaped,
};

/// The log filter to use when `RUST_LOG` is not set. Noisy dependencies are restricted to warnings
/// or errors.
///
/// openraft warns about conditions that it handles itself, such as a late vote.
const DEFAULT_FILTER: &str = "info,openraft=error,hyper=warn,async_nats=warn";
/// How long duplicates of a message are suppressed.
const INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct warnings and errors to log per minute: enough for one about each
/// server of a large cluster.
const MAX_REMEMBERED: usize = 1_024;

/// Starts logging, as text or as JSON lines. Later calls have no effect.
pub fn init(is_json: bool) {
    let wanted = std::env::var("RUST_LOG").ok().and_then(|text| text.parse::<Targets>().ok());
    let filter = wanted.or_else(|| DEFAULT_FILTER.parse().ok()).unwrap_or_default();
    let is_colored = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let lines = fmt::layer().with_writer(std::io::stderr).with_target(false).with_ansi(is_colored);
    let lines =
        if is_json { lines.json().boxed() } else { lines.fmt_fields(EscapedFields).boxed() };
    let started =
        tracing_subscriber::registry().with(filter).with(DuplicateFilter::default()).with(lines);
    // Only a second call fails, and the first one's choice stands.
    drop(started.try_init());
}

/// Formats a message and its fields as one escaped line.
struct EscapedFields;

impl<'a> FormatFields<'a> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut output: Writer<'a>,
        fields: R,
    ) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        write!(output, "{}", escaped(text))
    }
}

/// A log layer that suppresses repeated warnings and errors. It holds the time at which each was
/// last logged, by its hash.
#[derive(Debug, Default)]
struct DuplicateFilter(Mutex<HashMap<u64, BootTime>>);

impl<S: Subscriber> Layer<S> for DuplicateFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        if *event.metadata().level() > Level::WARN {
            return true;
        }
        let mut said = DefaultHasher::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // The request id would make every message distinct.
            if field.name() != "request_id" {
                format!("{value:?}").hash(&mut said);
            }
        });
        self.is_due(said.finish(), Clock::default().boot())
    }
}

impl DuplicateFilter {
    fn is_due(&self, what: u64, now: BootTime) -> bool {
        let mut written = self.0.lock();
        let is_recent = |written: &BootTime| now.since(*written) < INTERVAL;
        if written.get(&what).is_some_and(is_recent) {
            return false;
        }
        if written.len() >= MAX_REMEMBERED {
            written.retain(|_, written| is_recent(written));
        }
        let has_room = written.len() < MAX_REMEMBERED;
        if has_room {
            written.insert(what, now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> BootTime {
        BootTime::default().plus(Duration::from_secs(secs))
    }

    #[test]
    fn a_duplicate_message_is_logged_once_a_minute() {
        let lines = DuplicateFilter::default();
        let said = (0..=125).filter(|secs| lines.is_due(1, at(*secs)));
        assert_eq!(said.collect::<Vec<u64>>(), [0, 60, 120]);
        assert!(lines.is_due(2, at(125)));
    }

    #[test]
    fn distinct_messages_are_capped_and_expire_after_a_minute() {
        let lines = DuplicateFilter::default();
        let most = MAX_REMEMBERED as u64;
        assert_eq!((0..5 * most).filter(|n| lines.is_due(*n, at(0))).count(), MAX_REMEMBERED);
        assert!(lines.is_due(5 * most, at(60)));
        assert_eq!(lines.0.lock().len(), 1);
    }
}
