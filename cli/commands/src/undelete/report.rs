//! Prints a line for each file that an undelete has found, and the totals.

use std::fmt;

use dulse_client::Outcome;
use dulse_shared::id::Fid;
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::say;

pub(super) struct Report {
    pub(super) is_json: bool,
    /// The number of files, once the search has ended.
    pub(super) total: u64,
    pub(super) counts: Counts,
}

#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Counts {
    restored: u64,
    replaced: u64,
    unchanged: u64,
    pub(super) differs: u64,
    pub(super) changed_later: u64,
    pub(super) failed: u64,
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { restored, replaced, unchanged, differs, changed_later, failed } = self;
        write!(
            f,
            "{restored} restored, {replaced} replaced, {unchanged} unchanged, {differs} different, \
             {changed_later} changed later, {failed} failed"
        )
    }
}

impl Report {
    pub(super) fn file(&mut self, fid: Fid, outcome: &Outcome, total: u64) {
        self.total = total;
        let counts = &mut self.counts;
        let (count, word) = match outcome {
            Outcome::Restored => (&mut counts.restored, "restored"),
            Outcome::Replaced => (&mut counts.replaced, "replaced"),
            Outcome::Unchanged => (&mut counts.unchanged, "unchanged"),
            Outcome::Differs => (&mut counts.differs, "differs"),
            Outcome::ChangedLater => (&mut counts.changed_later, "changed-later"),
            Outcome::Failed(_) => (&mut counts.failed, "failed"),
        };
        *count += 1;
        let mut line = format!("{word} {fid}");
        let mut json = json!({"fid": fid, "outcome": word});
        if let Outcome::Failed(cause) = outcome {
            line = format!("{line}: {cause}");
            json["message"] = json!(cause);
        }
        self.print(&line, &json);
    }

    pub(super) fn progress(&self) -> String {
        match self.total {
            0 => "searching for the deleted versions".to_owned(),
            total => format!("so far, of {total} files: {}", self.counts),
        }
    }

    pub(super) fn summary(&self, is_dry_run: bool, doubts: &[String]) {
        let json = json!({"dry_run": is_dry_run, "counts": self.counts, "incomplete": doubts});
        let mode = if is_dry_run { "dry run, nothing was changed: " } else { "" };
        self.print(&format!("{mode}{}", self.counts), &json);
    }

    fn print(&self, text: &str, json: &Value) {
        let line: &dyn fmt::Display = if self.is_json { json } else { &text };
        // A closed pipe must not stop an undelete halfway.
        say::log(&line.to_string());
    }
}
