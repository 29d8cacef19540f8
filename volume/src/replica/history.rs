//! The extent of a log, the epoch of each of its records, and where two logs diverge.
//!
//! An epoch has one primary, which is one run of one server. So epoch and index identify one record
//! forever, and two logs that share a record are identical up to it, as with Raft's log matching
//! property.

use dulse_shared::{
    id::LogIndex,
    wire::{Epoch, Incarnation, LogTip, marks::Position},
};
use serde::{Deserialize, Serialize};

/// The maximum number of epochs in a log's history, which grows by one for each epoch that has a
/// write, such as after a restart. Replicas that diverged earlier need a file transfer.
const MAX_EPOCHS: usize = 1_000;

/// The epochs of a log's records, oldest first, each with the index of its first record.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EpochHistory(Vec<Entry>);

/// An epoch, the index of its first record, and the run of its primary. The run is recorded from
/// feature level 5 on, by the epoch's members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
struct Entry(
    Epoch,
    LogIndex,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<Incarnation>,
);

impl EpochHistory {
    /// Notes that the records from `first` on belong to `epoch`.
    pub fn begin(&mut self, epoch: Epoch, first: LogIndex) {
        self.cut(first);
        if self.0.len() == MAX_EPOCHS {
            self.0.remove(0);
        }
        self.0.push(Entry(epoch, first, None));
    }

    /// Records the run of the latest epoch's primary.
    pub(super) fn note_writer(&mut self, run: Incarnation) {
        if let Some(Entry(_, _, writer)) = self.0.last_mut() {
            writer.get_or_insert(run);
        }
    }

    /// Removes the primaries' runs, which leaves the format that backups store and that released
    /// programs read.
    pub(crate) fn forget_writers(&mut self) {
        self.0.iter_mut().for_each(|Entry(_, _, writer)| *writer = None);
    }

    /// Attributes every epoch to `run`, which has changed the log's records. No other replica's log
    /// then passes for a part of it.
    pub(crate) fn claim_for(&mut self, run: Incarnation) {
        self.0.iter_mut().for_each(|Entry(_, _, writer)| *writer = Some(run));
    }

    /// Drops the epochs that begin at or after `end`.
    fn cut(&mut self, end: LogIndex) {
        while self.0.last().is_some_and(|Entry(_, first, _)| *first >= end) {
            self.0.pop();
        }
    }

    /// The latest epoch, to which further records belong unless another begins.
    pub fn newest(&self) -> Option<Epoch> {
        self.0.last().map(|Entry(epoch, ..)| *epoch)
    }

    /// The epoch of the record before `end`; `None` if the history does not reach back that far.
    pub fn epoch_before(&self, end: LogIndex) -> Option<Epoch> {
        self.segment_before(end).map(|Entry(epoch, ..)| epoch)
    }

    fn segment_before(&self, end: LogIndex) -> Option<Entry> {
        self.0.iter().rev().find(|Entry(_, first, _)| *first < end).copied()
    }
}

/// The range of log records that a volume file holds.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct LogExtent {
    /// The epochs in which the log's records were written.
    pub history: EpochHistory,
    /// The index of the log's first record. Earlier records were compacted: their live needles
    /// remain, but not as a log.
    pub begin: LogIndex,
    /// The index of the next record.
    pub end: LogIndex,
}

/// Consecutive records of one epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Segment {
    /// The epoch in which the segment's records were written.
    pub written: Epoch,
    /// The log index of the first record.
    pub first: LogIndex,
    pub count: u64,
}

impl LogExtent {
    /// The epoch of the last record and the end index, by which logs are compared.
    pub fn tip(&self) -> LogTip {
        let epoch = self.history.epoch_before(self.end).unwrap_or_default();
        LogTip { epoch, end: self.end }
    }

    /// The position at log index `end`, with the epoch and the primary's run of the record before
    /// it. Imported records have epoch 0.
    pub fn position_at(&self, end: LogIndex) -> Position {
        let entry = self.history.segment_before(end);
        let (epoch, writer) =
            entry.map(|Entry(epoch, _, writer)| (epoch, writer)).unwrap_or_default();
        Position { tip: LogTip { epoch, end }, writer }
    }

    /// Whether this log is known to have all records before `position`, though they may be compacted.
    pub fn contains(&self, position: Position) -> bool {
        let own = self.position_at(position.tip.end.min(self.end));
        let is_forgotten = own.tip.epoch == Epoch::default()
            && own.tip.end > LogIndex::default()
            && self.history.0.len() == MAX_EPOCHS;
        let has_same_writer = own.writer.zip(position.writer).is_none_or(|(one, two)| one == two);
        own.tip == position.tip && has_same_writer && !is_forgotten
    }

    /// The index before which `other` is known to have all records of this log, imported ones included.
    pub(crate) fn shared_end(&self, other: &Self) -> LogIndex {
        let first = self.history.0.first().map_or(self.end, |Entry(_, first, _)| *first);
        let imported = Some(first).filter(|first| other.contains(self.position_at(*first)));
        self.common_prefix_end(other).max(imported.unwrap_or_default())
    }

    /// The epoch of the records from `first` on. `None` if they span several epochs.
    pub(super) fn sole_epoch_from(&self, first: LogIndex) -> Option<Epoch> {
        let Entry(epoch, begun, _) = self.history.segment_before(self.end)?;
        (begun <= first).then_some(epoch)
    }

    /// Drops the records from `end` on.
    pub(super) fn cut(&mut self, end: LogIndex) {
        self.history.cut(end);
        self.end = end;
    }

    /// The first index at which the logs diverge, from which `other` must take this log's records.
    /// `None` if this log no longer holds all of those, or `other` cannot be truncated there.
    pub fn parting(&self, other: &Self) -> Option<LogIndex> {
        let first = self.history.0.first().map_or(self.end, |Entry(_, first, _)| *first);
        let at = self.common_prefix_end(other);
        (at >= first && at >= self.begin && at >= other.begin).then_some(at)
    }

    fn common_prefix_end(&self, other: &Self) -> LogIndex {
        let mut end = self.end.min(other.end);
        loop {
            match (self.history.segment_before(end), other.history.segment_before(end)) {
                (Some(_), Some(_)) if other.contains(self.position_at(end)) => return end,
                (Some(Entry(_, one, _)), Some(Entry(_, two, _))) => end = one.max(two),
                _ => return LogIndex::default(),
            }
        }
    }

    /// The records from `first` on, as one segment per epoch.
    pub fn runs_from(&self, first: LogIndex) -> impl Iterator<Item = Segment> {
        let ends = self.history.0.iter().skip(1).map(|Entry(_, next, _)| *next).chain([self.end]);
        self.history.0.iter().zip(ends).filter_map(move |(Entry(written, begun, _), end)| {
            let first = first.max(*begun);
            let count = end.0.saturating_sub(first.0);
            (count > 0).then_some(Segment { written: *written, first, count })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with so many records of each epoch.
    fn log(runs: &[(u64, u64)]) -> LogExtent {
        let mut log = LogExtent::default();
        for (epoch, count) in runs {
            log.history.begin(Epoch(*epoch), log.end);
            log.end = log.end.after(*count);
        }
        log
    }

    fn parting(one: &LogExtent, other: &LogExtent) -> Option<u64> {
        assert_eq!(one.parting(other), other.parting(one));
        one.parting(other).map(|at| at.0)
    }

    #[test]
    fn logs_diverge_after_their_last_common_record() {
        let ours = log(&[(1, 3), (4, 2)]);
        assert_eq!(parting(&ours, &ours), Some(5));
        assert_eq!(parting(&ours, &log(&[(1, 3), (4, 1)])), Some(4), "shorter");
        assert_eq!(parting(&ours, &log(&[(1, 5)])), Some(3), "longer in an older epoch");
        assert_eq!(parting(&ours, &log(&[(1, 2), (3, 9)])), Some(2));
        assert_eq!(parting(&ours, &log(&[(2, 5)])), Some(0));
        assert_eq!(parting(&ours, &LogExtent::default()), Some(0));
    }

    #[test]
    fn a_divergence_before_the_retained_history_cannot_be_located() {
        let compacted = LogExtent { begin: LogIndex(3), ..log(&[(1, 3), (4, 2)]) };
        assert_eq!(parting(&compacted, &log(&[(1, 3)])), Some(3));
        assert_eq!(parting(&compacted, &log(&[(1, 2)])), None);
        let mut forgotten = log(&[(1, 1)]);
        for epoch in 2..=MAX_EPOCHS as u64 + 1 {
            forgotten.history.begin(Epoch(epoch), forgotten.end);
            forgotten.end = forgotten.end.after(1);
        }
        assert_eq!(forgotten.parting(&log(&[(1, 1)])), None);
    }

    #[test]
    fn a_log_is_given_in_runs_of_one_epoch() {
        let run = |written, first, count| Segment {
            written: Epoch(written),
            first: LogIndex(first),
            count,
        };
        let mut ours = log(&[(1, 3), (4, 2)]);
        let from = |log: &LogExtent, first| log.runs_from(LogIndex(first)).collect::<Vec<_>>();
        assert_eq!(from(&ours, 1), [run(1, 1, 2), run(4, 3, 2)]);
        assert_eq!(from(&ours, 5), []);
        ours.cut(LogIndex(2));
        assert_eq!(from(&ours, 0), [run(1, 0, 2)]);
    }

    #[test]
    fn an_epoch_without_a_record_is_forgotten() {
        let mut log = log(&[(1, 3), (4, 0)]);
        assert_eq!(log.tip(), LogTip { epoch: Epoch(1), end: LogIndex(3) });
        log.history.begin(Epoch(5), log.end);
        assert_eq!(
            log.history,
            EpochHistory(vec![
                Entry(Epoch(1), LogIndex(0), None),
                Entry(Epoch(5), LogIndex(3), None)
            ])
        );
    }
}
