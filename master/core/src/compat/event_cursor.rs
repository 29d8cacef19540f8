//! The `cursor` of `/cluster/events`: `RUN.TIME`.
//!
//! `RUN` identifies the master process, and `TIME` is the `at_ms` of the last event returned. The dot
//! distinguishes a cursor, which waits for the next event, from a plain timestamp, which does not.

/// Formats and parses the event cursors of one master process.
#[derive(Clone, Copy)]
pub(crate) struct EventCursors {
    run: u64,
}

impl EventCursors {
    pub(crate) fn random() -> Self {
        Self { run: rand::random() }
    }

    pub(crate) fn format(self, at_ms: u64) -> String {
        format!("{:x}.{at_ms}", self.run)
    }

    /// Returns the timestamp after which to continue, or `None` if `cursor` is malformed. A cursor
    /// from another process starts over, so that no event is missed.
    pub(crate) fn parse(self, cursor: &str) -> Option<u64> {
        let (run, at_ms) = cursor.split_once('.')?;
        let run = u64::from_str_radix(run, 16).ok()?;
        let at_ms = at_ms.parse().ok()?;
        Some(if run == self.run { at_ms } else { 0 })
    }
}
