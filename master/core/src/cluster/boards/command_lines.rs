//! Queues the log lines of operator commands until a gateway writes them to its access log.
//!
//! A line is offered to one gateway at a time, and is kept until that gateway confirms it. If a
//! report is lost, the line is therefore logged twice rather than never. Lines wait even if no
//! gateway is known to have a log, because one may be starting.

use std::{collections::VecDeque, time::Duration};

use dulse_shared::{clock::BootTime, wire::GatewayReport};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// How long a log line waits for a gateway, and how long the master remembers that a gateway has an
/// access log.
const RETENTION: Duration = Duration::from_secs(600);
/// How long a gateway has to confirm a log line before the line is offered again. A gateway's
/// report takes at most two seconds.
const CONFIRMATION_LIMIT: Duration = Duration::from_secs(3);
/// The maximum total size of the waiting log lines. The oldest are dropped to make space for a new
/// one.
const MAX_BYTES: usize = 4 << 20;
/// The maximum number of log lines in one response, so that their ids fit in the gateway's next
/// report.
const MAX_OFFERED: usize = 256;

struct WaitingLine {
    id: u64,
    text: String,
    added_at: BootTime,
    offered_at: Option<BootTime>,
    confirmation: oneshot::Sender<()>,
}

#[derive(Default)]
struct State {
    lines: VecDeque<WaitingLine>,
    log_reported_at: Option<BootTime>,
}

#[derive(Default)]
pub struct CommandLogQueue(Mutex<State>);

impl CommandLogQueue {
    /// Queues a log line. The receiver completes once a gateway has confirmed the line, and fails
    /// if the line is dropped.
    pub fn add(&self, text: String, now: BootTime) -> oneshot::Receiver<()> {
        let (confirmation, confirmed) = oneshot::channel();
        let lines = &mut self.0.lock().lines;
        let mut bytes = text.len() + lines.iter().map(|line| line.text.len()).sum::<usize>();
        while bytes > MAX_BYTES
            && let Some(oldest) = lines.pop_front()
        {
            bytes -= oldest.text.len();
        }
        let id = rand::random();
        lines.push_back(WaitingLine { id, text, added_at: now, offered_at: None, confirmation });
        confirmed
    }

    /// The time since a gateway with an access log last reported. `None` if none has reported
    /// recently.
    pub fn log_silence(&self, now: BootTime) -> Option<Duration> {
        self.0.lock().log_reported_at.map(|at| now.since(at)).filter(|age| *age < RETENTION)
    }

    /// Removes the log lines that the gateway's report confirms, and returns the next lines for it
    /// to write, with their ids.
    pub(crate) fn exchange(&self, report: &GatewayReport, now: BootTime) -> Vec<(u64, String)> {
        let mut state = self.0.lock();
        state.lines.retain(|line| now.since(line.added_at) < RETENTION);
        if !report.has_access_log {
            return Vec::new();
        }
        state.log_reported_at = Some(now);
        for id in &report.logged {
            let position = state.lines.iter().position(|line| line.id == *id);
            if let Some(line) = position.and_then(|position| state.lines.remove(position)) {
                // The command may have stopped waiting.
                let _ = line.confirmation.send(());
            }
        }
        // A gateway reads no lines from the response to these reports.
        if report.is_stopping || !report.logged.is_empty() || !report.verdicts.is_empty() {
            return Vec::new();
        }
        let mut offered = Vec::new();
        for line in &mut state.lines {
            let is_due = line.offered_at.is_none_or(|at| now.since(at) >= CONFIRMATION_LIMIT);
            if is_due && offered.len() < MAX_OFFERED {
                line.offered_at = Some(now);
                offered.push((line.id, line.text.clone()));
            }
        }
        offered
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn report(logged: &[u64]) -> GatewayReport {
        let mut report = GatewayReport::default();
        report.has_access_log = true;
        report.logged = logged.to_vec();
        report
    }

    #[test]
    fn a_line_goes_to_one_gateway_with_a_log_and_is_offered_again_until_it_is_confirmed() {
        let lines = CommandLogQueue::default();
        let start = BootTime::default();
        let mut confirmed = lines.add("line".to_owned(), start);
        assert_eq!(lines.exchange(&GatewayReport::default(), start), []);
        assert_eq!(lines.log_silence(start), None);

        let offered = lines.exchange(&report(&[]), start);
        assert_eq!(offered[0].1, "line");
        assert_eq!(lines.exchange(&report(&[]), start), []);
        let later = start.plus(CONFIRMATION_LIMIT);
        assert_eq!(lines.exchange(&report(&[]), later), offered);
        assert_eq!(confirmed.try_recv(), Err(TryRecvError::Empty));

        lines.exchange(&report(&[offered[0].0]), later);
        assert_eq!(confirmed.try_recv(), Ok(()));
        assert_eq!(lines.exchange(&report(&[]), later.plus(CONFIRMATION_LIMIT)), []);
    }

    #[test]
    fn lines_that_no_gateway_takes_are_limited_in_size_and_age() {
        let lines = CommandLogQueue::default();
        let start = BootTime::default();
        let mut first = lines.add("a".repeat(MAX_BYTES), start);
        let mut second = lines.add("b".to_owned(), start);
        assert_eq!(first.try_recv(), Err(TryRecvError::Closed));
        assert_eq!(second.try_recv(), Err(TryRecvError::Empty));
        lines.exchange(&GatewayReport::default(), start.plus(RETENTION));
        assert_eq!(second.try_recv(), Err(TryRecvError::Closed));
    }
}
