//! Decides whether an intact record is the same version of a needle as a corrupt one. Pure.

use dulse_shared::id::{NeedleKey, Ts};

use crate::engine::records::Scanned;

/// What is known about a corrupt record.
#[derive(Clone, Copy, Debug)]
pub struct Evidence {
    pub key: NeedleKey,
    pub len: u64,
    pub ts: Option<Ts>,
    /// The timestamp of an earlier record of the same file. Timestamps never decrease.
    pub earlier_ts: Option<Ts>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Same,
    Different,
    /// Nothing speaks for or against it. The record must not be used for a repair.
    Unproven,
}

impl Evidence {
    /// Judges an intact record from another file. `is_last_before` says that it is its needle's last
    /// version there, before a point in the log that is known to follow the corrupt record.
    pub fn judge(&self, candidate: &Scanned, is_last_before: bool) -> Verdict {
        if (candidate.key, candidate.len) != (self.key, self.len)
            || self.ts.is_some_and(|ts| ts != candidate.ts)
            || self.earlier_ts.is_some_and(|earlier| earlier > candidate.ts)
        {
            Verdict::Different
        } else if self.ts.is_some() || is_last_before {
            Verdict::Same
        } else {
            Verdict::Unproven
        }
    }
}
